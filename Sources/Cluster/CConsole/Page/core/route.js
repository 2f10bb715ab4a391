// SPDX-License-Identifier: Apache-2.0
// The view and its choices are in the address, so that each can be shared: #/map?kind=port&name=acme/db/sql1

/** @returns {{view: string, query: Partial<Record<string, string>>}} */
export function route() {
    const [, view, query] = /^#\/([a-z]+)\??(.*)$/.exec(location.hash) ?? ["", "overview", ""];
    return { view, query: Object.fromEntries(new URLSearchParams(query)) };
}

/**
 * Leaves out empty values.
 * @param {Query} query
 */
export function queryText(query) {
    const pairs = Object.entries(query).filter(([, value]) => value).map(([name, value]) => [name, String(value)]);
    return pairs.length ? `?${new URLSearchParams(pairs)}`.replaceAll("%2F", "/") : "";
}

/**
 * The address of a view, for the chosen tenant.
 * @param {string} view
 * @param {Query} query
 */
export function address(view, query = {}) {
    return `#/${view}${queryText({ tenant: route().query.tenant, ...query })}`;
}

/**
 * The current address with other choices.
 * @param {Query} changes
 */
export function varied(changes) {
    return address(route().view, { ...route().query, ...changes });
}

/** @param {string} target */
export function go(target) {
    location.hash = target;
}
