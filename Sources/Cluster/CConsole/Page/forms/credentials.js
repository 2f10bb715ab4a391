// SPDX-License-Identifier: Apache-2.0
// The forms for a join token and an API key. A secret exists only while its dialog is open.
import { Failure, postJSON, request } from "../core/api.js";
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { redraw } from "../core/redraw.js";
import { isOperator } from "../core/session.js";
import { time } from "../core/words.js";
import { command, hint, loaded, table } from "../parts/basics.js";
import { action, button } from "../parts/controls.js";
import { openDialog } from "./dialog.js";
import { Inputs } from "./inputs.js";

/** @typedef {import("../core/dom.js").Content} Content */

/**
 * @param {string} title
 * @param {(inputs: Inputs) => Content} fields
 * @param {(inputs: Inputs) => Promise<Content>} create returns the secret with its instructions
 */
function secretButton(title, fields, create) {
    return button(title, () => {
        const inputs = new Inputs();
        /** @type {Content} */
        let secret;
        async function submit() {
            secret = await create(inputs);
            return undefined;
        }
        openDialog(title, () => [
            h("div.stack", { role: "status" }, secret),
            !secret && [fields(inputs), h("div.buttons", {}, action("Create", submit, true))],
        ]);
    });
}

/** @param {Inputs} inputs */
function tokenFields(inputs) {
    return [
        hint("A join token lets one host join the cluster."),
        inputs.choice("seconds", "Valid for", [["3600", "1 hour"], ["86400", "1 day"], ["604800", "7 days"]]),
    ];
}

/** @param {Inputs} inputs */
async function createToken(inputs) {
    const { token, expires } = (await postJSON("cluster/tokens", { seconds: Number(inputs.get("seconds")) })).json();
    return [
        hint(`Run this on the new host before ${time(expires)}. The token is shown only once.`),
        h("div.secret", {}, command("cluster", "join", token)),
    ];
}

/** @param {Inputs} inputs */
function keyFields(inputs) {
    const tenants = live("tenants", { all: true, stale: true, limit: 5000 }).value?.items ?? [];
    return [
        inputs.text("name", "Name", { required: true, placeholder: "e.g. ci" }),
        inputs.choice("role", "Role", ["viewer", "operator", ...tenants.map(({ name }) => `tenant:${name}`)]),
        inputs.choice("days", "Valid for", [["30", "30 days"], ["365", "1 year"], ["", "No expiry"]]),
    ];
}

/** @param {Inputs} inputs */
async function createKey(inputs) {
    const [name, role, days] = ["name", "role", "days"].map((key) => inputs.get(key));
    /** @type {{name: string}[]} */
    const keys = (await request("GET", "cluster/keys")).json();
    // The API would replace the existing key, and lock its user out.
    if (keys.some((key) => key.name === name)) {
        throw new Failure({ type: "exists", detail: `The key ${name} already exists. Choose another name.` });
    }
    const { key } = (await postJSON("cluster/keys", { name, role, days: Number(days) || undefined })).json();
    return [hint("Copy the key now: it is shown only once."), h("div.secret", {}, h("code", {}, key))];
}

/**
 * Deleting a credential can't be undone, so it takes a second click.
 * @param {"keys" | "tokens"} collection
 * @param {{asked?: string}} choice
 */
function credentialTable(collection, choice) {
    /** @param {ListedCredential} credential */
    function row({ name, id, role, expires }) {
        const key = name ?? id ?? "";
        async function revoke() {
            await request("DELETE", `cluster/${collection}/${key}`);
            return `${key} is revoked.`;
        }
        function ask() {
            choice.asked = key;
            redraw();
        }
        const control = choice.asked === key ? action(`Revoke ${key} for good`, revoke) : button("Revoke", ask);
        return [key, role, expires ? time(expires) : "never", control];
    }
    const titles = [collection === "keys" ? "API key" : "Join token", "Role", "Expires", "Action"];
    const none = `No ${collection === "keys" ? "API keys" : "join tokens"}.`;
    return loaded(live(`cluster/${collection}`, {}, 1), (all) => table(titles, all.map(row), none));
}

export function credentialButtons() {
    return isOperator() && h(
        "div.buttons",
        {},
        secretButton("New join token", tokenFields, createToken),
        secretButton("New API key", keyFields, createKey),
        button("Credentials", () => {
            const choice = {};
            openDialog("Credentials", () => [credentialTable("keys", choice), credentialTable("tokens", choice)]);
        }),
    );
}
