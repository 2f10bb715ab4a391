// SPDX-License-Identifier: Apache-2.0
// Routes the links between boxes through the gaps of the grid, so that none crosses a box. Pure.
import { GAP, GUTTER, heightOf, neighbors } from "./layout.js";

/** @typedef {import("./layout.js").Box} Box */

/** The wires of one box share a lane. These are the lanes' distances from the middle of a gap. */
const LANES = [0, -1, 1, -2, 2];

/**
 * An SVG path from a box to the top of a later one.
 * @param {Box} from
 * @param {Box} to
 * @param {number} width
 * @param {number} lane
 * @param {number} shift of the arrival from the middle
 */
function path(from, to, width, lane, shift) {
    const middle = width / 2;
    const arrival = `V${to.y - GAP / 2 + 7 * lane}H${to.x + middle + shift}V${to.y}`;
    const gutter = `H${from.x - GUTTER / 2 + 3 * lane}`;
    if (from.row === to.row) return `M${from.x + width * 0.8} ${from.y}${arrival}`;
    // Machines hang below a bridge, so its wires leave at the side.
    if (from.device?.kind === "bridge") return `M${from.x} ${from.y + GUTTER}${gutter}${arrival}`;
    const bottom = from.y + from.height;
    const detour = to.row > from.row + 1 ? `V${bottom + GAP / 2 + 7 * lane}${gutter}` : "";
    return `M${from.x + middle} ${from.y + heightOf(from.device)}${detour}${arrival}`;
}

/**
 * @param {Box[]} boxes in reading order
 * @param {number} width
 */
export function wires(boxes, width) {
    const places = new Map(boxes.map((box, place) => [box.name, place]));
    const links = boxes.flatMap((to, place) => {
        const others = (to.device ? neighbors(to.device) : []).flatMap((name) => places.get(name) ?? []);
        const earlier = others.filter((other) => other < place).map((other) => boxes[other]).sort((a, b) => a.x - b.x);
        // Wires arrive side by side, in the order of their sources. One from above stays straight.
        const straight = Math.max(0, earlier.findIndex((from) => from.x === to.x));
        const step = Math.min(GUTTER, width / 3 / earlier.length);
        return earlier.map((from, rank) => ({ from, to, shift: (rank - straight) * step }));
    });
    const sources = [...new Set(links.map(({ from }) => from))];
    return links.map(({ from, to, shift }) => ({
        ends: [from.name, to.name],
        path: path(from, to, width, LANES[sources.indexOf(from) % LANES.length], shift),
    }));
}
