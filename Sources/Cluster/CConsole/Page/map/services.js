// SPDX-License-Identifier: Apache-2.0
// Published ports and VIPs, as rows in the box of their router. Those of containers are in the box of their bridge.
import { h } from "../core/dom.js";
import { address } from "../core/route.js";
import { deviceOf, lastPart, number, withoutTenant } from "../core/words.js";
import { small } from "../parts/basics.js";
import { objectAddress } from "../parts/links.js";
import { publishedAddress } from "../parts/published.js";
import { poolHealth } from "../parts/virtuals.js";
import { MOST_SERVICES } from "./layout.js";

/**
 * @param {Device[]} devices
 * @param {Published[]} published
 * @param {Virtual[]} virtuals also has a row for each published pool
 * @returns {Device[]}
 */
export function withServices(devices, published, virtuals) {
    const services = new Map(devices.map(({ name }) => [name, /** @type {Service[]} */ ([])]));
    const pools = new Map(virtuals.map((virtual) => [`${virtual.router} ${virtual.pool}`, virtual]));
    const listed = new Set();
    for (const row of published) {
        const { owner, address = "hosts", protocol, ports, pool, workload, targets, vip, origin } = row;
        listed.add(vip ?? `${owner} ${address} ${protocol} ${ports}`);
        services.get(deviceOf(owner))?.push({
            ports: `${protocol} ${ports}`,
            at: publishedAddress(row),
            server: pool ?? workload ?? "",
            targets: pool ? undefined : targets,
            pool: pools.get(`${owner} ${pool}`),
            origin,
        });
    }
    for (const pool of virtuals) {
        const { router, address, protocol, ports, vip, origin } = pool;
        if (listed.has(vip ?? `${router} ${address} ${protocol} ${ports}`)) continue;
        if (vip) listed.add(vip);
        services.get(router)?.push({
            ports: `${protocol} ${ports.join(", ")}`,
            at: address,
            server: pool.pool,
            pool,
            origin,
        });
    }
    return devices.map((device) => ({ ...device, services: services.get(device.name) }));
}

/** @param {Service} service */
function row({ ports, at, server, targets, pool, origin }) {
    const target = targets ? `${withoutTenant(server)}:${targets}` : origin ?? `pool ${lastPart(server)}`;
    return h(
        "a.service",
        { href: objectAddress(targets ? "port" : "pool", server), title: `${ports} at ${at} → ${target}` },
        h("span", {}, h("strong", {}, ports), small(at)),
        h("span", {}, small(`→ ${target}`), pool && small(poolHealth(pool))),
    );
}

/** @param {Device} device */
export function serviceRows({ kind, name, services = [] }) {
    const shown = services.length > MOST_SERVICES ? services.slice(0, MOST_SERVICES - 1) : services;
    return [
        shown.map(row),
        shown.length < services.length &&
        h(
            "a.service",
            {
                href: services.some(({ origin }) => origin)
                    ? address("services", { filter: `router=${name}` })
                    : objectAddress(kind, name),
            },
            small(`and ${number(services.length - shown.length)} more`),
        ),
    ];
}
