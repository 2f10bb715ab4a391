// SPDX-License-Identifier: Apache-2.0
// The page is a function of its state. Whoever changes state asks for it to be drawn again.

let painter = () => {};
let isDue = false;

/** @param {() => void} paint */
export function onRedraw(paint) {
    painter = paint;
}

export function redraw() {
    if (isDue) return;
    isDue = true;
    requestAnimationFrame(() => {
        isDue = false;
        painter();
    });
}
