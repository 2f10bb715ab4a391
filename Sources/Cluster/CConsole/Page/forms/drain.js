// SPDX-License-Identifier: Apache-2.0
// Drains a host before maintenance, and shows what it still does.
import { change } from "../core/api.js";
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { isOperator } from "../core/session.js";
import { counted } from "../core/words.js";
import { callout, command, loaded, state, table } from "../parts/basics.js";
import { action, button } from "../parts/controls.js";
import { openDialog } from "./dialog.js";

/**
 * @param {Stored} host
 * @param {Answers["node/roles"]} duties
 */
function progress({ name, drained }, { roles, workloads }) {
    const cluster = live("cluster", {}, 3).value;
    const isVoter = cluster?.nodes.some((node) => node.name === name && node.role === "voter");
    const others = (cluster?.nodes ?? [])
        .filter((node) => node.role === "voter" && node.isDrained && node.status !== "down" && node.name !== name)
        .map((node) => node.name);
    const rows = roles.map(({ kind, name, canMove }) => [
        `${kind} ${name}`,
        canMove ? state("moving", drained ? "moving" : "will move") : state("down", "no other host can take over"),
    ]);
    return [
        table(["Role", "When drained"], rows, `${name} has no roles that other hosts could take over.`),
        workloads.length > 0 &&
        callout(
            "warn",
            `${counted(workloads.length, "workload")} still on this host: migrate or stop ${
                workloads.slice(0, 10).join(", ")
            }`,
        ),
        isVoter && (cluster?.failureTolerance ?? 0) <= others.length &&
        callout(
            "warn",
            others.length
                ? `Already drained: ${others.join(", ")}. While ${name} is stopped too, the cluster accepts no changes.`
                : `While ${name} is stopped, the cluster accepts no changes.`,
        ),
        drained && !roles.length && !workloads.length && callout("good", `${name} carries no traffic now.`),
    ];
}

/** @param {Stored} host */
function drainForm(host) {
    const { name, drained } = host;
    async function toggle() {
        await change("hosts", host, { drained: !drained });
        return `${name} is ${drained ? "back in service" : "drained"}.`;
    }
    return [
        loaded(live("node/roles", { host: name }, 1), (duties) => progress(host, duties)),
        command(drained ? "undrain" : "drain", name),
        h("div.buttons", {}, action(drained ? "Return to service" : "Drain host", toggle, true)),
    ];
}

/**
 * @param {string} name
 * @param {boolean} [isDrained]
 */
export function drainButton(name, isDrained) {
    return isOperator() && button(
        isDrained ? "Undrain" : "Drain",
        () => openDialog(`Maintenance of ${name}`, () => loaded(live(`hosts/${name}`, { stale: true }), drainForm)),
    );
}
