// SPDX-License-Identifier: Apache-2.0
// The modal dialog that holds a form.
import { h } from "../core/dom.js";
import { redraw } from "../core/redraw.js";
import { session } from "../core/session.js";
import { button, dismissNotice, notice } from "../parts/controls.js";

/** @typedef {import("../core/dom.js").Content} Content */

/** @type {{title: string, show: () => Content, who?: string} | undefined} */
let current;

/**
 * @param {string} title
 * @param {() => Content} show
 */
export function openDialog(title, show) {
    current = { title, show, who: session.current?.who };
    dismissNotice();
}

export function closeDialog() {
    current = undefined;
    // Closing the element returns the focus to the button that opened it.
    document.querySelector("dialog")?.close();
    redraw();
}

addEventListener("hashchange", closeDialog);

/** The page behind a dialog is inert, so the dialog shows the notice itself. */
export function dialog() {
    // A dialog may show a secret, which the next login must not see.
    if (current?.who !== session.current?.who) current = undefined;
    if (!current) return undefined;
    queueMicrotask(() => {
        const element = document.querySelector("dialog");
        if (!element || element.open) return;
        element.showModal();
        const inputs = [...element.querySelectorAll("input")];
        inputs.find((input) => input.validity.valueMissing)?.focus();
    });
    return h(
        "dialog",
        { "aria-labelledby": "dialog-title", oncancel: closeDialog },
        h("div.spread", {}, h("h2.title", { id: "dialog-title" }, current.title), button("Close", closeDialog)),
        current.show(),
        notice(),
    );
}
