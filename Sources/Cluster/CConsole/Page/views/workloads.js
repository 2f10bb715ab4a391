// SPDX-License-Identifier: Apache-2.0
// The table of all VMs and containers.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { chosenTenant } from "../core/session.js";
import { namespaceOf, number, tenantOf } from "../core/words.js";
import { networkButton } from "../forms/network.js";
import { publishButton } from "../forms/publish.js";
import { callout, command, commas, hint, loaded, state } from "../parts/basics.js";
import { objectLink } from "../parts/links.js";
import { filterField, listing } from "../parts/listing.js";

/** @param {Workload} workload */
function groupLinks({ port, groups }) {
    if (!groups.length) return hint("none");
    return commas(groups.map((group) => objectLink("security-group", `${tenantOf(port)}/${group}`, group)));
}

/** @type {import("../parts/listing.js").Column<Workload>[]} */
const COLUMNS = [
    {
        title: "Workload",
        values: ({ port, origin }) => [port, origin ?? ""],
        show: ({ port, origin }) => objectLink("port", port, origin),
    },
    { title: "Namespace", values: ({ origin }) => [namespaceOf(origin)] },
    { title: "State", values: (workload) => [workload.state], show: (workload) => state(workload.state) },
    { title: "Host", values: ({ host }) => [host ?? ""] },
    { title: "Addresses", values: ({ addresses }) => addresses },
    { title: "Groups", values: ({ groups }) => groups.length ? groups : ["none"], show: groupLinks },
    { title: "Interface", values: (workload) => [workload.interface ?? ""] },
    { title: "MAC", values: ({ mac }) => [mac ?? ""], show: ({ mac }) => h("code", {}, mac) },
];

/** @param {Table<Workload>} all */
function workloadTable({ items, count }) {
    const hasOrigins = items.some(({ origin }) => origin);
    return [
        count > items.length && callout(
            "warn",
            `The table shows the first ${number(items.length)} of ${number(count)} workloads. `,
            "Choose a tenant, or use the search in the header, which covers all workloads.",
        ),
        listing("workload", items, COLUMNS.filter(({ title }) => hasOrigins || title !== "Namespace")),
    ];
}

export function workloads() {
    const tenant = chosenTenant();
    return h(
        "section",
        {},
        h(
            "div.toolbar",
            {},
            filterField("any text, or host=h1 state=down group=web"),
            networkButton(),
            publishButton(),
        ),
        loaded(live("workloads", { tenant }, 10), workloadTable),
        command("get", "workloads", tenant && ["--tenant", tenant]),
    );
}
