// SPDX-License-Identifier: Apache-2.0
// The elements that all views are made of.
import { h } from "../core/dom.js";
import { quoted } from "../core/words.js";

/** @typedef {import("../core/dom.js").Content} Content */

/** @type {Partial<Record<string, string>>} */
const TONES = {
    up: "good",
    linked: "good",
    established: "good",
    passed: "good",
    down: "bad",
    dropped: "bad",
    unbound: "idle",
    disabled: "idle",
};

/**
 * A state with its sign. Each tone has its own shape.
 * @param {string} name
 * @param {Content} text
 */
export function state(name, text = name) {
    return h("span.state", { class: TONES[name] ?? "warn" }, text);
}

/** @param {Content[]} content */
export function hint(...content) {
    return h("p.hint", {}, content);
}

/**
 * @param {string} title
 * @param {Content[]} content
 */
export function section(title, ...content) {
    return h("section", {}, h("h2", {}, title), content);
}

/**
 * @param {"good" | "warn" | "bad"} tone
 * @param {Content[]} content
 */
export function callout(tone, ...content) {
    return h("div.callout", { class: tone }, content);
}

/**
 * The command that gives the same.
 * @param {(string | string[] | false | undefined)[]} words
 */
export function command(...words) {
    return h(
        "p.command",
        {},
        h("code", {}, ["selvage", ...words.flat().flatMap((word) => word ? quoted(word) : [])].join(" ")),
    );
}

/**
 * @param {string[]} titles
 * @param {Content[][]} rows
 * @param {string} none stands in place of an empty table
 * @param {(title: string) => Content} heading
 */
export function table(titles, rows, none = "None.", heading = (title) => h("th", {}, title)) {
    if (!rows.length) return hint(none);
    const head = h("tr", {}, titles.map(heading));
    const body = rows.map((row) =>
        h("tr", {}, row.map((cell, place) => h("td", { "data-title": titles[place] }, h("div", {}, cell))))
    );
    return h("table", { class: titles.length > 3 && "wide" }, h("thead", {}, head), h("tbody", {}, body));
}

/** @param {Record<string, Content>} all those without a value are left out */
export function facts(all) {
    const known = Object.entries(all).filter(([, value]) => value);
    return h("dl", {}, known.map(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]));
}

/** @param {Content[]} items */
export function commas(items) {
    return items.map((item, place) => [place > 0 && ", ", item]);
}

/** @param {Content[]} content */
export function small(...content) {
    return h("small", {}, content);
}

/** @param {import("../core/api.js").Failure} failure */
export function explanation(failure) {
    const lines = failure.problems.map(({ object, reason, remedy }) =>
        h("p", {}, `${object}: ${reason}`, small(remedy))
    );
    return callout("bad", lines.length ? lines : failure.message);
}

/**
 * @template Value
 * @param {import("../core/live.js").Reading<Value>} reading
 * @param {(value: Value) => Content} show
 */
export function loaded({ value, failure }, show) {
    if (failure) return explanation(failure);
    return value ? h("div.stack", {}, show(value)) : h("p.hint.loading", {}, "Loading…");
}

/** @param {string[]} hosts */
export function silence(hosts) {
    return hosts.length > 0 &&
        hint(state("unknown", `No response from ${hosts.join(", ")}: the traffic data is incomplete.`));
}
