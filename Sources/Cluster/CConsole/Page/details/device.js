// SPDX-License-Identifier: Apache-2.0
// The ports of a bridge, and the routes and addresses of a router.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { lastPart, number } from "../core/words.js";
import { editNetworkButton, publishedButtons } from "../forms/change.js";
import { command, facts, hint, loaded, section, small, state, table } from "../parts/basics.js";
import { afterTyping, field } from "../parts/controls.js";
import { objectLink } from "../parts/links.js";
import { publishedPorts } from "../parts/published.js";
import { virtuals } from "../parts/virtuals.js";

const MOST_ROWS = 100;
let filter = { device: "", text: "" };
const oninput = afterTyping((text) => filter.text = text);

/** @param {SearchRow} port */
function portRow(port) {
    return [
        [
            objectLink("port", port.name, port.origin ?? lastPart(port.name)),
            port.groups.length > 0 && small(`group ${port.groups.join(", ")}`),
        ],
        port.addresses.join(", "),
        [state(port.state ?? "unknown"), small(port.host)],
    ];
}

/** @param {string} device */
function ports(device) {
    if (filter.device !== device) filter = { device, text: "" };
    return [
        field("Find a port", { type: "search", value: filter.text, placeholder: "name, address or MAC", oninput }),
        loaded(live("search", { device, text: filter.text.trim(), limit: MOST_ROWS }, 3), ({ items, count }) => [
            table(["Port", "Address", "State"], items.map(portRow), "No ports."),
            count > items.length && hint(`and ${number(count - items.length)} more`),
        ]),
    ];
}

/** @param {Stored} bridge */
export function bridgeSummary(bridge) {
    const { name, subnets, mtu, enabled, description, workloads = [] } = bridge;
    const declared = workloads.map((one) => [one.name, one.security?.join(", "), one.address?.join(", ")]);
    return [
        facts({
            Description: description,
            State: !enabled && state("disabled"),
            Subnets: subnets?.join(", "),
            MTU: mtu,
        }),
        h("div.buttons", {}, editNetworkButton(bridge)),
        publishedPorts(name),
        ports(name),
        declared.length > 0 &&
        section("Declared workloads", table(["Name", "Groups", "Address"], declared.slice(0, MOST_ROWS))),
        command("get", "ports", "--device", name),
    ];
}

/** @param {Table<RouteRow>} routes */
function routeTable({ items, count }) {
    const rows = items.slice(0, MOST_ROWS).map((
        { to, from, via, port, origin },
    ) => [[to, from && small(`from ${from}`)], via.join(", ") || port, origin]);
    return [
        table(["To", "Via", "Origin"], rows, "No routes."),
        count > rows.length && hint(`and ${number(count - rows.length)} more`),
    ];
}

/** @param {Stored} router */
export function routerSummary(router) {
    const { name, floating } = router;
    const pools = live("vips", { device: name }, 3).value;
    return [
        loaded(live("routes", { device: name }, 5), routeTable),
        command("get", "routes", name),
        publishedPorts(name, (published) => publishedButtons(router, published)),
        pools && pools.count > 0 && section("VIPs", virtuals(pools)),
        floating &&
        section(
            "Floating IPs",
            table(["Address", "Workload"], floating.map(({ address, target }) => [address, target])),
        ),
        section("Ports", ports(name)),
    ];
}
