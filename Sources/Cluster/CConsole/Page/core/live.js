// SPDX-License-Identifier: Apache-2.0
// Keeps the answers that the page shows up to date, and forgets all others.
import { Failure, postJSON, request } from "./api.js";
import { redraw } from "./redraw.js";
import { queryText } from "./route.js";
import { session } from "./session.js";

/**
 * @template Value
 * @typedef {{value?: Value, failure?: Failure}} Reading
 */

const RETRY_SECONDS = 3;

class Subscription {
    /** @type {Reading<never>} */
    reading = {};
    isShown = true;
    #text = "";
    #hasFailed = false;
    /** @type {number | undefined} */
    #revision;
    /** It is asked again at `#due`, or after a change, but not before `#rested`. Milliseconds. */
    #due = 0;
    #rested = 0;

    /**
     * @param {() => ReturnType<typeof request>} ask
     * @param {number} seconds
     */
    constructor(ask, seconds) {
        this.ask = ask;
        this.seconds = seconds;
    }

    async refresh() {
        const began = performance.now();
        if (began < this.#rested || (began < this.#due && this.#revision === session.current?.revision)) return;
        this.#revision = session.current?.revision;
        this.#rested = Infinity;
        const seconds = await this.#read();
        const now = performance.now();
        // A busy node gets fewer requests.
        this.#rested = now + Math.min(now - began, RETRY_SECONDS * 1000);
        this.#due = now + seconds * 1000;
    }

    /** Returns the seconds until the next time. */
    async #read() {
        try {
            const text = (await this.ask()).text();
            if (text !== this.#text) this.#show({ value: /** @type {never} */ (JSON.parse(text)) }, text);
            this.#hasFailed = false;
            return this.seconds;
        } catch (error) {
            const failure = Failure.of(error);
            // The last answer outlasts one passing failure. If the node is gone, the banner says so before the next.
            const isPassing = ["no-node", "busy"].includes(failure.type) && this.reading.value && !this.#hasFailed;
            if (!isPassing) this.#show({ failure }, "");
            this.#hasFailed = true;
            return RETRY_SECONDS;
        }
    }

    /**
     * @param {Reading<never>} reading
     * @param {string} text
     */
    #show(reading, text) {
        this.reading = reading;
        this.#text = text;
        redraw();
    }
}

/** @type {Map<string, Subscription>} */
const subscriptions = new Map();

/**
 * The last answer to a request. While the page shows it, it is repeated after each change of the topology.
 * @template {string} Path
 * @param {Path} path
 * @param {Query} query with `dryRun`, the request is a POST
 * @param {number} seconds also repeats it after this time
 * @returns {Reading<Answer<Path>>}
 */
export function live(path, query = {}, seconds = Infinity) {
    const ask = () => request(query.dryRun ? "POST" : "GET", path, query, { seconds: 20 });
    return subscribe(path + queryText(query), ask, seconds);
}

/**
 * The plan of some edits, repeated after each change of the topology.
 * @param {Edit[]} edits
 * @param {object} [connection] one that must pass afterward
 * @returns {Reading<Plan>}
 */
export function livePlan(edits, connection) {
    const body = { edits, connection };
    return subscribe(JSON.stringify(body), () => postJSON("edits", body, { dryRun: true }), Infinity);
}

/**
 * The rules that let a connection pass.
 * @param {object} connection
 * @returns {Reading<AllowProposal>}
 */
export function liveProposal(connection) {
    return subscribe(`allow ${JSON.stringify(connection)}`, () => postJSON("allow", { connection }, {}), Infinity);
}

/**
 * @param {string} name
 * @param {() => ReturnType<typeof request>} ask
 * @param {number} seconds
 */
function subscribe(name, ask, seconds) {
    const subscription = subscriptions.get(name) ?? new Subscription(ask, seconds);
    subscription.isShown = true;
    subscriptions.set(name, subscription);
    return subscription.reading;
}

/** Ends the subscriptions that weren't read since the last call. */
export function dropUnused() {
    for (const [name, subscription] of subscriptions) {
        if (!subscription.isShown) subscriptions.delete(name);
        subscription.isShown = false;
    }
}

export function refreshAll() {
    if (document.hidden || session.lostAt || !session.current) return;
    for (const subscription of subscriptions.values()) subscription.refresh();
}
