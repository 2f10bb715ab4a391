// SPDX-License-Identifier: Apache-2.0
// Forms, and buttons that change the cluster.
import { Failure } from "../core/api.js";
import { h } from "../core/dom.js";
import { redraw } from "../core/redraw.js";
import { checkSession, mayWrite, session } from "../core/session.js";
import { callout, explanation } from "./basics.js";

/** @typedef {import("../core/dom.js").Content} Content */

const NOTICE_MILLISECONDS = 5000;
/** @type {Set<string>} */
const running = new Set();
/** @type {string | Failure | undefined} */
let outcome;
let timer = 0;

/**
 * Failures stay until they are dismissed.
 * @param {string | Failure | undefined} next
 */
function report(next) {
    outcome = next;
    clearTimeout(timer);
    if (typeof next === "string") timer = setTimeout(report, NOTICE_MILLISECONDS);
    redraw();
}

export function dismissNotice() {
    report(undefined);
}

/** The outcome of the last action. */
export function notice() {
    if (!(outcome instanceof Failure)) return h("div.notice", { role: "status" }, outcome && callout("good", outcome));
    const doubt = outcome.type === "no-node" &&
        callout("warn", "If you submitted a change, it may have been applied: check History.");
    return h("div.notice", { role: "status" }, explanation(outcome), doubt, button("Dismiss", dismissNotice));
}

/**
 * @param {string} label
 * @param {() => unknown} onclick
 */
export function button(label, onclick) {
    return h("button", { type: "button", onclick }, label);
}

/**
 * A button that only those see who may write.
 * @param {string} label
 * @param {() => Promise<string | undefined>} work returns what was done, in words
 */
export function action(label, work, isPrimary = false) {
    // The same label on another page is another action.
    const key = label + location.hash;
    async function onclick() {
        if (running.has(key)) return;
        running.add(key);
        report(undefined);
        report(await work().catch(Failure.of));
        running.delete(key);
        checkSession();
    }
    const isBusy = running.has(key);
    const attributes = {
        type: "button",
        class: [isPrimary && "primary", isBusy && "busy"],
        disabled: Boolean(session.lostAt),
        onclick,
    };
    return mayWrite() && h("button", attributes, label, isBusy && "…");
}

/**
 * @param {(values: Record<string, string>) => void} submit
 * @param {Content[]} content
 */
export function form(submit, ...content) {
    /** @param {SubmitEvent} event */
    function onsubmit(event) {
        event.preventDefault();
        const values = [...new FormData(/** @type {HTMLFormElement} */ (event.target))];
        submit(Object.fromEntries(values.map(([name, value]) => [name, String(value).trim()])));
    }
    return h("form", { onsubmit }, content);
}

/**
 * @param {string} label
 * @param {import("../core/dom.js").Attributes} attributes
 */
export function field(label, attributes) {
    return h(
        "label.field",
        {},
        label,
        h("input", { autocomplete: "off", autocapitalize: "off", spellcheck: "false", ...attributes }),
    );
}

/**
 * A handler that gets the value of its element.
 * @param {(value: string) => void} take
 * @returns {(event: Event) => void}
 */
export function withValue(take) {
    return (event) => {
        take(/** @type {HTMLInputElement} */ (event.target).value);
        redraw();
    };
}

/**
 * The same, once typing pauses.
 * @param {(value: string) => void} take
 * @returns {(event: Event) => void}
 */
export function afterTyping(take) {
    let pause = 0;
    return (event) => {
        clearTimeout(pause);
        pause = setTimeout(withValue(take), 150, event);
    };
}

/** @param {[label: string, href: string, isCurrent: boolean][]} choices */
export function tabs(choices) {
    return h(
        "div.tabs",
        {},
        choices.map(([label, href, isCurrent]) => h("a", { href, "aria-current": isCurrent && "page" }, label)),
    );
}
