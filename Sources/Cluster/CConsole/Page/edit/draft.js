// SPDX-License-Identifier: Apache-2.0
// A manifest that is being edited, with its plan.
import { Failure, request } from "../core/api.js";
import { redraw } from "../core/redraw.js";
import { session } from "../core/session.js";
import { MARKERS, merge } from "./merge.js";

/**
 * The node refuses a manifest whose `base` is out of date.
 * @typedef {{text: string, base: string}} Export
 */

const PAUSE_MILLISECONDS = 400;
const ABSENT = { text: "", base: "new" };

export class Draft {
    text = "";
    /**
     * The export that the text began as.
     * @type {Export | undefined}
     */
    original;
    /**
     * Set if somebody else has changed the tenant since.
     * @type {Export | undefined}
     */
    theirs;
    /**
     * For the current text.
     * @type {import("../core/live.js").Reading<Plan>}
     */
    plan = {};
    /** @type {{revision?: number, text?: string}} */
    #checked = {};
    isApplying = false;
    #isBusy = false;
    #pause = 0;

    /** @param {string} [tenant] none for a new one */
    constructor(tenant) {
        this.tenant = tenant;
        if (!tenant) this.original = ABSENT;
    }

    get isChanged() {
        return this.text !== (this.original?.text ?? "");
    }

    /** @param {string} text */
    edit(text) {
        this.text = text;
        this.plan = {};
        this.#checked.text = undefined;
        this.#rest(PAUSE_MILLISECONDS);
    }

    discard() {
        this.#rebase((this.theirs ?? this.original)?.text ?? "");
    }

    mergeTheirs() {
        const [base, yours, theirs] = [this.original, this, this.theirs].map((version) =>
            version?.text.split("\n") ?? []
        );
        this.#rebase(merge(base, yours, theirs).join("\n"));
    }

    /**
     * @param {Query} query
     * @returns {Promise<Plan>}
     */
    async send(query) {
        const options = { body: this.text, headers: { "Content-Type": "application/yaml" } };
        return (await request("POST", "apply", { base: this.original?.base, ...query }, options)).json();
    }

    /** Brings the export and the plan up to date, with one request at a time. Call it whenever the draft is shown. */
    async follow() {
        const revision = session.current?.revision;
        const isOld = this.#checked.revision !== revision;
        if (
            this.#isBusy || this.isApplying || this.#pause || session.lostAt ||
            (!isOld && this.#checked.text === this.text)
        ) return;
        this.#isBusy = true;
        this.#checked = { revision, text: this.text };
        try {
            if (isOld && this.tenant) await this.#export();
            this.#take({ value: this.isChanged && !this.theirs ? await this.#try() : undefined });
        } catch (error) {
            const failure = Failure.of(error);
            this.#take({ failure });
            if ((failure.status ?? 500) >= 500) {
                this.#checked = {};
                this.#rest(5 * PAUSE_MILLISECONDS);
            }
        }
        this.#isBusy = false;
        redraw();
    }

    /** @param {Draft["plan"]} plan is dropped if the text has changed meanwhile */
    #take(plan) {
        if (this.#checked.text === this.text) this.plan = plan;
    }

    #try() {
        const line = this.text.split("\n").findIndex((text) => MARKERS.includes(text)) + 1;
        if (!line) return this.send({ dryRun: true });
        const problem = {
            object: `manifest:${line}:1`,
            reason: "your edit conflicts with another change to these lines",
            remedy: "keep the lines you want, and delete the three conflict markers",
        };
        throw new Failure({ status: 422, detail: problem.reason, problems: [problem] });
    }

    /** @returns {Promise<Export>} */
    async #latest() {
        try {
            const answer = await request("GET", "export", { tenant: this.tenant, stale: !session.current?.hasLeader });
            return { text: answer.text(), base: answer.headers.get("Selvage-Base") ?? "" };
        } catch (error) {
            const wasDeleted = this.original && Failure.of(error).status === 404;
            if (wasDeleted) return ABSENT;
            throw error;
        }
    }

    async #export() {
        const latest = await this.#latest();
        if (!this.isChanged) {
            this.original = latest;
            this.text = latest.text;
        }
        this.theirs = latest.base === this.original?.base ? undefined : latest;
    }

    /** @param {string} text */
    #rebase(text) {
        this.edit(text);
        this.original = this.theirs ?? this.original;
        this.theirs = undefined;
    }

    /** @param {number} milliseconds */
    #rest(milliseconds) {
        clearTimeout(this.#pause);
        this.#pause = setTimeout(() => {
            this.#pause = 0;
            redraw();
        }, milliseconds);
        redraw();
    }
}
