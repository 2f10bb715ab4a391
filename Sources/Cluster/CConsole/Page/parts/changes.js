// SPDX-License-Identifier: Apache-2.0
// The history as a list, with undo.
import { request } from "../core/api.js";
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { isByNode } from "../core/released.js";
import { go, route, varied } from "../core/route.js";
import { mayWrite } from "../core/session.js";
import { counted, time } from "../core/words.js";
import { callout, command, hint, loaded, small } from "./basics.js";
import { action, button } from "./controls.js";
import { changedObjects, commit, commitLabel, effects } from "./plan.js";

/** @param {number} revision */
function undoPlan(revision) {
    const path = /** @type {const} */ (`history/${revision}/undo`);
    const reading = live(path, { dryRun: true });
    const close = () => go(varied({ undo: "" }));
    async function undo() {
        await commit(reading.value, async (query) => (await request("POST", path, query)).json());
        close();
        return `Revision ${revision} was undone.`;
    }
    return h(
        "div.card.stack",
        {},
        h("strong", {}, `Effects of undoing all of revision ${revision}`),
        loaded(reading, effects),
        h(
            "div.buttons",
            {},
            reading.value && action(commitLabel(reading.value, "Undo revision"), undo, true),
            button("Cancel", close),
        ),
        command("undo", String(revision)),
    );
}

/** @param {Change} change */
function trial({ revision, confirmSeconds }) {
    async function confirm() {
        await request("POST", `history/${revision}/confirm`);
        return `Revision ${revision} is confirmed.`;
    }
    return callout(
        "warn",
        `This change is rolled back after ${confirmSeconds} s unless it is confirmed. `,
        action("Confirm", confirm),
    );
}

/** @param {Change} change */
function entry(change) {
    const { revision, items, who, origin } = change;
    const events = items.filter((item) => item.action === "event");
    const isOfTopology = events.length < items.length && events.every((event) => event.kind === "revision");
    const canUndo = mayWrite() && isOfTopology && !change.isAutomatic && !isByNode(change);
    const [first] = items;
    const summary = h(
        "summary",
        {},
        h("strong", {}, first && [first.action !== "event" && `${first.action} `, `${first.kind} ${first.name}`]),
        first?.action === "event" && ` ${first.changes[0] ?? ""}`,
        change.count > 1 && ` and ${counted(change.count - 1, "more change")}`,
        small([who, `revision ${revision}`, time(change.time), origin].filter(Boolean).join(" · ")),
    );
    return h(
        "li.stack",
        { key: revision },
        h(
            "div.spread.entry",
            {},
            h("details", {}, summary, changedObjects(items, change.count)),
            canUndo && button("Undo…", () => go(varied({ undo: revision }))),
        ),
        change.confirmSeconds && trial(change),
        canUndo && route().query.undo === String(revision) && undoPlan(revision),
    );
}

/** @param {Change[]} changes */
export function changeList(changes) {
    return changes.length ? h("ul.rows", {}, changes.map(entry)) : hint("No changes are recorded.");
}
