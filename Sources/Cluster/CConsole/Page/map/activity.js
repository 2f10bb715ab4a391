// SPDX-License-Identifier: Apache-2.0
// The traffic of the last five minutes, by bridge and workload.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { chosenTenant } from "../core/session.js";
import { counted, deviceOf, scaled } from "../core/words.js";

/** @typedef {Map<string, {bytes: number, drops: number}>} Activity */

/** Bytes count at both ends. A drop counts where it happened. */
export function liveActivity() {
    /** @type {Activity} */
    const activity = new Map();
    for (const { what, amount } of live("observe", { tenant: chosenTenant(), view: "top" }, 10).value?.items ?? []) {
        const isDropped = what.verdict === "dropped";
        const ports = isDropped ? [what.to] : [what.from, what.to];
        for (const name of new Set(ports.flatMap((port) => port ? [port, deviceOf(port)] : []))) {
            const sum = activity.get(name) ?? { bytes: 0, drops: 0 };
            if (isDropped) sum.drops += amount.packets;
            else sum.bytes += amount.bytes;
            activity.set(name, sum);
        }
    }
    return activity;
}

/**
 * A bridge shows its bytes. Workloads and routers show their drops.
 * @param {string} kind
 * @param {{bytes: number, drops: number}} sum
 */
export function activityMark(kind, { bytes, drops } = { bytes: 0, drops: 0 }) {
    if (kind === "bridge") {
        return bytes > 0 && h("span.activity", { title: "in the last five minutes" }, scaled(bytes, "B"));
    }
    const title = `${counted(drops, "packet")} dropped in the last five minutes`;
    return drops > 0 && h("span.activity.drops", { title }, `✕ ${scaled(drops, "").trim()}`);
}
