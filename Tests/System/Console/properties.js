// SPDX-License-Identifier: Apache-2.0
// Searches for inputs that break the rules of the page's pure modules. It runs in the browser.
import { highlight } from "./console/edit/highlight.js";
import { differences, MARKERS, merge } from "./console/edit/merge.js";
import { heightOf, layOut, newMemory } from "./console/map/layout.js";
import { wires } from "./console/map/wires.js";

const WIDTH = 170;

/** A merge has each side's new lines, and without markers none that a side has removed. */
function merging(below, must) {
    const noise = () => Array.from({ length: below(12) }, () => `${below(3)}`);
    const [one, other] = [noise(), noise()];
    must(
        `${merge(one, one, other)}` === `${other}` && `${merge(one, other, other)}` === `${other}`,
        "one edit is kept whole",
    );
    const base = Array.from({ length: below(20) }, (_, line) => `line ${line}`);
    const sides = ["a", "b"].map((side) =>
        base.flatMap((line) => [[], [side + line], [line, side + line]][below(20)] ?? [line])
    );
    const merged = merge(base, ...sides);
    const kept = sides.flat().filter((line) => !base.includes(line) || sides.every((side) => side.includes(line)));
    must(kept.every((line) => merged.includes(line)), "no line is lost");
    must(merged.includes(MARKERS[0]) || merged.length === new Set(kept).size, "no line comes back");
    must(
        differences(base, sides[0]).every(({ lines }) => lines.every((line) => line.startsWith("a"))),
        "differences are minimal",
    );
}

function highlighting(below, must) {
    const pieces = [..."\"'#:-{}[],/ \n\t<&é😀", "port", "true", "10.0.0.1", ": "];
    const text = Array.from({ length: below(40) }, () => pieces[below(pieces.length)]).join("");
    must(highlight(text).map((part) => part.children ?? part).join("") === text, "colors leave the text as it is");
}

function crosses(path, box) {
    let [x, y] = path.match(/[\d.]+/g).map(Number);
    return [...path.matchAll(/([HV])([\d.]+)/g)].some(([, axis, value]) => {
        const [fromX, fromY] = [x, y];
        if (axis === "H") x = Number(value);
        else y = Number(value);
        return Math.max(x, fromX) > box.x && Math.min(x, fromX) < box.x + WIDTH && Math.max(y, fromY) > box.y &&
            Math.min(y, fromY) < box.y + heightOf(box.device);
    });
}

/** Nothing overlaps, and boxes stay when others come and go. */
function drawing(below, must) {
    const device = (name, kind) => ({
        name: `t/${name}`,
        kind,
        links: [],
        exits: below(5) ? [] : ["up"],
        machines: Array(below(7)),
        services: Array(below(7)),
    });
    const devices = Array.from({ length: 2 + below(25) }, (_, name) => device(name, below(3) ? "bridge" : "router"));
    for (const one of devices) {
        const other = devices[below(devices.length)];
        one.links.push(other.name);
        other.links.push(one.name);
    }
    const memory = newMemory(1 + below(6));
    const { boxes, right } = layOut(devices, WIDTH, memory);
    must(boxes.every(({ x }) => x + WIDTH < right), "each box is within its tenant");
    must(new Set(boxes.map(({ x, y }) => `${x} ${y}`)).size === boxes.length, "each box has its own place");
    must(wires(boxes, WIDTH).every(({ path }) => boxes.every((box) => !crosses(path, box))), "no wire crosses a box");
    const [gone] = devices.splice(below(devices.length), 1);
    for (const one of devices) one.links = one.links.filter((name) => name !== gone.name);
    const later =
        layOut([{ ...device("new", "bridge"), exits: [], machines: [], services: [] }, ...devices], WIDTH, memory)
            .boxes;
    must(
        later.every((box) => boxes.every((old) => old.name !== box.name || (old.x === box.x && old.y === box.y))),
        "nothing moves",
    );
}

export function search(seed) {
    let state = seed;
    function below(bound) {
        state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
        return Math.floor(state / 2 ** 32 * bound);
    }
    function must(holds, rule) {
        if (!holds) throw new Error(`SELVAGE_SEED=${seed} breaks the rule: ${rule}`);
    }
    for (let round = 0; round < 500; round++) {
        merging(below, must);
        highlighting(below, must);
        drawing(below, must);
    }
}
