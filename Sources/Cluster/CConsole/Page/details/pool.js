// SPDX-License-Identifier: Apache-2.0
// The members of a pool.
import { change } from "../core/api.js";
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { counted } from "../core/words.js";
import { command, facts, hint, loaded, small, state } from "../parts/basics.js";
import { action } from "../parts/controls.js";

/** @param {Member} member */
function nameOf({ address, workload, port }) {
    return `${workload ?? address}${port ? ` port ${port}` : ""}`;
}

/**
 * @param {Stored} pool
 * @param {MemberStatus} status
 */
function row(pool, { member, workload, selector, views }) {
    const isInUse = member.state === "up";
    async function toggle() {
        // A member that a group or an alias selects gets an entry for its port.
        const entry = { ...member, state: isInUse ? "drain" : "up" };
        if (workload) Object.assign(entry, { address: undefined, workload: workload.replace(/^[^/]*\//, "") });
        const members = pool.members?.map((one) => nameOf(one) === nameOf(entry) ? entry : one) ?? [];
        if (!members.includes(entry)) members.push(entry);
        if (selector?.state === entry.state && selector.weight === entry.weight) {
            members.splice(members.indexOf(entry), 1);
        }
        await change("pools", pool, { members });
        return `${nameOf(member)} receives ${isInUse ? "no new connections" : "connections again"}.`;
    }
    const worst = views.find((view) => view.health === "down") ??
        views.find((view) => view.health === "up" || view.isDrained);
    const sign = isInUse
        ? state(worst?.isDrained ? "drained" : worst?.health ?? "not checked")
        : state("disabled", member.state === "drain" ? "draining" : "disabled");
    const connections = counted(views.reduce((sum, view) => sum + view.connections, 0), "connection");
    const words = h(
        "div",
        {},
        h("strong", {}, nameOf(member)),
        " ",
        sign,
        small(`weight ${member.weight} · ${connections}`),
        workload && small(workload),
        worst?.reason && small(worst.isDrained ? worst.reason : `health check: ${worst.reason}`),
    );
    return h(
        "li.spread",
        { key: nameOf(member) },
        words,
        !pool.origin && action(isInUse ? "Drain" : "Enable", toggle),
    );
}

/** @param {Stored} pool */
export function poolSummary(pool) {
    const members = loaded(live(`pools/${pool.name}/members`, { stale: true }, 2), (statuses) => {
        const rows = statuses.map((status) => row(pool, status));
        return rows.length ? h("ul.rows", {}, rows) : hint("No members.");
    });
    return [facts({ Algorithm: pool.algorithm }), members, command("member", pool.name)];
}
