// SPDX-License-Identifier: Apache-2.0
// Draws the devices and machines of one tenant.
import { h } from "../core/dom.js";
import { counted, deviceOf, lastPart, number } from "../core/words.js";
import { small, state } from "../parts/basics.js";
import { objectAddress, objectLink } from "../parts/links.js";
import { activityMark } from "./activity.js";
import { crosses } from "./journey.js";
import { layOut, OUTSIDE } from "./layout.js";
import { serviceRows } from "./services.js";
import { wires } from "./wires.js";

/**
 * @typedef {object} Focus
 * @property {string} [kind] of the object that is open
 * @property {string} [name]
 * @property {import("./journey.js").Journey} [journey]
 * @property {Map<string, string>} kinds of all devices on the map
 * @property {import("./activity.js").Activity} activity
 */

/** @param {string[]} addresses */
function briefly(addresses) {
    return addresses.length > 1 ? `${addresses[0]} +${addresses.length - 1}` : addresses[0];
}

/**
 * @param {string} kind
 * @param {string} name
 * @param {(string | false | undefined)[]} details
 * @param {Focus} focus
 * @param {{sign?: string, isStop?: boolean, note?: string}} marks
 */
function tile(kind, name, details, { journey, activity, ...chosen }, { sign, isStop, note }) {
    const text = details.filter(Boolean).join(" · ");
    const isLit = (kind === "port" ? journey?.ports : journey?.devices)?.includes(name);
    const attributes = {
        href: objectAddress(kind, name),
        title: `${kind} ${name}\n${text}`,
        class: [kind, isLit && "lit", isStop && "stop"],
        "aria-current": chosen.kind === kind && chosen.name === name && "true",
    };
    const label = h("strong", {}, sign ? state(sign, lastPart(name)) : lastPart(name));
    const footer = small(h("span", {}, text), !isStop && activityMark(kind, activity.get(name)));
    return h("a.tile", attributes, label, h("em", {}, isStop ? "✕ dropped" : note), footer);
}

/**
 * @param {SearchRow} port
 * @param {Focus} focus
 */
function machine({ name, state, addresses, groups, host }, focus) {
    const marks = { sign: state, isStop: focus.journey?.stop === name, note: state === "up" ? host : state };
    return h(
        "li",
        {},
        tile("port", name, [briefly(addresses), groups.length > 0 && `group ${groups.join(", ")}`], focus, marks),
    );
}

/**
 * Many machines are one tile. The one that is chosen or traced stands below it.
 * @param {Device} bridge
 * @param {Focus} focus
 */
function machines({ name, states, machines, groups, ungrouped }, focus) {
    if (machines.length) return machines.map((port) => machine(port, focus));
    if (!states.length) return h("li.none", {}, small("no workloads yet"));
    const [worst] = states;
    const count = states.reduce((sum, one) => sum + one.count, 0);
    const membership = groups.length > 0 &&
        (ungrouped ? ` · ${number(ungrouped)} without a group` : ` · group ${groups.join(", ")}`);
    const crowd = h(
        "a.tile.port.crowd",
        { href: objectAddress("bridge", name) },
        h("strong", {}, state(worst.state, counted(count, "port"))),
        small(
            h("span", {}, `${worst.count === count ? "all" : number(worst.count)} ${worst.state}`, membership),
            activityMark("port", focus.activity.get(name)),
        ),
    );
    const pinned = [...focus.journey?.ports ?? [], focus.kind === "port" ? focus.name : ""].filter((port) =>
        port?.startsWith(`${name}/`)
    ).pop();
    return [h("li", {}, crowd), pinned && machine({ kind: "port", name: pinned, addresses: [], groups: [] }, focus)];
}

/**
 * @param {Device} device
 * @param {Focus} focus
 */
function deviceBox(device, focus) {
    const { kind, name } = device;
    const stop = focus.journey?.stop ?? "";
    const isBridge = kind === "bridge";
    const isAtMachine = isBridge && stop !== name &&
        (device.machines.some((port) => port.name === stop) || device.states.length > 0 && !device.machines.length);
    const addresses = [...device.subnets, ...device.addresses];
    const trouble = !isBridge && device.states.find((one) => ["down", "unknown", "disabled"].includes(one.state));
    const details = trouble
        ? [`${counted(trouble.count, "port")} ${trouble.state}`]
        : [device.hasNAT && "NAT", briefly(addresses)];
    const marks = {
        sign: trouble ? "partly" : undefined,
        isStop: deviceOf(stop) === name && !isAtMachine,
        note: device.isEnabled ? kind : "disabled",
    };
    return [
        tile(kind, name, details, focus, marks),
        serviceRows(device),
        isBridge && h("ul.machines", {}, machines(device, focus)),
    ];
}

/**
 * @param {Device[]} devices
 * @param {number} width of a box
 * @param {import("./layout.js").Memory} memory
 * @param {Focus} focus
 */
export function picture(devices, width, memory, focus) {
    const { boxes, right, height } = layOut(devices, width, memory);
    const { journey } = focus;
    /** @param {string[]} ends */
    function isLit(ends) {
        if (!journey) return ["router", "bridge"].includes(focus.kind ?? "") && ends.includes(focus.name ?? "");
        const exits = ends[0] === OUTSIDE ? devices.find(({ name }) => name === ends[1])?.exits ?? [] : [];
        return crosses(journey, ends) || exits.some((exit) => journey.ports.includes(`${ends[1]}/${exit}`));
    }
    const all = wires(boxes, width);
    const lit = all.filter(({ ends }) => isLit(ends));
    /** @param {string} name */
    function beyond(name) {
        const isReached = journey && lit.some(({ ends }) => ends[0] === name);
        const isStop = isReached && journey.stop === name;
        return h(
            "div.beyond",
            { class: [isReached && "lit", isStop && "stop"], title: name },
            objectLink(focus.kinds.get(name) ?? "", name),
            isStop && " ✕ dropped",
        );
    }
    const lines = [
        h("path", { d: all.map(({ path }) => path).join("") }),
        h("path.lit", { d: lit.map(({ path }) => path).join("") }),
    ];
    return h(
        "div.picture",
        { style: `width: ${right}px; height: ${height}px` },
        h("svg", { "aria-hidden": "true" }, lines),
        boxes.map(({ name, device, x, y }) =>
            h(
                "div.box",
                { style: `left: ${x}px; top: ${y}px; width: ${width}px` },
                device ? deviceBox(device, focus) : beyond(name),
            )
        ),
    );
}
