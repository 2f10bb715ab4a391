// SPDX-License-Identifier: Apache-2.0
// The form for a new bridge and its router link.
import { h } from "../core/dom.js";
import { live } from "../core/live.js";
import { chosenTenant, isOperator, mayWrite, ownTenant } from "../core/session.js";
import { lastPart } from "../core/words.js";
import { button } from "../parts/controls.js";
import { openDialog } from "./dialog.js";
import { Inputs, splitList } from "./inputs.js";
import { review } from "./review.js";

/** Not a valid name, so no router has it. */
const NEW_ROUTER = "+";

/**
 * @param {Inputs} inputs
 * @returns {Edit[]}
 */
function edits(inputs) {
    const [tenant, name, subnet, router] = ["tenant", "name", "subnet", "router"].map((key) => inputs.get(key));
    if (!tenant || !name || !subnet) return [];
    const hasServices = inputs.get("services") ? true : undefined;
    const fields = {
        subnet: splitList(subnet),
        dhcp: hasServices,
        ra: subnet.includes(":") ? hasServices : undefined,
        dns: hasServices,
        security: inputs.get("security") || undefined,
        hostBridge: inputs.get("hostBridge") || undefined,
    };
    /** @type {Edit[]} */
    const all = [{ action: "create", kind: "bridge", name: `${tenant}/${name}`, fields }];
    const gateway = { kind: "router", name: `${tenant}/${router === NEW_ROUTER ? `${name}-gw` : router}` };
    if (router === NEW_ROUTER) all.push({ action: "create", ...gateway, fields: { outside: "hosts" } });
    if (router) all.push({ action: "add", ...gateway, list: "links", items: [{ bridge: name }] });
    return all;
}

/** @param {Inputs} inputs */
function networkForm(inputs) {
    const tenant = inputs.get("tenant");
    const tenants = live("tenants", { all: true, stale: true, limit: 5000 }).value?.items.map(({ name }) => name) ?? [];
    /** @param {"routers" | "security-groups"} collection */
    function names(collection) {
        if (!tenants.includes(tenant)) return [];
        const items = live(collection, { tenant, stale: true, limit: 5000 }).value?.items ?? [];
        return items.map(({ name }) => lastPart(name));
    }
    const newRouter = isOperator() ? [[NEW_ROUTER, "A new router with Internet access"]] : [];
    const fields = [
        h(
            "div.pair",
            {},
            !ownTenant() &&
                inputs.text("tenant", "Tenant", { required: true, placeholder: "existing or new" }, tenants),
            inputs.text("name", "Name", { required: true, placeholder: "e.g. lan" }),
        ),
        inputs.text("subnet", "Subnets", { required: true, placeholder: "e.g. 10.0.1.0/24, fd00:1::/64" }),
        inputs.choice("services", "DHCP and DNS", [["on", "On"], ["", "Off"]]),
        inputs.choice("router", "Router", [["", "None: an isolated network"], ...names("routers"), ...newRouter]),
        inputs.choice("security", "Default security group", [["", "None: unfiltered"], ...names("security-groups")]),
        isOperator() &&
        inputs.text("hostBridge", "Linux bridge for Proxmox, Incus or libvirt", {
            placeholder: "optional, e.g. vmbr10",
        }),
    ];
    return review(inputs, { fields, edits: edits(inputs) });
}

export function networkButton() {
    return mayWrite() && button("New network", () => {
        const inputs = new Inputs({ tenant: chosenTenant() });
        openDialog("New network", () => networkForm(inputs));
    });
}
