// SPDX-License-Identifier: Apache-2.0
// Problems first, then what works.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { address } from "../core/route.js";
import { chosenTenant, isOperator, ownTenant, session } from "../core/session.js";
import { counted, number, tenantOf } from "../core/words.js";
import { credentialButtons } from "../forms/credentials.js";
import { drainButton } from "../forms/drain.js";
import { callout, command, hint, loaded, section, small, state, table } from "../parts/basics.js";
import { objectLink } from "../parts/links.js";
import { plots } from "../parts/plots.js";
import { virtuals } from "../parts/virtuals.js";
import { welcome } from "./welcome.js";

/** @param {Trouble} trouble */
function problem({ cause, remedy, hosts, port, isWarning }) {
    const origin = small(
        hosts.length > 0 && `Reported by ${hosts.join(", ")}. `,
        port && objectLink("port", port, "Show the port"),
    );
    return callout(
        isWarning ? "warn" : "bad",
        h("strong", {}, isWarning && "Warning: ", cause),
        remedy && h("p", {}, `To fix it: ${remedy}`),
        origin,
    );
}

/** @param {Overview} answer */
function problems({ problems, count }) {
    const firstWarning = problems.findIndex((one) => one.isWarning);
    const serious = firstWarning < 0 ? count : firstWarning;
    const calm = session.lostAt || !session.current?.hasLeader
        ? state("unknown", "State unknown")
        : state("up", "No problems");
    return [
        h("h2.headline", {}, serious ? state("down", counted(serious, "problem")) : calm),
        problems.map(problem),
        count > problems.length && hint(`and ${count - problems.length} more`),
    ];
}

/** @param {Answers["map"]} answer */
function inventory({ devices, count }) {
    if (!count) return welcome();
    const routers = devices.filter((device) => device.kind === "router").length;
    const states = devices.flatMap((device) => device.states);
    /** @param {string} [name] */
    const total = (name) =>
        states.filter((one) => one.state === (name ?? one.state)).reduce((sum, one) => sum + one.count, 0);
    const idle = ["down", "unknown", "disabled"].filter(total).map((
        name,
    ) => [", ", state(name, `${number(total(name))} ${name}`)]);
    const all = `${counted(routers, "router")}, ${counted(count - routers, "bridge")} and ${counted(total(), "port")}`;
    return hint(
        count > devices.length ? `${number(count)} routers and bridges` : [all, idle],
        ". ",
        h("a", { href: address("map") }, "See the map"),
    );
}

/** @param {HostRow} host */
function tunnels({ tunnels, encryptedTunnels, unreached }) {
    if (unreached.length) return state("down", `no response from ${unreached.join(", ")}`);
    return tunnels ? state("up", `${tunnels} up, ${encryptedTunnels || "not"} encrypted`) : "none";
}

/**
 * @param {Cluster} cluster
 * @param {HostRow[]} answers
 */
function hosts({ nodes, leader, failureTolerance }, answers) {
    const rows = nodes.map((node) => {
        const host = answers.find(({ name }) => name === node.name);
        const details = host ? [tunnels(host), number(host.ports), host.datapath] : ["?", "?", "?"];
        return [
            node.name,
            host ? state(host.isDrained ? "drained" : "up") : state("down", "not responding"),
            node.isLeader ? "leader" : node.role,
            ...details,
            node.version,
            ...isOperator() ? [host && drainButton(node.name, host.isDrained)] : [],
        ];
    });
    const reserve = failureTolerance
        ? `It can lose ${counted(failureTolerance, "voter")}.`
        : "Changes stop if a voter fails.";
    return [
        hint(leader ? `The cluster has a quorum. ${reserve}` : state("down", "No quorum: changes are refused.")),
        table([
            "Host",
            "Node",
            "Role",
            "Tunnels",
            "Ports",
            "Datapath",
            "Version",
            ...isOperator() ? ["Maintenance"] : [],
        ], rows),
    ];
}

/** @param {UplinkRow} uplink */
function uplinkRow(uplink) {
    return [
        objectLink("port", uplink.port),
        uplink.host,
        uplink.peer,
        state(uplink.state),
        `${number(uplink.accepted)} in, ${number(uplink.announced)} out`,
    ];
}

export function overview() {
    const tenant = chosenTenant();
    const summary = live("overview", {}, 2);
    const known = summary.value;
    const pools = live("vips", { tenant }, 3).value;
    const uplinks = known?.uplinks.filter(({ port }) => !tenant || tenantOf(port) === tenant) ?? [];
    const cluster = !ownTenant() && live("cluster", {}, 3);
    return [
        h("section", {}, loaded(summary, problems), loaded(live("map", { tenant }, 3), inventory)),
        section(
            "Traffic",
            plots(tenant),
            h("p", {}, h("a", { href: address("traffic", { show: "dropped" }) }, "See what was dropped, and why")),
        ),
        cluster && known &&
        section("Hosts", loaded(cluster, (answer) => hosts(answer, known.hosts)), credentialButtons()),
        uplinks.length > 0 &&
        section("Uplinks", table(["Port", "Host", "Peer", "Session", "Routes"], uplinks.map(uplinkRow))),
        pools && pools.count > 0 && section("Pools", virtuals(pools)),
        !ownTenant() && command("status"),
    ];
}
