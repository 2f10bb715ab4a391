// SPDX-License-Identifier: Apache-2.0
// All changes, latest first.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { address, route, varied } from "../core/route.js";
import { chosenTenant } from "../core/session.js";
import { command, loaded } from "../parts/basics.js";
import { changeList } from "../parts/changes.js";
import { tabs } from "../parts/controls.js";

const PAGE = 20;

/** @param {Change[]} changes */
function page(changes) {
    const latest = route().query.before && h("a.button", { href: varied({ before: "" }) }, "Latest");
    const older = changes.length === PAGE &&
        h("a.button", { href: varied({ before: changes[PAGE - 1].revision }) }, "Older");
    return [changeList(changes), h("div.buttons", {}, latest, older)];
}

export function history() {
    const { before, all } = route().query;
    const tenant = chosenTenant();
    return h(
        "section",
        {},
        tabs([["User and API changes", address("history"), !all], [
            "Include automatic changes",
            address("history", { all: true }),
            Boolean(all),
        ]]),
        // Keys, nodes and confirmations leave the topology's revision as it is.
        loaded(live("history", { tenant, before, all, limit: PAGE, stale: true }, 5), page),
        command("history", all && "--all", tenant && ["--tenant", tenant]),
    );
}
