// SPDX-License-Identifier: Apache-2.0
// The first step in a cluster without networks.
import { h } from "../core/dom.js";
import { address } from "../core/route.js";
import { mayWrite } from "../core/session.js";
import { networkButton } from "../forms/network.js";
import { hint } from "../parts/basics.js";

export function welcome() {
    return h(
        "div.card.welcome.stack",
        {},
        h("h2", {}, "No networks yet"),
        hint("Networks and their workloads appear on the map."),
        mayWrite()
            ? h("div.buttons", {}, networkButton(), h("a.button", { href: address("edit") }, "Write a manifest"))
            : hint("An operator can add them."),
    );
}
