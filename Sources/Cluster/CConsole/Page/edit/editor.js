// SPDX-License-Identifier: Apache-2.0
// A text area with line numbers, and marks at the lines with mistakes.
import { h } from "../core/dom.js";
import { withValue } from "../parts/controls.js";
import { highlight } from "./highlight.js";

/** Longer manifests have no colors, so that typing stays fast. Characters. */
const MOST_HIGHLIGHTED = 30_000;
/** Pixels; editor.css has the same. */
const LINE_HEIGHT = 20;

function area() {
    return /** @type {HTMLTextAreaElement} */ (document.getElementById("manifest"));
}

/** Numbers, marks and the colored text lie behind the text area, and move with it. */
function onscroll() {
    const backdrop = /** @type {HTMLElement} */ (area().previousElementSibling);
    backdrop.style.transform = `translateY(${-area().scrollTop}px)`;
    backdrop.style.setProperty("--scroll", `${-area().scrollLeft}px`);
}

/**
 * A new line keeps the indentation. Tab still leaves the field.
 * @param {KeyboardEvent} event
 */
function onkeydown(event) {
    if (event.key !== "Enter" || event.isComposing) return;
    const before = area().value.slice(0, area().selectionStart);
    const indentation = /^ */.exec(before.slice(before.lastIndexOf("\n") + 1));
    // No other way of inserting text keeps the browser's undo.
    if (document.execCommand("insertText", false, `\n${indentation}`)) event.preventDefault();
}

/** @param {number} line */
export function showLine(line) {
    const end = area().value.split("\n", line).join("\n").length;
    area().focus();
    area().setSelectionRange(end, end);
    area().scrollTop = line * LINE_HEIGHT - area().clientHeight / 2;
}

/**
 * @param {string} text
 * @param {number[]} marked
 * @param {boolean} readonly
 * @param {(text: string) => void} take
 */
export function editor(text, marked, readonly, take) {
    const numbers = text.split("\n").map((_, place) => place + 1).join("\n");
    const marks = marked.map((line) => h("div.mark", { style: `top: ${(line - 1) * LINE_HEIGHT}px` }, "✕"));
    const colored = text.length <= MOST_HIGHLIGHTED && h("div.colored", {}, h("div", {}, highlight(text)));
    const plain = { wrap: "off", spellcheck: "false", autocapitalize: "off" };
    return h(
        "div.editor",
        {},
        h("div.backdrop", { "aria-hidden": "true" }, h("div.numbers", {}, numbers), marks, colored),
        h("textarea", {
            id: "manifest",
            "aria-label": "Manifest",
            value: text,
            readonly,
            oninput: withValue(take),
            onscroll,
            onkeydown,
            ...plain,
        }),
    );
}
