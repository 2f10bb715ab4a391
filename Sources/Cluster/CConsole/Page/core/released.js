// SPDX-License-Identifier: Apache-2.0
// Decodes the strings that the API sends in place of fields. ReleasedText.swift defines them, and they never change.

/**
 * @typedef {object} Verdict
 * @property {"forwarded" | "flooded" | "answered" | "awaiting-neighbor" | "dropped" | "other"} kind
 * @property {string} detail the drop reason, the neighbor's address, or the whole text
 * @property {"rule" | "no-receiver"} [cause] of a drop
 */

/** @type {Record<string, Verdict["cause"]>} */
const DROP_CAUSES = {
    "dropped by a rule": "rule",
    "rejected by a rule": "rule",
    "no other port in the network": "no-receiver",
};

/**
 * @param {string} text the `verdict` of a trace
 * @returns {Verdict}
 */
export function parseVerdict(text) {
    const reason = /^drop: (.*?)(?:, and tell the sender)?$/.exec(text)?.[1];
    if (reason) return { kind: "dropped", detail: reason, cause: DROP_CAUSES[reason] };
    const neighbor = /^wait for the MAC of (.*)/.exec(text)?.[1];
    if (neighbor) return { kind: "awaiting-neighbor", detail: neighbor };
    if (text.startsWith("forward")) return { kind: text === "forward" ? "forwarded" : "flooded", detail: text };
    return { kind: text === "answered" ? "answered" : "other", detail: text };
}

/**
 * The direction, `in` or `out`, that a security group's rule allows or denies by default.
 * @param {RuleCount} count
 */
export function parseSecurityRule({ text }) {
    return { allows: /^lets (in|out) /.exec(text)?.[1], denies: /^drop, no group lets it (in|out)$/.exec(text)?.[1] };
}

/** @param {string} text such as `group acme/db, rule sql` */
export function parseRuleName(text) {
    const [, list, name, rest] = /^(\w+) ([^\s,]+)(.*)$/.exec(text) ?? [];
    return { list, name, rest };
}

/**
 * Whether a new rule can allow what this rule drops. Nothing overrides a security group's check for invalid packets.
 * @param {string} text such as `chain acme/edge, rule 2: drop`
 */
export function isOverridable(text) {
    return /^chain |^group .*: drop, no group lets it (in|out)$/.test(text);
}

/** @param {Change} change */
export function isByNode({ who }) {
    return who.startsWith("node ");
}
