// SPDX-License-Identifier: Apache-2.0
// The header and banner around each view.
import { h } from "../core/dom.js";
import { logOut } from "../core/key.js";
import { live } from "../core/live.js";
import { address, go, route, varied } from "../core/route.js";
import { chosenTenant, mayWrite, ownTenant, session } from "../core/session.js";
import { time } from "../core/words.js";
import { edit } from "../edit/view.js";
import { dialog } from "../forms/dialog.js";
import { map } from "../map/view.js";
import { callout } from "../parts/basics.js";
import { button, notice, tabs, withValue } from "../parts/controls.js";
import { serviceMap } from "../servicemap/view.js";
import { groups } from "./groups.js";
import { history } from "./history.js";
import { overview } from "./overview.js";
import { search, searchField } from "./search.js";
import { services } from "./services.js";
import { themeButton } from "./theme.js";
import { traffic } from "./traffic.js";
import { workloads } from "./workloads.js";

const VIEWS = [
    { name: "overview", title: "Overview", show: overview },
    { name: "map", title: "Map", show: map },
    { name: "servicemap", title: "Service map", show: serviceMap },
    { name: "workloads", title: "Workloads", show: workloads },
    { name: "services", title: "Services", show: services },
    { name: "groups", title: "Groups", show: groups },
    { name: "traffic", title: "Traffic", show: traffic },
    { name: "history", title: "History", show: history },
    { name: "edit", title: "Edit", show: edit },
];

function tenants() {
    return live("tenants", { all: true, stale: true, limit: 5000 }).value?.items.map((item) => item.name);
}

function tenantChoice() {
    const chosen = chosenTenant() ?? "";
    const names = [...new Set(["", ...tenants() ?? [], chosen])];
    const onchange = withValue((tenant) => go(address(route().view, { tenant })));
    return h(
        "select",
        { "aria-label": "Tenant", onchange },
        names.map((value) => h("option", { value, selected: value === chosen }, value || "All tenants")),
    );
}

/** @param {Session} current */
function banner({ hasLeader }) {
    if (session.lostAt) {
        const culprit = location.protocol === "https:" ? "the node" : "the node, or from selvage console,";
        return callout(
            "bad",
            `No response from ${culprit} since ${
                time(session.lostAt)
            }. Showing the last known state while reconnecting.`,
        );
    }
    return !hasLeader &&
        callout("warn", "The node has no leader. Data may be stale, and changes are refused. Forwarding continues.");
}

/** @param {KeyboardEvent} event */
export function handleKey(event) {
    if (!session.current || document.querySelector("dialog")) return;
    if (/** @type {Element} */ (event.target).closest("input, textarea, select, .search")) return;
    if (event.key === "Escape") go(varied({ kind: "", name: "", tab: "", undo: "" }));
    if (event.key === "/") {
        event.preventDefault();
        searchField().focus();
    }
}

/** @param {Session} current */
export function frame(current) {
    const views = VIEWS.filter(({ name }) => name !== "edit" || mayWrite());
    const view = views.find(({ name }) => name === route().view) ?? views[0];
    document.title = `${view.title} · ${current.cluster} · Selvage`;
    const caller = current.who.includes(current.role) ? current.who : `${current.who}, ${current.role}`;
    const header = h(
        "header",
        {},
        h("a.brand", { href: address("overview") }, current.cluster || "Selvage"),
        h("nav", {}, tabs(views.map(({ name, title }) => [title, address(name), name === view.name]))),
        search(),
        !ownTenant() && tenantChoice(),
        h(
            "div.caller",
            {},
            h("small", {}, caller, current.node && ` at ${current.node}`),
            themeButton(),
            location.protocol === "https:" && button("Log out", logOut),
        ),
    );
    const modal = dialog();
    return [
        header,
        h("div.banner", { role: "alert" }, banner(current)),
        h(
            "main",
            { key: view.name, tabindex: -1, class: [view.name, session.lostAt && "lost"] },
            h("h1.unseen", {}, view.title),
            view.show(),
        ),
        modal,
        !modal && notice(),
    ];
}
