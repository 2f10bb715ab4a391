// SPDX-License-Identifier: Apache-2.0
// Requests to the node's API.
import { currentKey } from "./key.js";
import { queryText } from "./route.js";

/** A request that failed, with its problem details (RFC 9457). */
export class Failure extends Error {
    /** @param {{status?: number, type?: string, detail: string, problems?: Problem[]}} report */
    constructor(report) {
        super(report.detail);
        this.status = report.status;
        this.type = report.type?.split(":").pop() ?? "no-node";
        this.problems = report.problems ?? [];
    }

    /** @param {unknown} error */
    static of(error) {
        return error instanceof Failure ? error : new Failure({ detail: "The node is not responding." });
    }
}

/**
 * @param {string} method
 * @param {string} path below /v1
 * @param {Query} query
 * @param {{body?: string, headers?: Record<string, string>, seconds?: number}} options
 */
export async function request(method, path, query = {}, { body, headers, seconds = 60 } = {}) {
    const timeout = new AbortController();
    const timer = setTimeout(() => timeout.abort(), seconds * 1000);
    try {
        const response = await fetch(`/v1/${path}${queryText(query)}`, {
            method,
            body,
            headers: { ...headers, Authorization: `Bearer ${currentKey()}` },
            signal: timeout.signal,
        });
        const content = await response.arrayBuffer();
        const text = () => new TextDecoder().decode(content);
        if (!response.ok) throw new Failure(JSON.parse(text()));
        return { headers: response.headers, content, text, json: () => JSON.parse(text()) };
    } finally {
        clearTimeout(timer);
    }
}

/**
 * @param {string} path
 * @param {object} body
 * @param {Query} query
 */
export function postJSON(path, body, query = {}) {
    return request("POST", path, query, {
        body: JSON.stringify(body),
        headers: { "Content-Type": "application/json" },
    });
}

/**
 * Changes fields of an object, unless it was changed since it was read.
 * @param {Collection | "hosts"} collection
 * @param {Stored} object
 * @param {Partial<Stored>} fields
 */
export function change(collection, object, fields) {
    const headers = { "If-Match": String(object.revision), "Content-Type": "application/merge-patch+json" };
    return request("PATCH", `${collection}/${object.name}`, {}, { body: JSON.stringify(fields), headers });
}
