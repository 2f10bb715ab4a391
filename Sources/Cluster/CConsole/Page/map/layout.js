// SPDX-License-Identifier: Apache-2.0
// Places the devices of one tenant on a grid in three layers: what is beyond the tenant, routers, bridges. Pure.

/** @typedef {{name: string, device?: Device, row: number, x: number, y: number, height: number}} Box */
/**
 * A box keeps its slot and a row its height while others come and go.
 * @typedef {{columns: number, slots: Map<string, number>[], heights: number[][]}} Memory
 */

/** Pixels; map.css has the same heights. */
export const GUTTER = 20;
export const GAP = 44;
const HEIGHTS = { beyond: 32, device: 56, machine: 44, service: 40 };
const WIDTHS = { least: 150, usual: 210 };
/** Rows for published ports and VIPs in one box. */
export const MOST_SERVICES = 4;
/** The name of the box for all that isn't the cluster. Those of devices have a slash. */
export const OUTSIDE = "outside";

/** @param {number} pixels */
export function grid(pixels) {
    const fewest = pixels >= 2 * (WIDTHS.least + GUTTER) ? 2 : 1;
    const columns = Math.max(fewest, Math.floor(pixels / (WIDTHS.usual + GUTTER)));
    return { columns, width: Math.min(WIDTHS.usual, Math.floor(pixels / columns) - GUTTER) };
}

/**
 * @param {number} columns
 * @returns {Memory}
 */
export function newMemory(columns) {
    return { columns, slots: [new Map(), new Map(), new Map()], heights: [[], [], []] };
}

/** @param {Device} device */
export function neighbors(device) {
    return device.exits.length ? [OUTSIDE, ...device.links] : device.links;
}

/**
 * Gives each new name the first free slot from the one that it prefers.
 * @param {Map<string, number>} slots
 * @param {string[]} names
 * @param {number} columns
 * @param {(name: string) => number} preferred
 */
function seat(slots, names, columns, preferred) {
    const present = new Set(names);
    for (const name of slots.keys()) {
        if (!present.has(name)) slots.delete(name);
    }
    const taken = new Set(slots.values());
    const size = Math.ceil(names.length / columns) * columns;
    for (const name of names.filter((name) => !slots.has(name))) {
        let slot = preferred(name);
        while (taken.has(slot)) slot = (slot + 1) % size;
        slots.set(name, slot);
        taken.add(slot);
    }
}

/**
 * @param {Device[]} devices
 * @param {Memory} memory
 */
function seatAll(devices, { columns, slots: [beyondSlots, routerSlots, bridgeSlots] }) {
    const routers = devices.filter((device) => device.kind === "router");
    const bridges = new Set(devices.filter((device) => device.kind === "bridge").map((device) => device.name));
    /**
     * The middle column of the linked devices that have a slot.
     * @param {string} name
     */
    function middle(name) {
        const near = devices.filter((device) => neighbors(device).includes(name))
            .flatMap((device) => bridgeSlots.get(device.name) ?? routerSlots.get(device.name) ?? [])
            .map((slot) => slot % columns).sort((a, b) => a - b);
        return near[(near.length - 1) >> 1] ?? 0;
    }
    // The bridges of a router stand together.
    const byRouter = routers.flatMap((router) => [...bridges].filter((name) => router.links.includes(name)));
    seat(bridgeSlots, [...new Set([...byRouter, ...bridges])], columns, () => 0);
    seat(routerSlots, routers.map((router) => router.name), columns, middle);
    const beyond = devices.flatMap(neighbors).filter((name) => !bridges.has(name) && !routerSlots.has(name));
    seat(beyondSlots, [...new Set(beyond)], columns, middle);
}

/** @param {Device} [device] */
export function heightOf(device) {
    if (!device) return HEIGHTS.beyond;
    const head = HEIGHTS.device + HEIGHTS.service * Math.min(MOST_SERVICES, device.services?.length ?? 0);
    // Two lines at least: many machines are one, with the chosen one below.
    return head + (device.kind === "router" ? 0 : HEIGHTS.machine * Math.max(2, device.machines.length));
}

/**
 * @param {Device[]} devices
 * @param {number} width of a box
 * @param {Memory} memory is updated
 */
export function layOut(devices, width, memory) {
    seatAll(devices, memory);
    const byName = new Map(devices.map((device) => [device.name, device]));
    /** @type {Box[]} */
    const boxes = [];
    let y = GAP;
    let row = 0;
    memory.slots.forEach((slots, layer) => {
        const heights = memory.heights[layer];
        const seated = [...slots].sort((a, b) => a[1] - b[1]).map(([name, slot]) => ({
            name,
            device: byName.get(name),
            line: Math.floor(slot / memory.columns),
            x: GUTTER + slot % memory.columns * (width + GUTTER),
        }));
        for (const { line, device } of seated) heights[line] = Math.max(heights[line] ?? 0, heightOf(device));
        heights.forEach((height, line) => {
            boxes.push(...seated.filter((box) => box.line === line).map((box) => ({ ...box, row, y, height })));
            y += height + GAP;
            row += 1;
        });
    });
    return { boxes, right: Math.max(...boxes.map(({ x }) => x)) + width + GUTTER, height: y - GAP / 2 };
}
