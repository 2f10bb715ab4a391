// SPDX-License-Identifier: Apache-2.0
// The packet that a trace simulates.
import { live } from "../core/live.js";
import { tenantOf } from "../core/words.js";

export const SERVICE = String.raw`\s*(?:ping|icmp|(tcp|udp|TCP|UDP)?\s*(\d{1,5})|dns\s+(\S+))\s*`;

/**
 * In the syntax of `selvage trace`.
 * @param {Probe} probe
 */
export function packetText({ to = "", service = "", source }) {
    const [, protocol = "tcp", port, name] = new RegExp(SERVICE).exec(service) ?? [];
    if (name) return `dns ${name} to ${to}${source ? ` from ${source}` : ""}`;
    const target = port ? `${protocol.toLowerCase()} to ${/:.*:/.test(to) ? `[${to}]` : to}:${port}` : `icmp to ${to}`;
    return source ? `${target} from ${source}` : target;
}

/** @param {Probe} probe */
export function liveTrace(probe) {
    return live("node/trace", { port: probe.from, packet: packetText(probe), flow: "false" }, 3);
}

/** @param {string} [port] a router's egress through the hosts is named like a port, but isn't one */
export function isOutside(port) {
    return !port || port.endsWith("/outside");
}

/**
 * The probe for observed packets, if enough of their fields are known.
 * @param {Packets} packets
 * @returns {Probe | undefined}
 */
export function probeOf({ host, from, source, destination, vipOrigin, protocol = "", port, query }) {
    const service = query
        ? `dns ${query}`
        : protocol.startsWith("icmp")
        ? "ping"
        : ["tcp", "udp"].includes(protocol) && port && `${protocol} ${port}`;
    // A connection to a published port is listed without a destination.
    const to = isOutside(from)
        ? !destination && (vipOrigin ? `${tenantOf(from ?? "")}/${vipOrigin}` : host)
        : destination;
    return from && to && service ? { from, to, service, source } : undefined;
}

/**
 * The Kubernetes policies that decided about observed packets, if any did.
 * @param {Packets} packets
 */
export function policiesOf({ policies, policyRules }) {
    return policies?.map((policy) => policyRules?.[policy] ? `${policy} rule ${policyRules[policy]}` : policy).join(
        ", ",
    );
}
