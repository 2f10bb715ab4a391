// SPDX-License-Identifier: Apache-2.0
// Fields that suggest the names of ports.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { chosenTenant } from "../core/session.js";
import { tenantOf } from "../core/words.js";
import { afterTyping, field } from "./controls.js";

/**
 * The text of the field that is being filled in.
 * @type {string | undefined}
 */
let typed;
const suggest = afterTyping((text) => typed = text);
const stop = afterTyping(() => typed = undefined);

/**
 * @param {string} label
 * @param {import("../core/dom.js").Attributes} attributes
 */
export function portField(label, attributes) {
    const list = `ports-${attributes.name}`;
    const found = typed === undefined
        ? []
        : live("search", { text: typed, tenant: chosenTenant(), limit: 50 }).value?.items ?? [];
    const options = found.filter((row) => row.host || attributes.name === "to" && row.kind === "vip").map((
        { name, origin, addresses },
    ) => h("option", { value: origin ? `${tenantOf(name)}/${origin}` : name }, addresses.join(", ")));
    return [
        field(label, { list, required: true, oninput: suggest, onfocus: suggest, onblur: stop, ...attributes }),
        h("datalist", { id: list }, options),
    ];
}
