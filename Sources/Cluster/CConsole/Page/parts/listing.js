// SPDX-License-Identifier: Apache-2.0
// A long table that is filtered, sorted and paged in the browser. The choices are in the page's address.
import { h } from "../core/dom.js";
import { route, varied } from "../core/route.js";
import { counted, number } from "../core/words.js";
import { hint, table } from "./basics.js";
import { field, withValue } from "./controls.js";

/**
 * @template Item
 * @typedef {object} Column
 * @property {string} title
 * @property {(item: Item) => string[]} values for filtering and sorting
 * @property {(item: Item) => import("../core/dom.js").Content} [show] default: a line for each value
 */

const PAGE_ROWS = 50;
const { compare } = new Intl.Collator("en", { numeric: true });

/** @param {string} placeholder */
export function filterField(placeholder) {
    const oninput = withValue((filter) => history.replaceState(null, "", varied({ filter, page: "" })));
    return field("Filter", { type: "search", value: route().query.filter, placeholder, oninput });
}

/**
 * A word matches a part of any value, and `title=value` a whole value of that column.
 * @template Item
 * @param {string} word in lowercase
 * @param {Column<Item>[]} columns
 * @returns {(item: Item) => boolean}
 */
function matcher(word, columns) {
    const [title, wanted] = word.split("=");
    const column = wanted !== undefined && columns.find((column) => column.title.toLowerCase().startsWith(title));
    if (column) return (item) => column.values(item).some((value) => value.toLowerCase() === wanted);
    return (item) => columns.some((column) => column.values(item).some((value) => value.toLowerCase().includes(word)));
}

/**
 * @template Item
 * @param {string} noun
 * @param {Item[]} items
 * @param {Column<Item>[]} columns
 */
export function listing(noun, items, columns) {
    const { filter = "", sort, reverse, page: wantedPage = "" } = route().query;
    const matchers = filter.toLowerCase().match(/\S+/g)?.map((word) => matcher(word, columns)) ?? [];
    const order = columns.find(({ title }) => title === sort) ?? columns[0];
    const found = items.filter((item) => matchers.every((matches) => matches(item)))
        .map((item) => ({ item, key: order.values(item).join() }))
        .sort((a, b) => compare(a.key, b.key) * (reverse ? -1 : 1));
    const pages = Math.ceil(found.length / PAGE_ROWS);
    const page = Math.max(1, Math.min(parseInt(wantedPage) || 1, pages));
    const rows = found.slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS).map(({ item }) =>
        columns.map(({ values, show }) => show ? show(item) : values(item).map((value) => h("p", {}, value)))
    );
    /** @param {string} title */
    function heading(title) {
        const direction = title === order.title && (reverse ? "descending" : "ascending");
        const href = varied({ sort: title, reverse: direction === "ascending", page: "" });
        return h("th", { "aria-sort": direction }, h("a", { href }, title));
    }
    const pager = pages > 1 && h(
        "div.spread",
        {},
        hint(`Page ${page} of ${pages}`),
        page > 1 && h("a.button", { href: varied({ page: page - 1 }) }, "Previous"),
        page < pages && h("a.button", { href: varied({ page: page + 1 }) }, "Next"),
    );
    const total = [matchers.length > 0 && `${number(found.length)} of `, counted(items.length, noun)];
    const none = items.length ? "Nothing matches the filter." : `There are no ${noun}s yet.`;
    return [
        h("div.spread", {}, h("h2", { "aria-live": "polite" }, total), pager),
        table(columns.map(({ title }) => title), rows, none, heading),
    ];
}
