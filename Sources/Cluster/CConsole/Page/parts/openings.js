// SPDX-License-Identifier: Apache-2.0
// Connections that can be opened, as `selvage reach` lists them.
import { h } from "../core/dom.js";
import { counted, number } from "../core/words.js";
import { callout, commas, hint, small } from "./basics.js";
import { objectLink, ruleLink } from "./links.js";

const MOST_NAMES = 3;
const MOST_ORIGINS = 100;
const MOST_ROWS = 50;

/** @param {End} end */
function party({ kind, names, count, addresses, origins }) {
    // Both lists end at a hundred, but only that of ports has a count.
    if (origins && origins.length < MOST_ORIGINS) [names, count] = [origins, origins.length];
    const shown = names.slice(0, MOST_NAMES).map((name) => objectLink(kind === "ports" ? "port" : kind, name));
    const moreAddresses = addresses.length > MOST_NAMES ? `, ${addresses.length - MOST_NAMES} more` : "";
    return [
        kind !== "ports" && (kind === "outside" && count ? "outside via " : `${kind} `),
        commas(shown),
        count > shown.length && ` and ${number(count - shown.length)} more`,
        addresses.length > 0 &&
        h(
            "span.hint",
            { title: addresses.join(", ") },
            ` (${addresses.slice(0, MOST_NAMES).join(", ")}${moreAddresses})`,
        ),
    ];
}

/** @param {Opening} opening */
function row({ from, to, services, family, sourcePort, rules, connections }) {
    return h(
        "li",
        {},
        h("strong", {}, services.join(", "), family && ` over ${family}`, sourcePort && ` from port ${sourcePort}`),
        h("p", {}, party(from), " → ", party(to)),
        small(rules.length ? commas(rules.map(ruleLink)) : "no rule blocks it"),
        connections ? small(`In use by ${counted(connections, "connection")}`) : undefined,
    );
}

/** @param {Opening[]} all */
export function openings(all) {
    if (!all.length) return hint("Nothing.");
    return h(
        "ul.rows",
        {},
        all.slice(0, MOST_ROWS).map(row),
        all.length > MOST_ROWS && h("li", {}, `and ${number(all.length - MOST_ROWS)} more`),
    );
}

/** @param {string[]} gaps */
export function incomplete(gaps) {
    return gaps.map((gap) => callout("warn", `Incomplete: ${gap}`));
}
