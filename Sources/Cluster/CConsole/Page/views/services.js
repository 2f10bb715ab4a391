// SPDX-License-Identifier: Apache-2.0
// The table of all VIPs, with those of Kubernetes under the names of their Services.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { address } from "../core/route.js";
import { chosenTenant } from "../core/session.js";
import { namespaceOf, number, tenantOf } from "../core/words.js";
import { callout, command, commas, loaded } from "../parts/basics.js";
import { objectLink } from "../parts/links.js";
import { filterField, listing } from "../parts/listing.js";
import { poolHealth, serving } from "../parts/virtuals.js";

/** @param {Virtual} virtual */
function nameOf({ origin, vip, pool }) {
    return origin ?? vip ?? pool;
}

/** @param {Virtual} virtual */
function links({ origin, vip, router, address: ip, protocol, ports }) {
    const service = origin && `${tenantOf(router)}/${origin}`;
    const own = ip !== "hosts" && ip;
    const probe = { from: !own && "outside", to: service ?? vip ?? own, service: `${protocol} ${parseInt(ports[0])}` };
    return commas([
        h("a", { href: address("map", probe) }, "Trace"),
        h("a", { href: address("traffic", { filter: service ?? (own || probe.service) }) }, "Traffic"),
    ]);
}

/** @type {import("../parts/listing.js").Column<Virtual>[]} */
const COLUMNS = [
    {
        title: "Service",
        values: (one) => [nameOf(one), one.vip ?? ""],
        show: (one) => objectLink("pool", one.pool, nameOf(one)),
    },
    { title: "Namespace", values: ({ origin }) => [namespaceOf(origin)] },
    { title: "Address", values: (one) => [one.address] },
    { title: "Ports", values: ({ protocol, ports }) => [`${protocol} ${ports.join(", ")}`] },
    { title: "Endpoints", values: (one) => [`${serving(one)}`], show: poolHealth },
    { title: "Announced by", values: ({ announcedBy }) => [announcedBy ? announcedBy.join(", ") || "no host" : ""] },
    { title: "Router", values: ({ router }) => [router], show: ({ router }) => objectLink("router", router) },
    { title: "Show", values: () => [], show: links },
];

/** @param {Table<Virtual>} all */
function serviceTable({ items, count }) {
    const unused = [
        !items.some(({ origin }) => origin) && "Namespace",
        !items.some(({ announcedBy }) => announcedBy) && "Announced by",
    ];
    return [
        count > items.length &&
        callout("warn", `The table shows the first ${number(items.length)} of ${number(count)} VIPs.`),
        listing("VIP", items, COLUMNS.filter(({ title }) => !unused.includes(title))),
    ];
}

export function services() {
    const tenant = chosenTenant();
    return h(
        "section",
        {},
        h("div.toolbar", {}, filterField("any text, or namespace=shop endpoints=0")),
        loaded(live("vips", { tenant }, 10), serviceTable),
        command("get", "vips", tenant && ["--tenant", tenant]),
    );
}
