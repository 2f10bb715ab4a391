// SPDX-License-Identifier: Apache-2.0
// Differences between texts by lines, and the merge of two edits. Pure.

/**
 * `lines` replace the old lines from `start` up to `end`.
 * @typedef {{start: number, end: number, lines: string[]}} Hunk
 */

/** Beyond so many added and removed lines, all is one hunk. */
const MOST_EDITS = 1000;
export const MARKERS = ["<<<<<<< yours", "=======", ">>>>>>> theirs"];

/** @typedef {{x: number, y: number, isRemoval: boolean, earlier?: Edit}} Edit */

/**
 * @param {Edit | undefined} last
 * @param {string[]} after
 */
function hunksOf(last, after) {
    /** @type {Hunk[]} */
    const hunks = [];
    for (let edit = last; edit; edit = edit.earlier) {
        const end = edit.isRemoval ? edit.x + 1 : edit.x;
        if (hunks[0]?.start !== end) hunks.unshift({ start: end, end, lines: [] });
        hunks[0].start = edit.x;
        if (!edit.isRemoval) hunks[0].lines.unshift(after[edit.y]);
    }
    return hunks;
}

/**
 * The shortest edit script (Myers, 1986).
 * @param {string[]} before
 * @param {string[]} after
 * @returns {Hunk[]}
 */
export function differences(before, after) {
    /**
     * The furthest point on each diagonal, after the same number of edits.
     * @type {{x: number, y: number, edit?: Edit}[]}
     */
    let front = [{ x: 0, y: 0 }];
    while (front.length <= MOST_EDITS) {
        for (const point of front) {
            while (point.x < before.length && before[point.x] === after[point.y]) {
                point.x += 1;
                point.y += 1;
            }
            if (point.x === before.length && point.y === after.length) return hunksOf(point.edit, after);
        }
        front = Array.from({ length: front.length + 1 }, (_, place) => {
            const isRemoval = place === front.length || (place > 0 && front[place - 1].x >= front[place].x);
            const { x, y, edit } = front[isRemoval ? place - 1 : place];
            return { x: isRemoval ? x + 1 : x, y: isRemoval ? y : y + 1, edit: { x, y, isRemoval, earlier: edit } };
        });
    }
    return [{ start: 0, end: before.length, lines: after }];
}

/**
 * @param {string[]} base
 * @param {{start: number, end: number}} range
 * @param {Hunk[]} hunks within the range
 */
function edited(base, { start, end }, hunks) {
    const lines = hunks.flatMap((hunk, place) =>
        base.slice(hunks[place - 1]?.end ?? start, hunk.start).concat(hunk.lines)
    );
    return lines.concat(base.slice(hunks.at(-1)?.end ?? start, end));
}

/**
 * Where both have changed the same lines, the result has both versions between markers.
 * @param {string[]} base
 * @param {string[]} yours
 * @param {string[]} theirs
 */
export function merge(base, yours, theirs) {
    const hunks = [yours, theirs].flatMap((lines, side) => differences(base, lines).map((hunk) => ({ ...hunk, side })));
    /** @type {{start: number, end: number, sides: Hunk[][]}[]} */
    const regions = [];
    for (const hunk of hunks.sort((a, b) => a.start - b.start)) {
        // Hunks that only touch count as well: in YAML, a line's meaning depends on those above it.
        if (hunk.start > (regions.at(-1)?.end ?? -1)) {
            regions.push({ start: hunk.start, end: hunk.end, sides: [[], []] });
        }
        const region = regions[regions.length - 1];
        region.end = Math.max(region.end, hunk.end);
        region.sides[hunk.side].push(hunk);
    }
    const merged = regions.map((region) => {
        const [one, other] = region.sides.filter((side) => side.length).map((side) => edited(base, region, side));
        const isSame = !other || JSON.stringify(one) === JSON.stringify(other);
        return { ...region, lines: isSame ? one : [MARKERS[0], ...one, MARKERS[1], ...other, MARKERS[2]] };
    });
    return edited(base, { start: 0, end: base.length }, merged);
}
