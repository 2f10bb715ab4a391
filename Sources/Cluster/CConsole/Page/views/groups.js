// SPDX-License-Identifier: Apache-2.0
// The table of security groups, with their rules and members.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { address } from "../core/route.js";
import { chosenTenant } from "../core/session.js";
import { counted, lastPart, number, tenantOf } from "../core/words.js";
import { ruleButton } from "../forms/rule.js";
import { callout, command, hint, loaded } from "../parts/basics.js";
import { objectLink } from "../parts/links.js";
import { filterField, listing } from "../parts/listing.js";

/** @typedef {import("../parts/listing.js").Column<Stored>} Column */

const MOST_GROUPS = 5000;
const MOST_RULES = 5;

/**
 * Such as `tcp 80, 443 from group web`.
 * @param {Rule} rule
 * @param {"in" | "out"} list
 */
function ruleText({ match: { protocol, port, icmp, network, group, addressGroup, domains } = {} }, list) {
    const remote = (network ?? domains)?.join(", ") ?? (group && `group ${group}`) ??
        (addressGroup && `address group ${addressGroup}`);
    const service = [protocol ?? "everything", port?.join(", "), icmp && `type ${icmp}`].filter(Boolean).join(" ");
    return `${service} ${list === "in" ? "from" : "to"} ${remote ?? "anyone"}`;
}

/**
 * @param {string} title
 * @param {"in" | "out"} list
 * @returns {Column}
 */
function rulesColumn(title, list) {
    /** @param {Stored} group */
    const values = (group) => group[list]?.map((rule) => ruleText(rule, list)) ?? [];
    /** @param {Stored} group */
    function show(group) {
        const rules = values(group);
        if (!rules.length) return hint(list === "in" ? "replies only" : "everything");
        return [
            rules.slice(0, MOST_RULES).map((rule) => h("p", {}, rule)),
            rules.length > MOST_RULES && objectLink("security-group", group.name, `${rules.length - MOST_RULES} more`),
        ];
    }
    return { title, values, show };
}

/**
 * @param {Table<Workload>} workloads
 * @returns {Column}
 */
function membersColumn({ items, count }) {
    /** @type {Map<string, number>} */
    const sizes = new Map();
    for (const name of items.flatMap(({ port, groups }) => groups.map((group) => `${tenantOf(port)}/${group}`))) {
        sizes.set(name, (sizes.get(name) ?? 0) + 1);
    }
    /** @param {Stored} group */
    function show({ name }) {
        const href = address("workloads", { tenant: tenantOf(name), filter: `group=${lastPart(name)}` });
        return h("a", { href }, count > items.length && "at least ", counted(sizes.get(name) ?? 0, "workload"));
    }
    return { title: "Members", values: ({ name }) => [String(sizes.get(name) ?? 0)], show };
}

/**
 * @param {Stored[]} items
 * @param {Table<Workload>} workloads
 */
function groupTable(items, workloads) {
    return [
        items.length === MOST_GROUPS &&
        callout("warn", `The table shows only the first ${number(MOST_GROUPS)} groups. Choose a tenant.`),
        listing("security group", items, [
            { title: "Group", values: ({ name }) => [name], show: ({ name }) => objectLink("security-group", name) },
            membersColumn(workloads),
            rulesColumn("Inbound", "in"),
            rulesColumn("Outbound", "out"),
        ]),
    ];
}

export function groups() {
    const tenant = chosenTenant();
    const all = live("security-groups", { tenant, stale: true, limit: MOST_GROUPS });
    const members = live("workloads", { tenant }, 10);
    return h(
        "section",
        {},
        h("div.toolbar", {}, filterField("name, protocol, port or network"), ruleButton()),
        loaded(all, ({ items }) => loaded(members, (workloads) => groupTable(items, workloads))),
        command("get", "security-groups", tenant && ["--tenant", tenant]),
    );
}
