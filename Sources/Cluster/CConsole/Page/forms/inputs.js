// SPDX-License-Identifier: Apache-2.0
// The fields of a form, and their current values.
import { h } from "../core/dom.js";
import { redraw } from "../core/redraw.js";
import { field, withValue } from "../parts/controls.js";

const PAUSE_MILLISECONDS = 350;
const MOST_SUGGESTIONS = 200;

/**
 * Splits at commas and spaces. Empty items stay, so that the node refuses them: an empty list would match everything.
 * @param {string} text
 */
export function splitList(text) {
    return text.split(/[\s,]+/);
}

export class Inputs {
    isTyping = false;
    /**
     * The plan that is being applied. Planning again meanwhile would conflict with the change itself.
     * @type {Plan | undefined}
     */
    applying;
    #pause = 0;
    #values;

    /** @param {Partial<Record<string, string>>} values */
    constructor(values = {}) {
        this.#values = values;
    }

    /** @param {string} name */
    get(name) {
        return this.#values[name]?.trim() ?? "";
    }

    /**
     * @param {string} name
     * @param {string} label
     * @param {import("../core/dom.js").Attributes} attributes
     * @param {string[]} [suggestions]
     */
    text(name, label, attributes = {}, suggestions) {
        const oninput = withValue((value) => {
            this.#values[name] = value;
            this.isTyping = true;
            clearTimeout(this.#pause);
            this.#pause = setTimeout(() => {
                this.isTyping = false;
                redraw();
            }, PAUSE_MILLISECONDS);
        });
        const list = suggestions && `suggested-${name}`;
        const options = suggestions?.filter((value) => value.includes(this.get(name))).slice(0, MOST_SUGGESTIONS);
        return h(
            "div",
            { key: name },
            field(label, { value: this.#values[name], oninput, list, ...attributes }),
            options && h("datalist", { id: list }, options.map((value) => h("option", { value }))),
        );
    }

    /**
     * Selects the first option unless the value is among the options.
     * @param {string} name
     * @param {string} label
     * @param {(string | string[])[]} options values, or pairs of a value and its text
     */
    choice(name, label, options) {
        const pairs = options.map((option) => typeof option === "string" ? [option, option] : option);
        if (!pairs.some(([value]) => value === this.#values[name])) this.#values[name] = pairs[0]?.[0];
        const select = h(
            "select",
            { "aria-label": label, onchange: withValue((value) => this.#values[name] = value) },
            pairs.map(([value, text]) => h("option", { key: value, value, selected: value === this.get(name) }, text)),
        );
        return h("label.field", { key: name }, label, select);
    }
}
