// SPDX-License-Identifier: Apache-2.0
// All about one object, in tabs.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { address, route, varied } from "../core/route.js";
import { deleteObjectButton } from "../forms/change.js";
import { command, hint, loaded, section, small } from "../parts/basics.js";
import { changeList } from "../parts/changes.js";
import { tabs } from "../parts/controls.js";
import { incomplete, openings } from "../parts/openings.js";
import { plots } from "../parts/plots.js";
import { bridgeSummary, routerSummary } from "./device.js";
import { poolSummary } from "./pool.js";
import { portConnections, portSummary } from "./port.js";
import { rulesOf } from "./rules.js";

/** @typedef {(object: Stored, kind: string) => import("../core/dom.js").Content} Tab */

/** @type {Tab} */
function reach({ name }, kind) {
    const party = kind === "security-group" ? `group ${name}` : name;
    return [["to", "Who can reach it"], ["from", "What it can reach"]].map(([side, title]) => {
        const answer = loaded(
            live("reach", { [side]: party, stale: true }),
            ({ items, gaps }) => [openings(items), incomplete(gaps)],
        );
        return section(title, answer, command("reach", `--${side}`, party));
    });
}

/** @type {Tab} */
function traffic({ name }, kind) {
    return [
        plots(name),
        h("a", { href: address("traffic", { filter: name }) }, "See its new connections and drops"),
        kind === "port" && portConnections(name),
    ];
}

/** @type {Tab} */
function history({ name }, kind) {
    return [loaded(live("history", { kind, name, stale: true }), changeList), command("history", kind, name)];
}

/** @type {Tab} */
function settings(object, kind) {
    return [h("pre", {}, JSON.stringify(object, undefined, 2)), command("describe", kind, object.name)];
}

/** The kinds that the forms create. */
const DELETABLE = ["bridge", "router", "security-group"];

/** @type {Record<string, Record<string, Tab>>} */
const TABS = {
    "port": { Status: portSummary, Rules: rulesOf, Reach: reach, Traffic: traffic },
    "bridge": { Ports: bridgeSummary, Rules: rulesOf, Reach: reach, Traffic: traffic },
    "router": { Routes: routerSummary, Rules: rulesOf, Traffic: traffic },
    "security-group": { Rules: rulesOf, Reach: reach },
    "chain": { Rules: rulesOf },
    "pool": { Members: poolSummary },
};

/**
 * @param {string} kind
 * @param {string} name
 */
export function details(kind, name) {
    const all = Object.entries({ ...TABS[kind], History: history, JSON: settings });
    const [current, show] = all.find(([title]) => title === route().query.tab) ?? all[0];
    const close = h("a.button", { href: varied({ kind: "", name: "", tab: "" }) }, "Close");
    return [
        h("div.spread", {}, h("h2.title", {}, small(kind.replace("-", " ")), name), close),
        tabs(all.map(([tab]) => [tab, varied({ tab }), tab === current])),
        loaded(
            live(`${kind}s/${name}`, { stale: true }),
            (
                object,
            ) => [
                object.origin && hint(`Created for ${object.origin}`),
                show(object, kind),
                current === all[0][0] && DELETABLE.includes(kind) &&
                h("div.buttons", {}, deleteObjectButton(object, kind)),
            ],
        ),
    ];
}
