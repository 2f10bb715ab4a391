// SPDX-License-Identifier: Apache-2.0
// Links to objects on the map.
import { h } from "../core/dom.js";
import { parseRuleName } from "../core/released.js";
import { address, route } from "../core/route.js";
import { ownTenant } from "../core/session.js";
import { tenantOf } from "../core/words.js";

/**
 * The kinds of objects that hold rules, by the word that traces and counts have.
 * @type {Partial<Record<string, string>>}
 */
const HOLDERS = { group: "security-group", chain: "chain", nat: "router", vip: "router" };
const KINDS = ["port", "bridge", "router", "security-group", "chain", "pool"];

/**
 * Whether the map can show an object. A name that passes is safe in a path.
 * @param {string} kind
 * @param {string} name
 */
export function hasDetails(kind, name) {
    const parts = name.split("/");
    return KINDS.includes(kind) && parts.length === (kind === "port" ? 3 : 2) &&
        parts.every((part) => /^(?!\.+$)[\w.-]+$/.test(part));
}

/**
 * A trace stays on the map.
 * @param {string} kind
 * @param {string} name
 */
export function objectAddress(kind, name) {
    const { view, query } = route();
    if (kind === "vip") return address("services", { tenant: query.tenant && tenantOf(name), filter: name });
    return address("map", {
        ...(view === "map" && query),
        tenant: query.tenant && tenantOf(name),
        kind,
        name,
        tab: "",
    });
}

/**
 * @param {string} kind
 * @param {string} name
 */
export function objectLink(kind, name, text = name) {
    const isOpen = hasDetails(kind, name) && (ownTenant() ?? tenantOf(name)) === tenantOf(name);
    return isOpen ? h("a", { href: objectAddress(kind, name) }, text) : text;
}

/** @param {string} text such as `group acme/db, rule sql` */
export function ruleLink(text) {
    const { list, name, rest } = parseRuleName(text);
    const kind = HOLDERS[list];
    return kind ? [objectLink(kind, name, `${list} ${name}`), rest] : text;
}
