// SPDX-License-Identifier: Apache-2.0
// New connections, drops and top talkers, as `selvage observe` lists them.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { redraw } from "../core/redraw.js";
import { address, go, route, varied } from "../core/route.js";
import { chosenTenant, mayWrite } from "../core/session.js";
import { counted, number, scaled, time } from "../core/words.js";
import { allowObserved } from "../forms/allow.js";
import { command, hint, loaded, section, silence, small, state, table } from "../parts/basics.js";
import { captureButton } from "../parts/capture.js";
import { button, field, form, tabs } from "../parts/controls.js";
import { objectLink, ruleLink } from "../parts/links.js";
import { portField } from "../parts/ports.js";
import { isOutside, policiesOf, probeOf } from "../parts/probe.js";

const MOST_ROWS = 100;
const NOTHING = "No traffic in the last five minutes. Packets appear here when a workload sends them.";

/**
 * The list that stands still, and the address that it belongs to.
 * @type {{value?: Answers["observe"], hash: string} | undefined}
 */
let paused;

/**
 * @param {string} [port]
 * @param {string} [origin]
 * @param {string} [ip]
 */
function end(port, origin, ip) {
    // Flooded packets, and those of other tenants, have no port.
    if (!port) return ip ?? "others";
    return [isOutside(port) ? port : objectLink("port", port, origin), small(ip)];
}

/** @param {Packets} packets */
function traceLink(packets) {
    const probe = probeOf(packets);
    return probe && h("a", { href: address("map", probe) }, packets.verdict === "dropped" ? "Why?" : "Trace");
}

/** @param {Sighting} sighting */
function row({ what, first, last, amount }) {
    return [
        [time(first), last - first >= 1000 && small(`until ${time(last)}`)],
        end(what.from, what.fromOrigin, what.source),
        [
            end(what.to, what.toOrigin, what.vipOrigin ? `via ${what.vipOrigin}` : what.destination),
            what.domain && small(what.domain),
        ],
        what.isSummary ? "various" : what.query ? `dns ${what.query}` : [what.protocol, what.port].join(" "),
        number(amount.packets),
        [
            h("div.verdict", {}, state(what.verdict), traceLink(what), allowObserved(what)),
            small(policiesOf(what) ?? (what.rule ? ruleLink(what.rule) : what.reason)),
        ],
    ];
}

/** @param {Sighting} sighting */
function talker({ what, amount }) {
    return [
        end(what.from, what.fromOrigin),
        end(what.to, what.toOrigin),
        scaled(amount.bytes, "B"),
        number(amount.packets),
        state(what.verdict),
    ];
}

/** @param {Answers["observe"]} answer */
function list({ items, leftOut, silent }) {
    // By their first packet, so that steady senders don't swap places under the pointer.
    const recent = items.slice(-MOST_ROWS).sort((a, b) => b.first - a.first);
    return [
        silence(silent),
        route().query.show === "top"
            ? table(["From", "To", "Bytes", "Packets", "Verdict"], items.slice(0, MOST_ROWS).map(talker), NOTHING)
            : table(["Seen", "From", "To", "Service", "Packets", "Verdict"], recent.map(row), NOTHING),
        items.length > MOST_ROWS && hint(`${number(items.length - MOST_ROWS)} more rows: narrow the filter.`),
        leftOut > 0 && hint(`High traffic: ${counted(leftOut, "packet")} counted but not listed.`),
    ];
}

function capture() {
    const input = () => /** @type {HTMLInputElement} */ (document.getElementById("capture"));
    const submit = () => input().form?.querySelector("button")?.click();
    return section(
        "Capture",
        form(
            submit,
            portField("Port", { id: "capture", name: "port", placeholder: "workload" }),
            captureButton(() => input().value.trim()),
        ),
    );
}

export function traffic() {
    const { filter, show = "" } = route().query;
    const tenant = chosenTenant();
    if (paused?.hash !== location.hash) paused = undefined;
    const reading = paused ??
        live("observe", { tenant, filter, dropped: show === "dropped", view: show === "top" && show }, 2);
    function togglePause() {
        paused = paused || !reading.value ? undefined : { value: reading.value, hash: location.hash };
        redraw();
    }
    const choices = [["All", ""], ["Dropped", "dropped"], ["Top talkers", "top"]];
    const input = field("Filter", { name: "filter", value: filter, placeholder: "name, address or port" });
    return [
        h(
            "section",
            {},
            form(
                (values) => go(varied(values)),
                input,
                h("button", {}, "Show"),
                button(paused ? "Resume" : "Pause", togglePause),
            ),
            tabs(choices.map(([label, value]) => [label, varied({ show: value }), show === value])),
            loaded(reading, list),
            command(
                "observe",
                filter?.split(" "),
                show === "dropped" && "--dropped",
                show === "top" && "--top",
                tenant && ["--tenant", tenant],
            ),
        ),
        mayWrite() && capture(),
    ];
}
