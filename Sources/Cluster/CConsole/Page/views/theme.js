// SPDX-License-Identifier: Apache-2.0
// Light or dark: the system's choice, unless the user made another.
import { h } from "../core/dom.js";

const root = document.documentElement;
root.style.colorScheme = localStorage.getItem("theme") ?? "";

function toggle() {
    const other = matchMedia("(prefers-color-scheme: dark)").matches ? "light" : "dark";
    root.style.colorScheme = root.style.colorScheme === other ? "" : other;
    localStorage.setItem("theme", root.style.colorScheme);
}

export function themeButton() {
    return h("button.theme", {
        type: "button",
        onclick: toggle,
        "aria-label": "Toggle light or dark theme",
        title: "Toggle light or dark theme",
    });
}
