// SPDX-License-Identifier: Apache-2.0
// The form for a new rule of a security group.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { chosenTenant, mayWrite } from "../core/session.js";
import { lastPart, tenantOf } from "../core/words.js";
import { callout } from "../parts/basics.js";
import { button } from "../parts/controls.js";
import { openDialog } from "./dialog.js";
import { Inputs, splitList } from "./inputs.js";
import { review } from "./review.js";

const PROTOCOLS = [["tcp", "TCP"], ["udp", "UDP"], ["icmp", "ICMP"], ["icmpv6", "ICMPv6"], ["", "Any"]];

/**
 * The other end of a rule.
 * @param {string} text addresses and networks, DNS names, a security group, or nothing for anyone
 * @param {string[]} [groups] the tenant's security groups, whose names may have dots too
 */
export function remote(text, groups = []) {
    if (!text) return {};
    if (/^[\d.]+([/,\s]|$)|:/.test(text) && !groups.includes(text)) return { network: splitList(text) };
    return /[.*]/.test(text) && !groups.includes(text) ? { domains: splitList(text) } : { group: text };
}

/** A group's first `domains` also restrict its members' DNS queries. */
export function domainsWarning() {
    return callout(
        "warn",
        "Once their groups allow DNS names, workloads can resolve only those names, unless a rule allows any address.",
    );
}

/**
 * @param {Inputs} inputs
 * @param {Stored[]} [groups] absent while they load
 */
function ruleForm(inputs, groups) {
    const [typed, list, protocol, port] = ["group", "list", "protocol", "port"].map((key) => inputs.get(key));
    const name = typed.includes("/") || !chosenTenant() ? typed : `${chosenTenant()}/${typed}`;
    const names = groups?.map((group) => group.name) ?? [];
    const group = groups?.find((group) => group.name === name);
    const peers = names.filter((other) => tenantOf(other) === tenantOf(name)).map(lastPart);
    const end = remote(inputs.get("remote"), peers);
    const hasPorts = ["tcp", "udp"].includes(protocol);
    const fields = [
        inputs.text("group", "Security group", { required: true, placeholder: "tenant/name, existing or new" }, names),
        inputs.choice("list", "Direction", [["in", "Inbound: to its members"], ["out", "Outbound: from its members"]]),
        list === "out" && !group?.out?.length &&
        callout("warn", "This is the group's first outbound rule. Its members can then send only what a rule allows."),
        h(
            "div.pair",
            {},
            inputs.choice("protocol", "Protocol", PROTOCOLS),
            hasPorts && inputs.text("port", "Ports", { required: true, placeholder: "e.g. 80, 8000-8999" }),
        ),
        inputs.text(
            "remote",
            list === "in"
                ? "Source: addresses, networks or a group"
                : "Destination: addresses, networks, DNS names or a group",
            { placeholder: "anyone" },
            peers,
        ),
        "domains" in end && !group?.out?.some(({ match }) => match?.domains) && domainsWarning(),
        inputs.text("id", "Rule name", { placeholder: "optional" }),
        inputs.text("description", "Description", { placeholder: "optional" }),
    ];
    if (!groups || !typed || (hasPorts && !port)) return review(inputs, { fields, edits: [] });
    const rule = {
        id: inputs.get("id") || undefined,
        protocol: protocol || undefined,
        port: hasPorts ? splitList(port) : undefined,
        ...end,
        description: inputs.get("description") || undefined,
    };
    /** @type {Edit[]} */
    const edits = [{ action: "add", kind: "security-group", name, list, items: [rule] }];
    if (!group) edits.unshift({ action: "create", kind: "security-group", name, fields: {} });
    return review(inputs, { fields, edits });
}

/** @param {string} [group] */
export function ruleButton(group) {
    return mayWrite() && button("Add rule", () => {
        const inputs = new Inputs({ group, list: "in", protocol: "tcp" });
        const query = { tenant: chosenTenant(), stale: true, limit: 5000 };
        openDialog("Add a rule", () => ruleForm(inputs, live("security-groups", query).value?.items));
    });
}
