// SPDX-License-Identifier: Apache-2.0
// Starts the page.
import { draw } from "./core/dom.js";
import { shareKey, takeSecret } from "./core/key.js";
import { dropUnused, refreshAll } from "./core/live.js";
import { onRedraw, redraw } from "./core/redraw.js";
import { route } from "./core/route.js";
import { followSession, session } from "./core/session.js";
import { frame, handleKey } from "./views/frame.js";
import { login } from "./views/login.js";

const root = /** @type {Element} */ (document.getElementById("app"));
let shownView = route().view;

onRedraw(() => {
    const focused = document.activeElement;
    draw(root, session.current ? frame(session.current) : login());
    // Otherwise the keyboard would begin at the top again.
    if (!focused?.isConnected) document.querySelector("main")?.focus({ preventScroll: true });
    dropUnused();
    refreshAll();
});
addEventListener("hashchange", () => {
    takeSecret();
    if (route().view !== shownView) scrollTo(0, 0);
    shownView = route().view;
    redraw();
});
addEventListener("resize", redraw);
addEventListener("keydown", handleKey);
setInterval(refreshAll, 100);
takeSecret();
shareKey();
followSession();
redraw();
