// SPDX-License-Identifier: Apache-2.0
// Keeps the key while a tab of the console is open. There is no cookie, so the requests of other sites have no rights.

const tabs = new BroadcastChannel("selvage-key");

export function currentKey() {
    return sessionStorage.getItem("key") ?? "";
}

/** @param {string} key */
export function keepKey(key) {
    sessionStorage.setItem("key", key);
}

/** Loading the page again forgets all that was read with the key. */
function forget() {
    keepKey("");
    location.reload();
}

export function logOut() {
    tabs.postMessage({ ended: currentKey() });
    forget();
}

/** Takes the secret of `selvage console` out of the address. */
export function takeSecret() {
    const secret = /^#secret=(\w+)$/.exec(location.hash)?.[1];
    if (!secret) return;
    keepKey(secret);
    history.replaceState(null, "", "#/overview");
}

/** A new tab gets the key of an open one. */
export function shareKey() {
    tabs.onmessage = ({ data }) => {
        if (data.wanted && currentKey()) tabs.postMessage({ key: currentKey() });
        if (data.key && !currentKey()) keepKey(data.key);
        if (data.ended === currentKey()) forget();
    };
    if (!currentKey()) tabs.postMessage({ wanted: true });
}
