// SPDX-License-Identifier: Apache-2.0
// A form beside the live plan of its edits.
import { postJSON } from "../core/api.js";
import { h } from "../core/dom.js";
import { livePlan } from "../core/live.js";
import { counted } from "../core/words.js";
import { callout, command, hint, loaded } from "../parts/basics.js";
import { action } from "../parts/controls.js";
import { commit, commitLabel, effects } from "../parts/plan.js";
import { closeDialog } from "./dialog.js";

/**
 * @typedef {object} Proposal
 * @property {import("../core/dom.js").Content} fields
 * @property {Edit[]} edits none while a required field is empty
 * @property {string} [ifNothingOpens] a warning, for edits that are meant to open connections
 * @property {object} [connection] the edits are offered only if it passes afterward
 * @property {() => void} [onApplied]
 */

/** @param {Edit} edit */
function commandOf({ action, kind, name, list, before, fields, items, cascade }) {
    const pairs = Object.entries(fields ?? items?.[0] ?? {}).filter(([, value]) => value !== undefined);
    const options = [...before ? ["--before", before] : [], ...cascade ? ["--cascade"] : []];
    return command(action, kind, name, list, pairs.map((pair) => pair.join("=")), options);
}

/**
 * @param {import("./inputs.js").Inputs} inputs
 * @param {Plan} plan
 * @param {Proposal} proposal
 */
function outcome(inputs, plan, { edits, ifNothingOpens, onApplied }) {
    if (plan.failures?.length) {
        return callout("warn", `With these rules, the connection still fails: ${plan.failures.join("; ")}.`);
    }
    if (!plan.items.length) return hint("This changes nothing.");
    async function apply() {
        inputs.applying = plan;
        const { revision } = await commit(plan, async (query) => (await postJSON("edits", { edits }, query)).json())
            .finally(() => inputs.applying = undefined);
        closeDialog();
        onApplied?.();
        return `Applied as revision ${revision}. You can undo it in History.`;
    }
    const { impact } = plan;
    const opensNothing = impact?.opens.length === 0 && !impact.gaps.length;
    // The button stays in view while a long plan scrolls.
    const summary = impact &&
        `${counted(impact.opens.length, "path")} to open, ${impact.closes.length} to close${
            impact.gaps.length ? " (incomplete)" : ""
        }`;
    return [
        opensNothing && ifNothingOpens && callout("warn", ifNothingOpens),
        effects(plan),
        h(
            "div.spread.apply",
            {},
            hint(summary),
            action(commitLabel(plan), apply, true),
        ),
    ];
}

/**
 * Apply is offered only with the plan of exactly these edits.
 * @param {import("./inputs.js").Inputs} inputs
 * @param {Proposal} proposal
 */
export function review(inputs, proposal) {
    const { fields, edits, connection } = proposal;
    const { isTyping, applying } = inputs;
    const plan = edits.length
        ? loaded(
            isTyping || applying ? { value: applying } : livePlan(edits, connection),
            (plan) => outcome(inputs, plan, proposal),
        )
        : hint("Fill in the form to see which connections the change opens and closes.");
    return h(
        "div.review",
        {},
        h("div.stack", { inert: Boolean(applying) }, fields, h("div", {}, edits.map(commandOf))),
        h("div.plan", { role: "status" }, plan),
    );
}
