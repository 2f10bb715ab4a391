// SPDX-License-Identifier: Apache-2.0
// Edits a tenant's manifest beside the plan of the change.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { address, go, route } from "../core/route.js";
import { chosenTenant, isOperator, session } from "../core/session.js";
import { tenantOf } from "../core/words.js";
import { callout, command, explanation, hint, loaded, section, small } from "../parts/basics.js";
import { action, button } from "../parts/controls.js";
import { commit, commitLabel, effects } from "../parts/plan.js";
import { Draft } from "./draft.js";
import { editor, showLine } from "./editor.js";
import { differences } from "./merge.js";

const MOST_LINES = 100;

/**
 * By caller and tenant. A changed one outlives a look at other views.
 * @type {Map<string, Draft>}
 */
const drafts = new Map();

addEventListener("hashchange", () => {
    for (const [key, draft] of drafts) {
        if (!draft.isChanged) drafts.delete(key);
    }
});

addEventListener("beforeunload", (event) => {
    if ([...drafts.values()].some((draft) => draft.isChanged && draft.text !== example(draft.tenant))) {
        event.preventDefault();
    }
});

function example(tenant = "my-team") {
    const outside = isOperator() ? "outside: hosts" : "# ask an operator to enable it";
    return `tenants:
  ${tenant}:
    bridges:
      web:
        subnet: 10.0.1.0/24
        dhcp: true
        dns: true
    routers:
      gw:
        links: [{ bridge: web }]
        # Internet access:
        ${outside}
`;
}

/** @param {Problem} problem */
function located({ object, reason, remedy }) {
    const [, line = 0, name = object] = /^manifest(?::(\d+):\d+)?(?:: )?(.*)$/s.exec(object) ?? [];
    return { line: Number(line), text: name ? `${name}: ${reason}` : reason, remedy };
}

/** @param {ReturnType<typeof located>} mistake */
function mistakeNote({ line, text, remedy }) {
    return callout(
        "bad",
        h("div.spread", {}, h("p", {}, text, small(remedy)), line > 0 && button(`Line ${line}`, () => showLine(line))),
    );
}

/** @param {Draft} draft */
function conflict(draft) {
    const [before, after] = [draft.original, draft.theirs].map((version) => version?.text.split("\n") ?? []);
    const lines = differences(before, after).flatMap(({ start, end, lines }) => [
        ...before.slice(start, end).map((line) => h("del", {}, `− ${line.trim()}`)),
        ...lines.map((line) => h("ins", {}, `+ ${line.trim()}`)),
    ]);
    const last = live("history", { tenant: draft.tenant, limit: 1, stale: true }).value?.[0];
    return [
        callout(
            "warn",
            h("strong", {}, `${draft.tenant} was changed while you edited it`),
            last && small(`last changed by ${last.who}`),
        ),
        h(
            "pre",
            {},
            lines.slice(0, MOST_LINES),
            lines.length > MOST_LINES && `and ${lines.length - MOST_LINES} more lines`,
        ),
        h("div.buttons", {}, button("Merge into my text", () => draft.mergeTheirs())),
    ];
}

/**
 * @param {Draft} draft
 * @param {() => void} finish
 */
function review(draft, finish) {
    const { value: plan, failure } = draft.plan;
    if (draft.theirs) return conflict(draft);
    if (failure) return failure.problems.length ? failure.problems.map(located).map(mistakeNote) : explanation(failure);
    if (!draft.isChanged) {
        return hint("Edit the manifest to preview which connections the change opens and closes.");
    }
    if (!plan) return h("p.hint.loading", {}, "Checking…");
    if (!plan.items.length) return hint("This changes nothing.");
    const label = commitLabel(plan);
    async function apply() {
        draft.isApplying = true;
        const { revision, items } = await commit(plan, (query) => draft.send(query)).finally(() =>
            draft.isApplying = false
        );
        finish();
        if (!draft.tenant) {
            go(address("map", { tenant: tenantOf(items.find(({ name }) => name.includes("/"))?.name ?? "") }));
        }
        return `Applied as revision ${revision}. You can undo it in History.`;
    }
    return [effects(plan), h("div.buttons", {}, action(label, apply, true))];
}

/** @param {string} [tenant] */
function workbench(tenant) {
    const key = [session.current?.who, tenant].join();
    const draft = drafts.get(key) ?? new Draft(tenant);
    if (!tenant && !drafts.has(key)) draft.edit(example());
    drafts.set(key, draft);
    draft.follow();
    if (!draft.original) return loaded(draft.plan, () => "");
    const marked = draft.plan.failure?.problems.map((problem) => located(problem).line).filter(Boolean) ?? [];
    const isBlank = draft.text.trim().split("\n").length <= 2;
    const restart = draft.isChanged
        ? tenant && button("Discard my edit", () => draft.discard())
        : isBlank && button("Start with an example", () => draft.edit(example(tenant)));
    return h(
        "div.workbench",
        { key },
        h(
            "section",
            {},
            h("div.spread", {}, h("h2.title", {}, tenant ? `Manifest of ${tenant}` : "New tenant"), restart),
            editor(draft.text, marked, draft.isApplying, (text) => draft.edit(text)),
            tenant ? command("export", "--tenant", tenant) : command("apply", "FILE"),
        ),
        h(
            "section",
            {},
            h("div.spread", {}, h("h2.title", {}, "Plan")),
            h("div.stack", { role: "status" }, review(draft, () => drafts.delete(key))),
        ),
    );
}

export function edit() {
    if (chosenTenant() || route().query.new) return workbench(chosenTenant());
    return loaded(live("tenants", { all: true, stale: true, limit: 5000 }), ({ items }) => {
        if (!items.length) return workbench();
        const links = items.map(({ name }) => h("a.button", { href: address("edit", { tenant: name }) }, name));
        return section(
            "Choose a tenant to edit",
            h("div.buttons", {}, links, h("a.button.primary", { href: address("edit", { new: true }) }, "New tenant")),
        );
    });
}
