// SPDX-License-Identifier: Apache-2.0
// Traffic and drops of the last five minutes.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { counted, scaled } from "../core/words.js";
import { hint, loaded, silence } from "./basics.js";

/**
 * @param {string} title
 * @param {string} total
 * @param {number[]} rates
 * @param {(rate: number) => string} words
 */
function plot(title, total, rates, words) {
    const peak = Math.max(...rates);
    const bars = rates.map((rate, place) =>
        rate ? `M${place + 0.12} 100h.76v${-Math.max(3, 100 * rate / peak)}h-.76z` : ""
    );
    const picture = { viewBox: `0 0 ${rates.length} 100`, preserveAspectRatio: "none", "aria-hidden": "true" };
    return h(
        "figure.plot",
        { class: title.toLowerCase() },
        h(
            "figcaption",
            {},
            h("span", {}, `${title} `, h("strong", {}, total)),
            peak > 0 && h("small", {}, `peak ${words(peak)}`),
        ),
        h("svg", picture, h("path", { d: bars.join("") })),
        h("small.axis", {}, h("span", {}, "5 min ago"), h("span", {}, "now")),
    );
}

/** @param {string} [subject] a tenant, device or port */
export function plots(subject) {
    return loaded(live("traffic", { of: subject }, 3), ({ passed, dropped, stepSeconds, leftOut, silent }) => {
        const bytes = passed.reduce((sum, step) => sum + step.bytes, 0);
        const drops = dropped.reduce((sum, step) => sum + step.packets, 0);
        const bitRates = passed.map((step) => 8 * step.bytes / stepSeconds);
        const dropRates = dropped.map((step) => step.packets / stepSeconds);
        const both = [
            plot("Passed", scaled(bytes, "B"), bitRates, (rate) => scaled(rate, "bit/s")),
            plot("Dropped", counted(drops, "packet"), dropRates, (rate) => `${counted(rate, "packet")}/s`),
        ];
        return [
            h("div.plots", {}, both),
            leftOut > 0 && hint(`Up to ${counted(leftOut, "packet")} more weren't recorded.`),
            silence(silent),
        ];
    });
}
