// SPDX-License-Identifier: Apache-2.0
// Turns the steps of a trace into the parts of the map that light up. Pure.
import { parseVerdict } from "../core/released.js";
import { deviceOf } from "../core/words.js";
import { OUTSIDE } from "./layout.js";

/**
 * `stop` is the port or device that drops the packet, `rule` the rule that decided so.
 * @typedef {import("../core/released.js").Verdict} Verdict
 * @typedef {{steps: string[][], verdict: Verdict, devices: string[], ports: string[], stop?: string, rule?: string, denial?: Denial, origins: string[], summary: string[][]}} Journey
 */

/** The stages whose object is a device or port. Groups and chains may have the name of a device. */
const PLACES = ["in", "bridge", "router", "nat", "out", "drop"];

/**
 * @param {Trace} trace
 * @returns {Journey}
 */
export function journeyOf(trace) {
    const legs = [trace, ...trace.next];
    const steps = legs.flatMap((leg) => leg.steps);
    const verdict = parseVerdict(legs[legs.length - 1].verdict);
    const places = steps.filter(([stage]) => stage === "host" || PLACES.includes(stage)).map(([stage, name]) =>
        stage === "host" ? OUTSIDE : name
    );
    const [list, holder, text] = steps[steps.map(([stage]) => stage).lastIndexOf("drop") - 1] ?? [];
    const isDropped = verdict.kind === "dropped";
    return {
        steps,
        verdict,
        origins: legs.flatMap((leg) => leg.origins ?? leg.steps.map(() => "")),
        summary: legs.flatMap((leg) => leg.summary ?? []),
        denial: legs[legs.length - 1].denial,
        devices: places.map(deviceOf).filter((name, place, all) => name !== all[place - 1]),
        ports: steps.filter(([stage]) => ["in", "out", "drop"].includes(stage)).map(([, name]) => name),
        stop: isDropped ? places.at(-1) : undefined,
        rule: verdict.cause === "rule" && ["group", "rule"].includes(list)
            ? `${list === "group" ? list : "chain"} ${holder}, rule ${text}`
            : undefined,
    };
}

/**
 * Whether the packet went from one device to the other, or back.
 * @param {Journey} journey
 * @param {string[]} ends
 */
export function crosses({ devices }, ends) {
    return devices.some((name, place) => ends.includes(name) && ends.includes(devices[place + 1]));
}
