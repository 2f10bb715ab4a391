// SPDX-License-Identifier: Apache-2.0
// Downloads the packets of a port.
import { request } from "../core/api.js";
import { scaled } from "../core/words.js";
import { action } from "./controls.js";

const SECONDS = 5;
const MOST_FRAMES = 10_000;

/** @param {() => string} chosenPort */
export function captureButton(chosenPort) {
    return action(`Capture ${SECONDS} s`, async () => {
        const { content, headers } = await request("GET", "capture", {
            port: chosenPort(),
            seconds: SECONDS,
            count: MOST_FRAMES,
        });
        const link = document.createElement("a");
        link.download = `${headers.get("Selvage-Port")?.replaceAll("/", "-")}.pcapng`;
        link.href = URL.createObjectURL(new Blob([content], { type: "application/x-pcapng" }));
        link.click();
        URL.revokeObjectURL(link.href);
        const silent = headers.get("Selvage-Silent");
        return `Saved ${link.download} for Wireshark, ${scaled(content.byteLength, "B")}${
            silent ? `, without packets from ${silent}` : ""
        }.`;
    });
}
