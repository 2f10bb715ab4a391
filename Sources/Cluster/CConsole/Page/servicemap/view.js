// SPDX-License-Identifier: Apache-2.0
// Who talked to whom in the last five minutes, by security group or Kubernetes workload.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { address, go, route, varied } from "../core/route.js";
import { chosenTenant } from "../core/session.js";
import { counted, number, time } from "../core/words.js";
import { allowObserved } from "../forms/allow.js";
import { suggestButton } from "../forms/suggest.js";
import { command, hint, loaded, section, silence, small, state, table } from "../parts/basics.js";
import { field, form } from "../parts/controls.js";
import { objectLink, ruleLink } from "../parts/links.js";
import { policiesOf, probeOf } from "../parts/probe.js";
import { busiest, caption, edgesOf, parts, rowOf, servicesOf } from "./graph.js";
import { HEADER, layOut, ROW, WIDTH } from "./layout.js";

/** @typedef {import("./graph.js").Edge} Edge */

const MAX_NODES = 24;
const MAX_ROWS = 50;

/**
 * @param {import("./layout.js").Place} place
 * @param {Edge[]} edges
 * @param {Map<string, string[]>} services
 */
function node({ role, x, y }, edges, services) {
    const chosen = route().query;
    const [title, kind] = caption(role);
    const rows = services.get(role)?.map((row) => {
        const own = edges.filter((edge) => edge.to === role && rowOf(edge, services) === row);
        const dropped = own.filter((edge) => edge.isDropped).reduce((sum, edge) => sum + edge.sample.amount.packets, 0);
        const isInternal = own.every((edge) => edge.from === role);
        return h(
            "a.row",
            {
                href: varied({ node: role, port: row }),
                style: `height: ${ROW}px`,
                "aria-current": chosen.node === role && chosen.port === row && "true",
            },
            h("code", {}, row),
            dropped > 0 ? state("dropped", `${number(dropped)} dropped`) : isInternal && small("internal"),
        );
    });
    return h(
        "div.node",
        { key: role, class: chosen.node === role && "chosen", style: `left: ${x}px; top: ${y}px; width: ${WIDTH}px` },
        h(
            "a.head",
            { href: varied({ node: role, port: "" }), title, style: `height: ${HEADER - 1}px` },
            h("strong", {}, title),
            small(kind),
        ),
        rows,
    );
}

/**
 * @param {Edge[]} edges
 * @param {Map<string, string[]>} services
 */
function picture(edges, services) {
    const { nodes, wires, width, height } = layOut(edges, services);
    // Drops are drawn last, so that no other wire hides them.
    const paths = new Map(
        wires.sort((a, b) => Number(a.edge.isDropped) - Number(b.edge.isDropped)).map(({ edge, path }) => [
            path + edge.isDropped,
            h("path", { d: path, class: edge.isDropped && "dropped" }),
        ]),
    );
    return h(
        "div.graph",
        { tabindex: 0, role: "group", "aria-label": "Service map" },
        h(
            "div",
            { style: `width: ${width}px; height: ${height}px` },
            h("svg", { width, height, "aria-hidden": "true" }, [...paths.values()]),
            nodes.map((place) => node(place, edges, services)),
        ),
    );
}

/** @param {Edge} edge */
function edgeRow({ from, to, service, sample: { what, last, amount } }) {
    const probe = probeOf(what);
    const trace = probe && h("a", { href: address("map", probe) }, what.verdict === "dropped" ? "Why?" : "Trace");
    return [
        [caption(from)[0], small(what.fromOrigin ?? what.from ?? what.source)],
        [caption(to)[0], small(what.vipOrigin ?? what.destination)],
        service,
        [number(amount.packets), small(`until ${time(last)}`)],
        [
            h("div.verdict", {}, state(what.verdict), trace, allowObserved(what)),
            small(policiesOf(what) ?? (what.rule ? ruleLink(what.rule) : what.reason)),
        ],
    ];
}

/**
 * The heading and the actions for the chosen node.
 * @param {string} role
 * @param {Edge[]} edges
 */
function choice(role, edges) {
    const { kind, name } = parts(role);
    const group = kind === "group" && name.split("+")[0];
    // Workloads without a group have nothing in common, so each gets its own suggestion.
    const ports = edges.flatMap((
        { from, to, sample: { what } },
    ) => [from === role && what.from, to === role && what.to]);
    const workloads = group ? [`group:${group}`] : [...new Set(ports.flatMap((port) => port || []))].slice(0, 4);
    return h(
        "div.buttons",
        {},
        (group || kind === "bridge") && suggestButton(workloads),
        group && objectLink("security-group", group, "Show its rules"),
        h("a.button", { href: varied({ node: "", port: "" }) }, "Show all"),
    );
}

/** @param {Answers["observe"]} answer */
function content({ items, leftOut, silent }) {
    const { node: role, port } = route().query;
    const all = edgesOf(items);
    const related = role ? all.filter(({ from, to }) => from === role || to === role) : all;
    const drawn = busiest(related, MAX_NODES);
    const services = servicesOf(drawn);
    const hidden = servicesOf(related).size - services.size;
    const listed = port
        ? related.filter((edge) => edge.to === role && rowOf(edge, services) === port)
        : [...related].sort((a, b) => Number(b.isDropped) - Number(a.isDropped));
    const title = role ? [caption(role)[0], port].filter(Boolean).join(", ") : "Connections";
    return [
        silence(silent),
        drawn.length > 0 && picture(drawn, services),
        hidden > 0 &&
        hint(`${counted(hidden, "quieter node")} not drawn. Filter, or click a node to see all its peers.`),
        leftOut > 0 && hint(`High traffic: ${counted(leftOut, "packet")} counted but not listed.`),
        section(
            title,
            role && choice(role, related),
            table(
                ["From", "To", "Service", "Packets", "Verdict"],
                listed.slice(0, MAX_ROWS).map(edgeRow),
                "No new connections in the last five minutes.",
            ),
            listed.length > MAX_ROWS && hint(`and ${number(listed.length - MAX_ROWS)} more`),
        ),
    ];
}

export function serviceMap() {
    const { filter } = route().query;
    const tenant = chosenTenant();
    return h(
        "section",
        {},
        form(
            (values) => go(varied({ ...values, node: "", port: "" })),
            field("Filter", { name: "filter", value: filter, placeholder: "name, namespace:shop, address or port" }),
            h("button", {}, "Show"),
        ),
        loaded(live("observe", { tenant, filter, view: "map" }, 5), content),
        command("observe", filter?.split(" "), tenant && ["--tenant", tenant]),
    );
}
