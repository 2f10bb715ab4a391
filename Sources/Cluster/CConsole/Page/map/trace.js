// SPDX-License-Identifier: Apache-2.0
// Asks for the two ends of a packet, and tells its way.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { parseRuleName } from "../core/released.js";
import { address, go, route, varied } from "../core/route.js";
import { mayWrite } from "../core/session.js";
import { deviceOf, tenantOf } from "../core/words.js";
import { allowTraced } from "../forms/allow.js";
import { callout, command, hint, loaded, small } from "../parts/basics.js";
import { field, form } from "../parts/controls.js";
import { objectLink, ruleLink } from "../parts/links.js";
import { portField } from "../parts/ports.js";
import { liveTrace, packetText, SERVICE } from "../parts/probe.js";
import { journeyOf } from "./journey.js";

export function currentTrace() {
    const { from, to } = route().query;
    return from && to ? liveTrace(route().query) : undefined;
}

/**
 * @param {import("./journey.js").Journey} journey
 * @param {string} port
 */
function portLink({ steps, origins }, port) {
    return objectLink("port", port, origins[steps.findIndex(([, name]) => name === port)] || port);
}

/** @param {import("./journey.js").Journey} journey */
function decisions({ summary }) {
    return summary.map(([topic, text]) => h("p", {}, topic === "service" ? text : `${topic} ${text}`));
}

/** @param {import("./journey.js").Journey} journey */
function arrival(journey) {
    const { ports, steps, origins, summary } = journey;
    const { from = "", to = "" } = route().query;
    const last = ports.at(-1) ?? "";
    const translations = summary.length
        ? decisions(journey)
        : steps.filter(([stage]) => stage === "nat").map(([, , text]) => h("p", {}, text));
    if (last.endsWith("%outside")) return callout("good", h("strong", {}, "Leaves through host egress"), translations);
    const leaves = steps.some(([stage, name]) => stage === "router" && name === deviceOf(last));
    const status = live("port-status", { port: last }, 3).value;
    const isAddress = /^[\d.]+$|:/.test(to);
    const isIndirect = origins.some(Boolean) || steps.some(([stage]) => stage === "vip");
    const doubts = [
        !isAddress && !isIndirect && !`/${last}`.endsWith(`/${to}`) &&
        `That isn't ${to}: for ${from}, its address leads elsewhere.`,
        status && status.state !== "up" && `But that port may not work: ${status.problem ?? status.state}.`,
    ].filter(Boolean);
    return callout(
        doubts.length ? "warn" : "good",
        h("strong", {}, leaves ? "Leaves through " : "Arrives at ", portLink(journey, last)),
        doubts.map((doubt) => h("p", {}, doubt)),
        translations,
        steps[0][0] !== "host" && small(
            "This traces the first packet of a new connection under the current rules. The sender's ",
            h("a", { href: varied({ kind: "port", name: ports[0], tab: "Reach" }) }, "Reach tab"),
            " also checks the reply.",
        ),
    );
}

/** @param {import("../core/released.js").Verdict} verdict */
function plainly({ kind, detail, cause }) {
    if (kind === "flooded") return "The bridge doesn't know that address and floods the packet to all its ports";
    if (kind === "awaiting-neighbor") return `The router forwards the packet if ${detail} replies to ARP or NDP`;
    return cause === "no-receiver" ? "no workload on the bridge has that address" : detail;
}

/** @param {import("./journey.js").Journey} journey */
function outcome(journey) {
    const { verdict, stop, rule } = journey;
    if (verdict.kind === "forwarded") return arrival(journey);
    if (verdict.kind === "answered") return callout("good", h("strong", {}, "Selvage itself replies to the packet"));
    if (!stop) return callout("warn", h("strong", {}, plainly(verdict)));
    const holder = rule && parseRuleName(rule).name;
    const isGenerated = holder && journey.steps.some(([, name], place) => name === holder && journey.origins[place]);
    return callout(
        "bad",
        h("strong", {}, "Dropped at ", portLink(journey, stop)),
        decisions(journey),
        isGenerated ? small(ruleLink(rule)) : h("p", {}, rule ? ruleLink(rule) : plainly(verdict)),
        holder && !isGenerated && mayWrite() &&
            h(
                "div.buttons",
                {},
                allowTraced(journey, route().query),
                h("a", { href: address("edit", { tenant: tenantOf(holder) }) }, "Edit the rules"),
            ),
    );
}

/** @param {Trace} trace */
function story(trace) {
    const journey = journeyOf(trace);
    const steps = journey.steps.map(([stage, object, text], place) =>
        h("li", {}, `${stage} ${journey.origins[place] || object}`, small(text))
    );
    return [
        outcome(journey),
        h("details", {}, h("summary", {}, `All ${steps.length} steps`), h("ol.steps", {}, steps)),
        command("trace", route().query.from, packetText(route().query)),
    ];
}

export function tracePanel() {
    const { from, to, service, source } = route().query;
    const reading = currentTrace();
    return [
        h("h2.title", {}, "Does a packet get through?"),
        form(
            (values) => go(address("map", values)),
            portField("From", { name: "from", value: from, placeholder: "port, or outside" }),
            portField("To", { name: "to", value: to, placeholder: "port, host or address" }),
            field("Service", {
                name: "service",
                value: service,
                placeholder: "ping, tcp 80, udp 53",
                pattern: SERVICE,
                title: "ping, or tcp or udp and a port",
            }),
            field("Source address", { name: "source", value: source, placeholder: "optional" }),
            h(
                "div.buttons",
                {},
                h("button.primary", {}, "Trace"),
                (from || to) && h("a.button", { href: address("map") }, "Clear"),
            ),
        ),
        h(
            "div",
            { role: "status" },
            reading
                ? loaded(reading, story)
                : hint("The map highlights the path. No packet is sent. Click an object on the map for details."),
        ),
    ];
}
