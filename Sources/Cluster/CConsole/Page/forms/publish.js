// SPDX-License-Identifier: Apache-2.0
// The form that publishes a workload or pool on a port of the hosts.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { chosenTenant, isOperator } from "../core/session.js";
import { tenantOf, withoutTenant } from "../core/words.js";
import { command, hint, loaded } from "../parts/basics.js";
import { button } from "../parts/controls.js";
import { openDialog } from "./dialog.js";
import { Inputs, splitList } from "./inputs.js";
import { review } from "./review.js";

/**
 * @param {Inputs} inputs
 * @param {Stored[]} routers
 */
function publishForm(inputs, routers) {
    const gateways = routers.filter((router) => router.outside === "hosts").map((router) => router.name);
    if (!gateways.length) {
        return [
            hint(
                "Only a router with Internet access through the hosts can publish ports. To give a router that access:",
            ),
            command("set", "router", routers[0]?.name ?? "TENANT/NAME", "outside=hosts"),
        ];
    }
    const routerField = inputs.choice("router", "Router", gateways);
    const [name, port, server, target, hosts] = ["router", "port", "server", "target", "hosts"].map((key) =>
        inputs.get(key)
    );
    const tenant = tenantOf(name);
    const pools = live("pools", { tenant, stale: true, limit: 5000 }).value?.items.map((pool) =>
        withoutTenant(pool.name)
    );
    const workloads = live("workloads", { tenant }).value?.items.map(({ port }) => withoutTenant(port)) ?? [];
    const servers = [...pools ?? [], ...workloads];
    const fields = [
        routerField,
        h(
            "div.pair",
            {},
            inputs.choice("protocol", "Protocol", [["tcp", "TCP"], ["udp", "UDP"], ["sctp", "SCTP"]]),
            inputs.text("port", "Host port", { required: true, placeholder: "e.g. 80" }),
        ),
        h(
            "div.pair",
            {},
            inputs.text("server", "Workload or pool", { required: true, placeholder: "e.g. lan/vm" }, servers),
            inputs.text("target", "Target port", { placeholder: "optional" }),
        ),
        inputs.text("hosts", "Hosts", { placeholder: "all" }),
    ];
    const item = {
        protocol: inputs.get("protocol"),
        port,
        [pools?.includes(server) ? "pool" : "to"]: server,
        target: target || undefined,
        hosts: hosts ? splitList(hosts) : undefined,
    };
    return review(inputs, {
        fields,
        edits: pools && port && server ? [{ action: "add", kind: "router", name, list: "publish", items: [item] }] : [],
        ifNothingOpens: "No client can connect yet. Check that the workload's security groups allow the target port.",
    });
}

export function publishButton() {
    return isOperator() && button("Publish port", () => {
        const inputs = new Inputs();
        const query = { tenant: chosenTenant(), stale: true, limit: 5000 };
        openDialog("Publish a port", () => loaded(live("routers", query), ({ items }) => publishForm(inputs, items)));
    });
}
