// SPDX-License-Identifier: Apache-2.0
// Turns observations into the nodes and edges of the service map. Pure.

/**
 * @typedef {object} Edge
 * @property {string} from a role, such as `group:shop/web`
 * @property {string} to
 * @property {string} service such as `tcp 80`
 * @property {boolean} isDropped
 * @property {Sighting} sample
 */

/** The outside is drawn twice: as a client on the left, and as a server on the right. */
export const CLIENTS = "clients:";
/** Stands for the services of a node that has too many, as after a port scan. */
export const OTHER_PORTS = "other ports";
const MAX_SERVICES = 6;

/** @type {Record<string, (name: string) => [title: string, kind: string]>} */
const CAPTIONS = {
    group: (name) => [name.split("/")[1].replaceAll("+", " + "), `group in ${name.split("/")[0]}`],
    bridge: (name) => [name.split("/")[1], `no group, in ${name.split("/")[0]}`],
    workload: (name) => [name.split("/")[1], `namespace ${name.split("/")[0]}`],
    clients: () => ["Outside", "clients"],
    outside: () => ["Outside", "servers"],
    domain: (name) => [name, "DNS name"],
    hosts: () => ["Hosts", "attachments"],
    blocked: () => ["Blocked", "at the sender"],
};

/** @param {string} role */
export function parts(role) {
    const colon = role.indexOf(":");
    return { kind: role.slice(0, colon), name: role.slice(colon + 1) };
}

/** @param {string} role */
export function caption(role) {
    const { kind, name } = parts(role);
    return CAPTIONS[kind]?.(name) ?? [name, kind];
}

/**
 * @param {Sighting[]} items
 * @returns {Edge[]} those with the most packets first
 */
export function edgesOf(items) {
    const all = items.map((sample) => {
        const { fromRole = "outside:", toRole = "outside:", protocol = "", port, verdict, isSummary } = sample.what;
        return {
            from: fromRole === "outside:" ? CLIENTS : fromRole,
            to: toRole,
            service: isSummary ? OTHER_PORTS : [protocol, port].filter(Boolean).join(" "),
            isDropped: verdict === "dropped",
            sample,
        };
    }).sort((a, b) => b.sample.amount.packets - a.sample.amount.packets);
    // Only a flow's first packet is listed with its port. The others say nothing new.
    const pair = (/** @type {Edge} */ edge) => `${edge.from} ${edge.to} ${edge.isDropped}`;
    const hasPort = (/** @type {Edge} */ edge) => edge.service.includes(" ") || edge.service.startsWith("icmp");
    const detailed = new Set(all.filter(hasPort).map(pair));
    return all.filter((edge) => hasPort(edge) || !detailed.has(pair(edge)));
}

/**
 * The edges among at most `limit` nodes. Drops come first, and then the busiest edges.
 * @param {Edge[]} edges
 * @param {number} limit
 */
export function busiest(edges, limit) {
    /** @type {Set<string>} */
    const roles = new Set();
    for (const { from, to } of [...edges.filter((edge) => edge.isDropped).slice(0, limit / 4), ...edges]) {
        const added = [from, to].filter((role) => !roles.has(role));
        if (roles.size + added.length <= limit) added.forEach((role) => roles.add(role));
    }
    return edges.filter(({ from, to }) => roles.has(from) && roles.has(to));
}

/**
 * The rows of each node: the services that it was asked for. Allowed ones get a row before dropped ones do.
 * @param {Edge[]} edges
 */
export function servicesOf(edges) {
    /** @type {Map<string, string[]>} */
    const rows = new Map(edges.flatMap(({ from, to }) => [[from, []], [to, []]]));
    for (const { to, service } of [...edges].sort((a, b) => Number(a.isDropped) - Number(b.isDropped))) {
        const own = rows.get(to) ?? [];
        const row = own.includes(service) || own.length < MAX_SERVICES ? service : OTHER_PORTS;
        if (!own.includes(row)) own.push(row);
    }
    for (const own of rows.values()) {
        own.sort((a, b) =>
            Number(a === OTHER_PORTS) - Number(b === OTHER_PORTS) || a.localeCompare(b, "en", { numeric: true })
        );
    }
    return rows;
}

/**
 * @param {Edge} edge
 * @param {Map<string, string[]>} services
 */
export function rowOf({ to, service }, services) {
    return services.get(to)?.includes(service) ? service : OTHER_PORTS;
}
