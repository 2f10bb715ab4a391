// SPDX-License-Identifier: Apache-2.0
// Syntax colors for a manifest. This is a guess from the text alone; only the node parses YAML. Pure.
import { h } from "../core/dom.js";

/** The kinds of token, in the order of the pattern's groups. Other words match too, so that each is scanned once. */
const KINDS = ["comment", "string", "key", "literal"];
const TOKEN =
    /((?<!\S)#.*)|("[^"\n]*"|'[^'\n]*')|([\w./-]+(?=:(?:\s|$)))|(\d[\w.:/-]*|(?:true|false)(?![\w./-]))|[\w.:/-]+/g;

/** @param {string} text */
export function highlight(text) {
    const parts = [];
    let end = 0;
    for (const match of text.matchAll(TOKEN)) {
        const kind = KINDS.find((_, group) => match[group + 1]);
        if (!kind) continue;
        parts.push(text.slice(end, match.index), h(`span.${kind}`, {}, match[0]));
        end = (match.index ?? 0) + match[0].length;
    }
    return [...parts, text.slice(end)];
}
