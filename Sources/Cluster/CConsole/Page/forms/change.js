// SPDX-License-Identifier: Apache-2.0
// The forms that change or delete existing objects and rules.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { go, varied } from "../core/route.js";
import { isOperator, mayWrite } from "../core/session.js";
import { lastPart, tenantOf } from "../core/words.js";
import { callout, hint } from "../parts/basics.js";
import { button } from "../parts/controls.js";
import { openDialog } from "./dialog.js";
import { Inputs, splitList } from "./inputs.js";
import { review } from "./review.js";

/** @typedef {import("../core/dom.js").Content} Content */
/** @typedef {{key: string, label: string, value?: string | string[], isList?: boolean, placeholder?: string, suggestions?: () => string[]}} Setting */

/**
 * A button for a form with a text field for each setting. Only the changed ones are sent, and an empty one is reset.
 * @param {string} label
 * @param {{kind: string, name: string, title: string, prefix?: string, intro?: Content}} target
 * @param {Setting[]} settings
 */
function settingsButton(label, { kind, name, title, prefix = "", intro }, settings) {
    const text = (/** @type {Setting} */ { value }) => [value ?? []].flat().join(", ");
    return mayWrite() && button(label, () => {
        const inputs = new Inputs(Object.fromEntries(settings.map((setting) => [setting.key, text(setting)])));
        openDialog(title, () => {
            const changes = settings.filter((setting) => inputs.get(setting.key) !== text(setting)).map(
                ({ key, isList }) => {
                    const typed = inputs.get(key);
                    return [prefix + key, typed ? (isList ? splitList(typed) : typed) : null];
                },
            );
            const fields = settings.map(({ key, label, placeholder, suggestions }) =>
                inputs.text(key, label, { placeholder }, suggestions?.())
            );
            return review(inputs, {
                fields: [intro, fields],
                edits: changes.length ? [{ action: "set", kind, name, fields: Object.fromEntries(changes) }] : [],
            });
        });
    });
}

/**
 * A button that shows the effects of some edits, and then applies them.
 * @param {string} title
 * @param {Edit} edit
 * @param {{warning?: Content, onApplied?: () => void}} options
 */
export function deleteButton(title, edit, { warning, onApplied } = {}) {
    return mayWrite() && button("Delete", () => {
        const inputs = new Inputs();
        openDialog(title, () => review(inputs, { fields: warning, edits: [edit], onApplied }));
    });
}

/**
 * @param {Stored} object
 * @param {string} kind
 */
export function deleteObjectButton({ name, owner }, kind) {
    const onApplied = () => go(varied({ kind: "", name: "", tab: "" }));
    return !owner && deleteButton(`Delete ${name}`, { action: "delete", kind, name, cascade: true }, { onApplied });
}

/** @param {string} name any object of the tenant */
function groupNames(name) {
    const query = { tenant: tenantOf(name), stale: true, limit: 5000 };
    return live("security-groups", query).value?.items.map((group) => lastPart(group.name)) ?? [];
}

/** @param {Stored} port */
export function groupsButton({ name, security, owner }) {
    const intro = owner && hint("The groups are declared for the workload's name, so they hold over restarts.");
    return settingsButton("Set groups", { kind: "port", name, title: `Security groups of ${name}`, intro }, [{
        key: "security",
        label: "Security groups",
        value: security,
        isList: true,
        placeholder: "the bridge's default",
        suggestions: () => groupNames(name),
    }]);
}

/** @param {Stored} bridge */
export function editNetworkButton({ name, subnets, security, hostBridge, description, owner }) {
    return !owner && settingsButton("Edit", { kind: "bridge", name, title: `Edit ${name}` }, [
        { key: "description", label: "Description", value: description },
        { key: "subnet", label: "Subnets", value: subnets, isList: true },
        {
            key: "security",
            label: "Default security groups",
            value: security,
            isList: true,
            suggestions: () => groupNames(name),
        },
        ...isOperator()
            ? [{ key: "hostBridge", label: "Linux bridge for Proxmox, Incus or libvirt", value: hostBridge }]
            : [],
    ]);
}

/**
 * @param {Rule} rule
 * @param {string} list
 * @param {string} holder
 * @returns {Setting[]}
 */
function ruleSettings({ match = {}, action, description }, list, holder) {
    /** @type {(key: string, label: string, placeholder: string, isList?: boolean) => Setting} */
    const setting = (key, label, placeholder, isList = true) => ({
        key,
        label,
        value: match[key],
        placeholder,
        isList,
    });
    const end = list === "in" ? "Source" : "Destination";
    const own = action
        ? [
            setting("destinationPort", "Ports", "all"),
            setting("source", "Source networks", "anyone"),
            setting("destination", "Destination networks", "anyone"),
            { key: "action", label: "Action", value: action, suggestions: () => ["accept", "drop", "reject", "log"] },
        ]
        : [
            setting("port", "Ports", "all"),
            setting("network", `${end} networks`, "anyone"),
            {
                ...setting("group", `${end} group, instead of networks`, "none", false),
                suggestions: () => groupNames(holder),
            },
        ];
    return [setting("protocol", "Protocol", "all", false), ...own, {
        key: "description",
        label: "Description",
        value: description,
    }];
}

/**
 * @param {Stored} holder a security group or a chain
 * @param {"in" | "out" | "rules"} list
 * @param {Rule} rule
 */
export function ruleButtons(holder, list, rule) {
    const { name } = holder;
    const kind = list === "rules" ? "chain" : "security-group";
    const all = holder[list] ?? [];
    // A dot would end the ID in a path.
    const place = rule.id.includes(".") ? all.indexOf(rule) + 1 : rule.id;
    const target = { kind, name, title: `Edit rule ${rule.id} of ${name}`, prefix: `${list}.${place}.` };
    // By its contents, because IDs that are positions shift when somebody else removes a rule.
    const item = { ...rule.match, action: rule.action, description: rule.description };
    const warning = list === "out" && all.length === 1 &&
        callout("warn", "This is the group's last outbound rule. Without it, its members may send anything.");
    return !holder.owner && mayWrite() && h(
        "div.buttons",
        {},
        settingsButton("Edit", target, ruleSettings(rule, list, name)),
        deleteButton(`Delete rule ${rule.id} of ${name}`, { action: "remove", kind, name, list, items: [item] }, {
            warning,
        }),
    );
}

/**
 * @param {Stored} router
 * @param {Published} published
 */
export function publishedButtons({ name, publish = [] }, { protocol, ports, address, hosts }) {
    const index = publish.findIndex((entry) =>
        (entry.protocol ?? "tcp") === protocol && entry.port === ports && entry.address === address &&
        String(entry.hosts ?? []) === String(hosts)
    );
    const entry = publish[index];
    return isOperator() && entry && h(
        "div.buttons",
        {},
        settingsButton("Edit", {
            kind: "router",
            name,
            title: `Edit ${protocol} ${ports}`,
            prefix: `publish.${index + 1}.`,
        }, [
            { key: "port", label: "Host port", value: entry.port },
            entry.pool
                ? { key: "pool", label: "Pool", value: entry.pool }
                : { key: "to", label: "Workload", value: entry.to },
            { key: "target", label: "Target port", value: entry.target?.toString(), placeholder: "the same" },
            { key: "hosts", label: "Hosts", value: entry.hosts, isList: true, placeholder: "all" },
        ]),
        deleteButton(`Stop publishing ${protocol} ${ports}`, {
            action: "remove",
            kind: "router",
            name,
            list: "publish",
            items: [entry],
        }),
    );
}
