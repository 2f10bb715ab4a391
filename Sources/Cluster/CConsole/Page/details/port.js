// SPDX-License-Identifier: Apache-2.0
// The state, counts and connections of a port.
import { change } from "../core/api.js";
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { varied } from "../core/route.js";
import { deviceOf, number, scaled, tenantOf } from "../core/words.js";
import { groupsButton } from "../forms/change.js";
import { suggestButton } from "../forms/suggest.js";
import { callout, command, commas, facts, loaded, section, silence, small, state, table } from "../parts/basics.js";
import { captureButton } from "../parts/capture.js";
import { action } from "../parts/controls.js";
import { objectLink, ruleLink } from "../parts/links.js";
import { groupsOf, isWorkload } from "./rules.js";

/** @type {Partial<Record<string, string>>} */
const MEANINGS = { unbound: "unbound: no workload is connected", disabled: "disabled: all its packets are dropped" };

/** @param {Stored} port */
function buttons(port) {
    async function toggle() {
        await change("ports", port, { enabled: !port.enabled });
        return `${port.name} is ${port.enabled ? "disabled" : "enabled"}.`;
    }
    const closed = { kind: "", name: "", tab: "" };
    return h(
        "div.buttons",
        {},
        port.host && h("a.button", { href: varied({ ...closed, from: port.name, source: "" }) }, "Trace from"),
        h("a.button", { href: varied({ ...closed, to: port.name }) }, "Trace to"),
        captureButton(() => port.name),
        isWorkload(port) && !port.origin && [groupsButton(port), port.host && suggestButton([port.name])],
        !port.origin && action(port.enabled ? "Disable" : "Enable", toggle),
    );
}

/** @param {PortStatus["counts"][0]} count */
function countRow({ direction, reason, rule, amount }) {
    const fate = reason
        ? [
            state("dropped", `dropped ${direction === "sent" ? "outbound" : "inbound"}`),
            small(rule ? ruleLink(rule) : reason),
        ]
        : direction;
    return [fate, number(amount.packets), scaled(amount.bytes, "B")];
}

/** @param {Stored} port */
export function portSummary(port) {
    const reading = live("port-status", { port: port.name }, 2);
    const status = reading.value;
    const groups = groupsOf(port)?.map((group) =>
        objectLink("security-group", `${tenantOf(port.name)}/${group}`, group)
    );
    return [
        status?.problem && callout("bad", status.problem),
        facts({
            "State": status ? state(status.state, MEANINGS[status.state]) : "…",
            "Addresses": port.addresses?.join(", "),
            "Leased": status?.leases.map((lease) => lease.address).join(", "),
            "Names": status?.names.join(", "),
            "MAC": port.mac,
            "Host": port.host && `${port.host}, interface ${port.interface}`,
            "Linked to": port.peer && deviceOf(port.peer),
            "Groups": groups && commas(groups),
            "Owner": port.owner,
            "Labels": Object.entries(port.labels ?? {}).map((pair) => pair.join("=")).join(", "),
        }),
        buttons(port),
        loaded(
            reading,
            (
                { counts, silent },
            ) => [table(["Counters", "Packets", "Bytes"], counts.map(countRow), "No packets yet."), silence(silent)],
        ),
        command("describe", "port", port.name),
    ];
}

/** @param {string} port */
export function portConnections(port) {
    const list = loaded(
        live("port-status", { port }, 2),
        ({ connections }) =>
            table(
                ["Connection", "State"],
                connections.map((one) => [one.connection, one.state]),
                "No connections are tracked by a security group, rule or NAT.",
            ),
    );
    return section("Connections", list);
}
