// SPDX-License-Identifier: Apache-2.0
// The map, beside the trace or the chosen object.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { route } from "../core/route.js";
import { chosenTenant, mayWrite } from "../core/session.js";
import { number, tenantOf } from "../core/words.js";
import { details } from "../details/panel.js";
import { networkButton } from "../forms/network.js";
import { publishButton } from "../forms/publish.js";
import { ruleButton } from "../forms/rule.js";
import { callout, command, loaded } from "../parts/basics.js";
import { hasDetails } from "../parts/links.js";
import { welcome } from "../views/welcome.js";
import { liveActivity } from "./activity.js";
import { journeyOf } from "./journey.js";
import { grid, GUTTER, newMemory } from "./layout.js";
import { picture } from "./picture.js";
import { withServices } from "./services.js";
import { currentTrace, tracePanel } from "./trace.js";

/** Pixels; map.css has the same. */
const PANEL_WIDTH = 420;
const narrow = matchMedia("(max-width: 860px)");

/** @type {Map<string, import("./layout.js").Memory>} */
let memories = new Map();
let revealed = "";

/**
 * Once for each choice, brings it into view, and the keyboard to its panel.
 * @param {import("./picture.js").Focus} focus
 */
function reveal({ kind, name, journey }) {
    const choice = [kind, name, journey?.ports[0], journey?.stop].join("");
    if (choice === revealed) return;
    revealed = choice;
    queueMicrotask(() => {
        const panel = document.querySelector("aside");
        const tile = [".tile[aria-current]", ".picture .stop", ".tile.lit"].map((mark) => document.querySelector(mark))
            .find(Boolean);
        if (name) panel?.focus({ preventScroll: true });
        if (!narrow.matches) tile?.scrollIntoView({ block: "nearest" });
    });
}

/** @param {Answers["map"]} answer */
function tenants({ devices, count }) {
    const { kind, name } = route().query;
    // The welcome page has no panel, which a security group needs even without networks.
    if (!count && !name) return welcome();
    const trace = currentTrace()?.value;
    const focus = {
        kind,
        name,
        journey: trace && journeyOf(trace),
        activity: liveActivity(),
        kinds: new Map(devices.map((device) => [device.name, device.kind])),
    };
    // The document's own width would change with its scroll bar.
    const { columns, width } = grid(innerWidth - 2 * GUTTER - (narrow.matches ? 0 : PANEL_WIDTH));
    memories = new Map([...new Set(devices.map((device) => tenantOf(device.name)))].map((tenant) => {
        const known = memories.get(tenant);
        return [tenant, known?.columns === columns ? known : newMemory(columns)];
    }));
    reveal(focus);
    return [
        mayWrite() && h("div.toolbar", {}, networkButton(), ruleButton(), publishButton()),
        count > devices.length &&
        callout("warn", `${number(count - devices.length)} more devices aren't drawn. Choose a tenant, or search.`),
        h(
            "div.tenants",
            {},
            [...memories].map(([tenant, memory]) => {
                const own = devices.filter((device) => tenantOf(device.name) === tenant);
                return h("section.tenant", {}, h("h2", {}, tenant), picture(own, width, memory, focus));
            }),
        ),
        command("topology"),
    ];
}

function canvas() {
    const query = { tenant: chosenTenant() };
    const [published, virtuals] = [live("published", query), live("vips", query, 3)];
    return loaded(
        live("map", query, 3),
        ({ devices, count }) =>
            tenants({
                devices: withServices(devices, published.value?.items ?? [], virtuals.value?.items ?? []),
                count,
            }),
    );
}

export function map() {
    const { kind = "", name = "" } = route().query;
    return [
        h(
            "aside.stack",
            { key: kind + name, tabindex: -1 },
            hasDetails(kind, name) ? details(kind, name) : tracePanel(),
        ),
        h("div.canvas", {}, canvas()),
    ];
}
