// SPDX-License-Identifier: Apache-2.0
// The rules that apply to an object, with the packets that matched them.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { parseSecurityRule } from "../core/released.js";
import { deviceOf, number, tenantOf, time } from "../core/words.js";
import { ruleButtons } from "../forms/change.js";
import { ruleButton } from "../forms/rule.js";
import { hint, loaded, section, silence, small, state, table } from "../parts/basics.js";
import { objectLink } from "../parts/links.js";

/**
 * Shows rules only with their counts: a zero must mean that nothing matched.
 * @param {string} list such as `group acme/db`
 * @param {(hits: RuleCount[]) => import("../core/dom.js").Content} show
 */
function withHits(list, show) {
    return loaded(
        live("rule-counts", { matching: `${list} ` }, 2),
        ({ items, silent }) => [show(items.filter((item) => item.list === list)), silence(silent)],
    );
}

/**
 * @param {Stored} holder
 * @param {"in" | "out" | "rules" | "nat"} list
 * @param {RuleCount[]} hits
 */
function rows(holder, list, hits) {
    const tenant = tenantOf(holder.name);
    return (holder[list] ?? []).map((rule) => {
        const { id, match = {}, action, description } = rule;
        const target = action?.split("jump ")[1];
        const words = Object.entries(match).map(([name, values]) => `${name} ${values}`).reverse().join(" · ");
        return [
            [
                words || "everything",
                action && [" → ", target ? objectLink("chain", `${tenant}/${target}`, action) : action],
                small(`rule ${id}`, description && `: ${description}`),
                list !== "nat" && ruleButtons(holder, list, rule),
            ],
            packets(hits.filter((hit) => hit.rule === id)),
        ];
    });
}

/** @param {RuleCount[]} hits */
function packets(hits) {
    return number(hits.reduce((sum, hit) => sum + hit.packets, 0));
}

/**
 * @param {Stored} group
 * @param {RuleCount[]} hits
 */
function groupRules(group, hits) {
    return /** @type {const} */ (["in", "out"]).map((side) => {
        if (side === "out" && !group.out) return hint("All outbound traffic is allowed. Replies are always allowed.");
        const own = rows(group, side, hits.filter((hit) => parseSecurityRule(hit).allows === side));
        const rest = [
            [state("dropped", "traffic that no group allows is dropped"), small("rule rest")],
            packets(hits.filter((hit) => parseSecurityRule(hit).denies === side)),
        ];
        return table([`Allowed ${side}bound`, "Hits"], [...own, rest]);
    });
}

/**
 * @param {Stored} holder a chain, or a router with NAT
 * @param {RuleCount[]} hits
 */
function orderedRules(holder, hits) {
    return table(["Rules, in order", "Hits"], rows(holder, holder.rules ? "rules" : "nat", hits), "No rules.");
}

/**
 * @param {string} kind
 * @param {string} name
 */
function ruleList(kind, name) {
    const list = { "security-group": "group", "router": "nat" }[kind] ?? kind;
    const show = list === "group" ? groupRules : orderedRules;
    const last = live("history", { kind, name, limit: 1, stale: true }).value?.[0];
    const reading = live(`${kind}s/${name}`, { stale: true });
    return [
        loaded(
            reading,
            (holder) => withHits(`${list} ${name}`, (hits) => show(holder, hits)),
        ),
        list === "group" && !reading.value?.owner && h("div.buttons", {}, ruleButton(name)),
        last && hint(`Last changed by ${last.who}, ${time(last.time)}.`),
    ];
}

/** @param {Stored} port */
export function isWorkload(port) {
    return port.kind !== "router" && port.owner !== "attach" &&
        !["peer", "segment", "vxlan", "card"].some((key) => key in port);
}

/**
 * A port's own security groups, or else the default of its bridge.
 * @param {Stored} port
 */
export function groupsOf(port) {
    if (port.security?.length || !isWorkload(port)) return port.security;
    const bridges = live("bridges", { tenant: tenantOf(port.name), stale: true, limit: 5000 }).value?.items;
    return bridges?.find(({ name }) => name === deviceOf(port.name))?.security;
}

/**
 * @param {Stored} object
 * @param {string} kind
 */
export function rulesOf(object, kind) {
    const { name, inbound, outbound, egress, nat } = object;
    const security = (kind === "port" ? groupsOf(object) : object.security) ?? [];
    if (kind === "chain" || kind === "security-group") return ruleList(kind, name);
    const tenant = tenantOf(name);
    const sections = [
        ...security.map((group) => section(`Group ${group}`, ruleList("security-group", `${tenant}/${group}`))),
        inbound && section(`Inbound chain ${inbound}`, ruleList("chain", `${tenant}/${inbound}`)),
        outbound && section(`Outbound chain ${outbound}`, ruleList("chain", `${tenant}/${outbound}`)),
        egress && section(`Egress chain ${egress}`, ruleList("chain", `${tenant}/${egress}`)),
        nat && section("NAT", ruleList(kind, name)),
    ];
    return sections.some(Boolean) ? sections : hint(`This ${kind} has no rules of its own.`);
}
