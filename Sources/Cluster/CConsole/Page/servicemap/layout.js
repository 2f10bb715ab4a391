// SPDX-License-Identifier: Apache-2.0
// Places clients to the left of their servers. A wire that passes a column gets a gap in it, so none crosses a node. Pure.
import { rowOf } from "./graph.js";

/** @typedef {import("./graph.js").Edge} Edge */
/** @typedef {{role: string, isGap: boolean, column: number, x: number, y: number, height: number}} Place */

export const WIDTH = 184;
export const HEADER = 52;
export const ROW = 26;
const COLUMN_GAP = 84;
const NODE_GAP = 18;
const WIRE_GAP = 10;

/**
 * The column of each node. An edge that would close a cycle doesn't count, and neither does a drop between placed nodes.
 * @param {string[]} roles
 * @param {Edge[]} edges
 */
function columnsOf(roles, edges) {
    /** @type {Map<string, Set<string>>} */
    const clients = new Map(roles.map((role) => [role, new Set()]));
    /** @type {(role: string, seen?: Set<string>) => Set<string>} */
    const ancestors = (role, seen = new Set()) => {
        if (seen.has(role)) return seen;
        seen.add(role);
        for (const client of clients.get(role) ?? []) ancestors(client, seen);
        return seen;
    };
    for (const { from, to } of [...edges].sort((a, b) => Number(a.isDropped) - Number(b.isDropped))) {
        if (!ancestors(from).has(to)) clients.get(to)?.add(from);
    }
    /** @type {Map<string, number>} */
    const columns = new Map();
    /** @type {(role: string) => number} */
    const column = (role) => {
        if (!columns.has(role)) columns.set(role, Math.max(-1, ...[...clients.get(role) ?? []].map(column)) + 1);
        return columns.get(role) ?? 0;
    };
    roles.forEach(column);
    return columns;
}

/**
 * Stacks each column, with every place near the places that lead to it.
 * @param {Place[]} places
 * @param {Place[][]} routes from left to right
 */
function stack(places, routes) {
    for (let column = 0; places.some((place) => place.column === column); column++) {
        const wanted = places.filter((place) => place.column === column).map((place) => {
            const earlier = routes.flatMap((route) => route[route.indexOf(place) - 1] ?? []);
            const middles = earlier.map((other) => other.y + (other.isGap ? 0 : HEADER / 2));
            const middle = middles.reduce((sum, y) => sum + y, 0) / Math.max(1, middles.length);
            return { place, y: middle - (place.isGap ? 0 : HEADER / 2) };
        }).sort((a, b) => a.y - b.y || a.place.role.localeCompare(b.place.role));
        let bottom = 0;
        for (const { place, y } of wanted) {
            place.y = Math.round(Math.max(bottom, y));
            bottom = place.y + place.height + (place.isGap ? WIRE_GAP : NODE_GAP);
        }
    }
}

/** @param {number[][]} points the ends of horizontal runs, from left to right */
function curve([start, ...points]) {
    let [x, y] = start;
    return `M${x} ${y}` + points.map(([nextX, nextY]) => {
        const middle = (x + nextX) / 2;
        const segment = `C${middle} ${y} ${middle} ${nextY} ${nextX} ${nextY}`;
        [x, y] = [nextX, nextY];
        return segment;
    }).join("");
}

/**
 * @param {Edge[]} edges
 * @param {Map<string, string[]>} services
 */
export function layOut(edges, services) {
    const roles = [...services.keys()].sort();
    // Busy edges would otherwise rearrange the map whenever their counts change.
    const between = edges.filter(({ from, to }) => from !== to).sort((a, b) =>
        a.from.localeCompare(b.from) || a.to.localeCompare(b.to)
    );
    const columns = columnsOf(roles, between);
    /** @type {Map<string, Place>} */
    const places = new Map();
    /** @type {(role: string, column: number) => Place} */
    const placeOf = (role, column) => {
        const isGap = column !== columns.get(role);
        const height = isGap ? 0 : HEADER + ROW * (services.get(role)?.length ?? 0);
        const place = places.get(`${role} ${column}`) ??
            { role, isGap, column, height, x: column * (WIDTH + COLUMN_GAP), y: 0 };
        places.set(`${role} ${column}`, place);
        return place;
    };
    const nodes = roles.map((role) => placeOf(role, columns.get(role) ?? 0));
    const routes = between.map(({ from, to }) => {
        const [start, end] = [from, to].map((role) => columns.get(role) ?? 0);
        const [first, last] = [Math.min(start, end), Math.max(start, end)];
        return Array.from(
            { length: last - first + 1 },
            (_, step) => placeOf(first + step === end ? to : from, first + step),
        );
    });
    stack([...places.values()], routes);
    const wires = between.map((edge, index) => {
        const row = rowOf(edge, services);
        const points = routes[index].flatMap((place, step, route) => {
            if (place.isGap) return [[place.x, place.y], [place.x + WIDTH, place.y]];
            const offset = place.role === edge.to
                ? HEADER + ROW * ((services.get(edge.to)?.indexOf(row) ?? 0) + 0.5)
                : HEADER / 2;
            return [[place.x + (step < route.length - 1 ? WIDTH : 0), place.y + offset]];
        });
        return { edge, row, path: curve(points) };
    });
    return {
        nodes,
        wires,
        width: Math.max(0, ...nodes.map(({ x }) => x + WIDTH)),
        height: Math.max(0, ...[...places.values()].map(({ y, height }) => y + height + 2)),
    };
}
