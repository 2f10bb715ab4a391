// SPDX-License-Identifier: Apache-2.0
// The effects of a change.
import { h } from "../core/dom.js";
import { counted, number } from "../core/words.js";
import { callout, hint, section, small } from "./basics.js";
import { objectLink } from "./links.js";
import { incomplete, openings } from "./openings.js";

/** Items that are shown at once, and after a click. */
const FIRST_ITEMS = 6;
const MOST_ITEMS = 200;

/** @param {PlanItem} item */
function line({ action, kind, name, changes }) {
    const object = action === "update" ? objectLink(kind, name) : name;
    const differences = changes.map((text) => h("code", {}, text.replaceAll(" -> ", " → ")));
    return h(
        "li",
        {},
        action !== "event" && h("span.verb", { class: action }, action),
        ` ${kind} `,
        object,
        differences,
    );
}

/** @param {PlanItem[]} items */
export function changedObjects(items, count = items.length) {
    const rest = count > FIRST_ITEMS && h(
        "details",
        {},
        h("summary", {}, `${number(count - FIRST_ITEMS)} more`),
        h("ul.changes", {}, items.slice(FIRST_ITEMS, MOST_ITEMS).map(line)),
        count > MOST_ITEMS && hint(`The first ${MOST_ITEMS} are listed.`),
    );
    return h("div", {}, h("ul.changes", {}, items.slice(0, FIRST_ITEMS).map(line)), rest);
}

/** @param {Plan} plan */
function breaksExpectations(plan) {
    return plan.breaches?.some((breach) => breach.isCertain) ?? false;
}

/** @param {Plan} plan */
function needsDisconnect({ isProtected, disconnects = [] }) {
    return Boolean(isProtected) && disconnects.length > 0;
}

/**
 * The label of the button that calls `commit`. It names what the click overrides.
 * @param {Plan} plan
 */
export function commitLabel(plan, verb = "Apply") {
    const label = needsDisconnect(plan) ? `Disconnect and ${verb.toLowerCase()}` : verb;
    return breaksExpectations(plan) ? `${label} anyway` : label;
}

/**
 * Makes a change. It overrides only the broken expectations and the disconnections that the user has seen.
 * @param {Plan | undefined} shown
 * @param {(query: Query) => Promise<Plan>} send
 */
export async function commit(shown, send) {
    if (!shown || !(breaksExpectations(shown) || needsDisconnect(shown))) return send({});
    const seen = shown.breaches?.map((breach) => breach.expectation);
    const seenPorts = new Set(shown.disconnects);
    const { breaches = [], disconnects = [] } = await send({ dryRun: true });
    return send({
        force: breaksExpectations(shown) && breaches.every((breach) => seen?.includes(breach.expectation)),
        allowDisconnect: needsDisconnect(shown) && disconnects.every((port) => seenPorts.has(port)),
    });
}

/** @param {Plan} plan */
function disconnections({ disconnects = [], isProtected }) {
    const more = disconnects.length - MOST_ITEMS;
    return disconnects.length > 0 && callout(
        isProtected ? "bad" : "warn",
        h(
            "strong",
            {},
            `Disconnects ${counted(disconnects.length, "workload")}`,
            isProtected && " of a protected tenant",
        ),
        small(disconnects.slice(0, MOST_ITEMS).join(", "), more > 0 && ` and ${number(more)} more`),
    );
}

/** @param {Plan} plan */
export function effects(plan) {
    const { items, impact, breaches, note } = plan;
    return h(
        "div.stack",
        {},
        breaches?.map(({ expectation, evidence, isCertain }) =>
            callout(
                isCertain ? "bad" : "warn",
                `${isCertain ? "Breaks" : "Can't verify"} the expectation “${expectation}”`,
                small(evidence),
            )
        ),
        disconnections(plan),
        note && callout("warn", note),
        section("Changes", changedObjects(items)),
        impact &&
            [
                section("Opens", openings(impact.opens)),
                section("Closes", openings(impact.closes)),
                incomplete(impact.gaps),
            ],
    );
}
