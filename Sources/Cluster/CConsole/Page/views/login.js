// SPDX-License-Identifier: Apache-2.0
// The page without a valid key.
import { h } from "../core/dom.js";
import { currentKey, keepKey } from "../core/key.js";
import { checkSession, session } from "../core/session.js";
import { callout, command, hint } from "../parts/basics.js";
import { field, form } from "../parts/controls.js";

/** @param {Record<string, string>} values */
function submit({ key }) {
    // Other characters can't be sent in a header, and are in no key.
    keepKey(key.replace(/[^!-~]/g, "?") || "?");
    checkSession();
}

function keyForm() {
    const input = field("Key", {
        name: "key",
        type: "password",
        required: true,
        autofocus: true,
        autocomplete: "current-password",
    });
    return [
        form(submit, input, h("button.primary", {}, "Log in")),
        hint("An operator can create an access key on any host:"),
        command("cluster keys create NAME --role viewer".split(" ")),
    ];
}

export function login() {
    if (currentKey() && !session.lostAt) return h("main.login", {}, h("p.hint.loading", {}, "Loading…"));
    const problem = session.lostAt
        ? "The node is not responding."
        : session.refusal && `Not logged in: ${session.refusal}.`;
    return h(
        "main.login.stack",
        {},
        h("h1.brand", {}, "Selvage"),
        h("div", { role: "alert" }, problem && callout("bad", problem)),
        // Only `selvage console` serves without TLS.
        location.protocol === "https:"
            ? keyForm()
            : [hint("Open the full URL that this command prints:"), command("console")],
    );
}
