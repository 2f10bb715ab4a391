// SPDX-License-Identifier: Apache-2.0
// The search field of the header.
import { request } from "../core/api.js";
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { redraw } from "../core/redraw.js";
import { go } from "../core/route.js";
import { number } from "../core/words.js";
import { hint, loaded, small } from "../parts/basics.js";
import { afterTyping, form } from "../parts/controls.js";
import { objectAddress } from "../parts/links.js";

let wanted = "";
const oninput = afterTyping((text) => wanted = text.trim());

export function searchField() {
    return /** @type {HTMLInputElement} */ (document.getElementById("search"));
}

function close() {
    wanted = "";
    searchField().value = "";
    searchField().blur();
    redraw();
}

/**
 * A declaration has no page of its own, and shows on that of its bridge.
 * @param {string} kind
 * @param {string} name
 */
function pageOf(kind, name) {
    return kind === "declaration" ? objectAddress("bridge", name.split("/", 2).join("/")) : objectAddress(kind, name);
}

/**
 * Asks anew: the list may still be that of fewer letters.
 * @param {Record<string, string>} values
 */
async function openFirst({ text }) {
    // The list shows a failure.
    const answer = text ? await request("GET", "search", { text, limit: 1 }).catch(() => undefined) : undefined;
    /** @type {SearchRow | undefined} */
    const first = answer?.json().items[0];
    if (!first) return;
    go(pageOf(first.kind, first.name));
    close();
}

/** @param {KeyboardEvent} event */
function onkeydown(event) {
    if (event.key === "Escape") close();
    if (event.key !== "ArrowDown" && event.key !== "ArrowUp") return;
    event.preventDefault();
    const stops = /** @type {HTMLElement[]} */ ([...document.querySelectorAll("#search, .found a")]);
    stops[stops.findIndex((stop) => stop === event.target) + (event.key === "ArrowDown" ? 1 : -1)]?.focus();
}

/** @param {Table<SearchRow>} found */
function results({ items, count }) {
    const links = items.map(({ kind, name, addresses, origin }) =>
        h(
            "a",
            { href: pageOf(kind, name), onclick: close },
            origin ?? name,
            small([origin ? `${kind} ${name}` : kind, ...addresses.slice(0, 2)].join(" · ")),
        )
    );
    return [
        links,
        count === 0 && hint(`Nothing matches “${wanted}”.`),
        count > items.length && hint(`and ${number(count - items.length)} more`),
    ];
}

export function search() {
    const input = {
        id: "search",
        name: "text",
        type: "search",
        placeholder: "Name, address or MAC",
        "aria-label": "Search",
        autocomplete: "off",
        oninput,
    };
    return h(
        "div.search",
        { role: "search", onkeydown },
        form(openFirst, h("input", input), h("kbd", {}, "/")),
        wanted && h("div.found", { tabindex: -1 }, loaded(live("search", { text: wanted, limit: 8 }), results)),
    );
}
