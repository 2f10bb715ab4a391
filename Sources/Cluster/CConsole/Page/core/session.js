// SPDX-License-Identifier: Apache-2.0
// Follows the caller's rights and the node's revision. It polls, since a browser has only six connections to a node
// for all its tabs, and streams would use them up.
import { Failure, request } from "./api.js";
import { currentKey, keepKey } from "./key.js";
import { redraw } from "./redraw.js";
import { route } from "./route.js";

const PAUSE_MILLISECONDS = 300;

/**
 * `lostAt` is set while the node doesn't answer. `refusal` is the reason why the last key doesn't count.
 * @type {{current?: Session, lostAt?: number, refusal?: string}}
 */
export const session = {};

export function mayWrite() {
    return session.current?.role !== "viewer";
}

export function isOperator() {
    return session.current?.role === "operator";
}

/** The tenant that the key is limited to. */
export function ownTenant() {
    return session.current?.role.split("tenant:")[1];
}

/** The tenant that the page shows; none for all. */
export function chosenTenant() {
    return ownTenant() ?? route().query.tenant;
}

let checks = 0;

export async function checkSession() {
    const check = ++checks;
    const answer = await request("GET", "session", {}, { seconds: 4 }).then(({ json }) => json()).catch(Failure.of);
    // A later check may have another key.
    if (check !== checks) return;
    const before = JSON.stringify(session);
    if (!(answer instanceof Failure)) {
        session.current = answer;
        session.lostAt = undefined;
    } else if (answer.status === 401) {
        keepKey("");
        session.current = undefined;
        session.lostAt = undefined;
        session.refusal = answer.message;
        redraw();
    } else {
        session.lostAt ??= Date.now();
    }
    if (JSON.stringify(session) !== before) redraw();
}

export async function followSession() {
    if (currentKey() && !document.hidden) await checkSession();
    setTimeout(followSession, session.lostAt ? 1000 : PAUSE_MILLISECONDS);
}
