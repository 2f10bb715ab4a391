// SPDX-License-Identifier: Apache-2.0
// The first step in a cluster without networks.
import { h } from "../core/dom.js";
import { address } from "../core/route.js";
import { mayWrite } from "../core/session.js";
import { hint } from "../parts/basics.js";

export function welcome() {
    return h(
        "div.card.welcome.stack",
        {},
        h("h2", {}, "No networks yet"),
        hint("A few lines describe the bridges and routers of a tenant. Its machines then appear on the map."),
        mayWrite()
            ? h("a.button.primary", { href: address("edit") }, "Make the first network")
            : hint("An operator can add them."),
    );
}
