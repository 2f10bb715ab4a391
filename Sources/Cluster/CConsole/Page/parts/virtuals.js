// SPDX-License-Identifier: Apache-2.0
// Virtual addresses with the state of their pools.
import { small, state, table } from "./basics.js";
import { objectLink } from "./links.js";

const MOST_ROWS = 50;

/** @param {Virtual} virtual */
export function serving({ members }) {
    return members.filter((member) => member.state === "up" && member.health !== "down").length;
}

/** @param {Virtual} virtual */
function share(virtual) {
    return serving(virtual) / Math.max(1, virtual.members.length);
}

/** @param {Virtual} virtual */
export function poolHealth(virtual) {
    return state(["down", "up"][share(virtual)] ?? "partly", `${serving(virtual)} of ${virtual.members.length} up`);
}

/**
 * The weakest first.
 * @param {Table<Virtual>} all
 */
export function virtuals({ items, count }) {
    const rows = [...items].sort((a, b) => share(a) - share(b)).slice(0, MOST_ROWS).map((one) => [
        objectLink("pool", one.pool, one.origin),
        `${one.address} ${one.protocol} ${one.ports.join(", ")}`,
        poolHealth(one),
    ]);
    return [
        table(["Pool", "Address", "Members"], rows),
        count > rows.length && small(`and ${count - rows.length} more`),
    ];
}
