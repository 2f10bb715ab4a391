// SPDX-License-Identifier: Apache-2.0
// The published ports of a router, or of the containers on a bridge.
import { live } from "../core/live.js";
import { lastPart, number, withoutTenant } from "../core/words.js";
import { hint, section, table } from "./basics.js";
import { objectLink } from "./links.js";

const MOST_ROWS = 256;

/** @param {Published} published */
export function publishedAddress({ address, hosts }) {
    return address ?? (hosts.join(", ") || "all hosts");
}

/**
 * @param {Published} published
 * @param {import("../core/dom.js").Content} buttons
 */
function row(published, buttons) {
    const { protocol, ports, pool, workload = "", targets, origin } = published;
    const server = pool
        ? objectLink("pool", pool, origin ?? `pool ${lastPart(pool)}`)
        : objectLink("port", workload, `${withoutTenant(workload)}:${targets}`);
    return [`${protocol} ${ports}`, publishedAddress(published), [server, buttons]];
}

/**
 * @param {string} device
 * @param {(published: Published) => import("../core/dom.js").Content} [buttons]
 */
export function publishedPorts(device, buttons) {
    const { items, count } = live("published", { device }).value ?? { items: [], count: 0 };
    return count > 0 && section(
        "Published ports",
        table(["Port", "Published on", "Target"], items.slice(0, MOST_ROWS).map((one) => row(one, buttons?.(one)))),
        count > MOST_ROWS && hint(`and ${number(count - MOST_ROWS)} more`),
    );
}
