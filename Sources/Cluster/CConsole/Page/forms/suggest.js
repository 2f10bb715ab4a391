// SPDX-License-Identifier: Apache-2.0
// Watches workloads, and shows the narrowest security groups for their traffic as a manifest to review.
import { request } from "../core/api.js";
import { h } from "../core/dom.js";
import { mayWrite } from "../core/session.js";
import { command, hint } from "../parts/basics.js";
import { action, button } from "../parts/controls.js";
import { effects } from "../parts/plan.js";
import { closeDialog, openDialog } from "./dialog.js";
import { Inputs } from "./inputs.js";

const PERIODS = [["30", "30 seconds"], ["10", "10 seconds"], ["300", "5 minutes"], ["1800", "30 minutes"]];

/**
 * @param {string} manifest
 * @param {boolean} dryRun
 * @returns {Promise<Plan>}
 */
async function merge(manifest, dryRun) {
    const options = { body: manifest, headers: { "Content-Type": "application/yaml" } };
    return (await request("POST", "apply", { merge: true, keep: true, dryRun }, options)).json();
}

/** @param {string[]} workloads as for `selvage suggest` */
export function suggestButton(workloads) {
    return mayWrite() && workloads.length > 0 && button("Suggest a security group", () => {
        const inputs = new Inputs({ workloads: workloads.join(" ") });
        let manifest = "";
        /** @type {Plan | undefined} */
        let plan;
        async function watch() {
            const query = { workloads: inputs.get("workloads"), seconds: inputs.get("seconds") };
            // Sixteen workloads take four turns.
            const seconds = 4 * Number(query.seconds) + 60;
            const suggestion = (await request("GET", "suggest", query, { seconds })).json();
            // The comments of a failed suggestion say why it has no groups.
            plan = suggestion.failures ? undefined : await merge(suggestion.manifest, true);
            manifest = suggestion.manifest;
            return undefined;
        }
        async function apply() {
            const { revision } = await merge(manifest, false);
            closeDialog();
            return `Applied as revision ${revision}. You can undo it in History.`;
        }
        const question = () => [
            hint(
                "Selvage watches the workloads' traffic, and proposes rules for it. Nothing changes until you apply them.",
            ),
            inputs.text("workloads", "Workloads", { required: true }),
            inputs.choice("seconds", "Watch for", PERIODS),
            command("suggest", inputs.get("workloads").split(" "), "--seconds", inputs.get("seconds")),
            h("div.buttons", {}, action("Watch", watch, true)),
        ];
        const result = () =>
            h(
                "div.review",
                {},
                h("pre", { tabindex: 0 }, manifest),
                h("div.plan", {}, plan && [effects(plan), h("div.spread.apply", {}, action("Apply", apply, true))]),
            );
        openDialog("Suggest a security group", () => manifest ? result() : question());
    });
}
