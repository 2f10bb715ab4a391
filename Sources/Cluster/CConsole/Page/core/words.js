// SPDX-License-Identifier: Apache-2.0
// Numbers, times and names as people read them.

/** @param {number} value */
export function number(value) {
    return value.toLocaleString("en");
}

/**
 * @param {number} count
 * @param {string} noun
 */
export function counted(count, noun) {
    return `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * With an SI prefix, such as `2.1 Mbit/s`.
 * @param {number} value
 * @param {string} unit
 */
export function scaled(value, unit) {
    const power = Math.min(4, Math.max(0, Math.floor(Math.log10(value) / 3)));
    return `${Number((value / 1000 ** power).toPrecision(3))}\u00a0${["", "k", "M", "G", "T"][power]}${unit}`;
}

/**
 * In the browser's time zone, with the date unless it is today.
 * @param {number | string} moment
 */
export function time(moment) {
    const date = new Date(moment);
    const clock = date.toTimeString().slice(0, 8);
    return date.toDateString() === new Date().toDateString() ? clock : `${date.toDateString().slice(4)} ${clock}`;
}

/** @param {string} name */
export function lastPart(name) {
    return name.slice(name.lastIndexOf("/") + 1);
}

/** @param {string} name */
export function tenantOf(name) {
    return name.split("/")[0];
}

/** @param {string} name */
export function withoutTenant(name) {
    return name.slice(name.indexOf("/") + 1);
}

/** @param {string} name of a device or port */
export function deviceOf(name) {
    return name.split("/", 2).join("/");
}

/** @param {string} [origin] such as `pod:default/web` */
export function namespaceOf(origin = "") {
    return /:([^/]+)\//.exec(origin)?.[1] ?? "";
}

/**
 * Quotes a word for a shell.
 * @param {string} word
 */
export function quoted(word) {
    return /^[\w.,/:=-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
