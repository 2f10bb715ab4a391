// SPDX-License-Identifier: Apache-2.0
// "Allow this": shows the rules that the node proposes for a dropped connection. The user can adjust the first, and the
// node checks the result again.
import { h } from "../core/dom.js";
import { live, liveProposal } from "../core/live.js";
import { isOverridable } from "../core/released.js";
import { address, go, route } from "../core/route.js";
import { mayWrite, ownTenant } from "../core/session.js";
import { lastPart, tenantOf } from "../core/words.js";
import { journeyOf } from "../map/journey.js";
import { callout, facts, hint, loaded } from "../parts/basics.js";
import { button } from "../parts/controls.js";
import { isOutside, liveTrace, probeOf } from "../parts/probe.js";
import { openDialog } from "./dialog.js";
import { Inputs, splitList } from "./inputs.js";
import { review } from "./review.js";
import { domainsWarning, remote } from "./rule.js";

const TITLE = "Allow this traffic";

/**
 * @param {Inputs} inputs
 * @param {Denial} denial
 * @returns {import("./review.js").Proposal}
 */
function groupRule(inputs, { list, objects, protocol, port, icmpType, isQuery }) {
    const [end, label] = list === "in"
        ? ["source", "Source: addresses, networks or a group"]
        : ["destination", "Destination: addresses, networks, DNS names or a group"];
    const groups = live("security-groups", { tenant: tenantOf(objects[0]), stale: true, limit: 5000 }).value?.items;
    const peer = remote(inputs.get(end), groups?.map(({ name }) => lastPart(name)));
    const hasDomains = groups?.some(({ name, out }) =>
        objects.includes(name) && out?.some(({ match }) => match?.domains)
    );
    const fields = [
        inputs.choice("group", `Add an ${list}bound rule to the group`, objects),
        inputs.text(end, label, { placeholder: "anyone" }),
        // A query doesn't say which service the workload wants.
        isQuery && inputs.text("port", "TCP ports", { required: true }),
        "domains" in peer && groups && !hasDomains && domainsWarning(),
    ];
    const service = isQuery
        ? { protocol: "tcp", port: splitList(inputs.get("port")) }
        : { protocol, port, icmp: icmpType };
    const rule = { id: inputs.get("id") || undefined, ...service, ...peer };
    if (isQuery && !inputs.get("port")) return { fields, edits: [] };
    return {
        fields,
        edits: [{ action: "add", kind: "security-group", name: inputs.get("group"), list, items: [rule] }],
    };
}

/**
 * @param {Inputs} inputs
 * @param {Denial} denial
 * @returns {import("./review.js").Proposal}
 */
function chainRule(inputs, { list, objects: [name], rule: before, protocol, port, icmpType }) {
    const chain = live(`chains/${name}`, { stale: true }).value;
    const [source, destination] = [inputs.get("source"), inputs.get("destination")].map((text) =>
        text ? splitList(text) : undefined
    );
    const isNamed = "domains" in remote(inputs.get("destination"));
    const fields = [
        inputs.text("source", "Source: addresses or networks", { placeholder: "anyone" }),
        inputs.text("destination", "Destination: addresses, networks or DNS names", { placeholder: "anyone" }),
    ];
    const rule = {
        id: inputs.get("id") || undefined,
        protocol,
        source,
        [isNamed ? "domains" : "destination"]: destination,
        destinationPort: port,
        icmp: icmpType,
        // A stateful firewall accepts replies only if the request matched a rule with a state.
        state: chain?.rules?.some(({ match }) => match?.state) ? ["new", "established"] : undefined,
        action: "accept",
    };
    return { fields, edits: chain ? [{ action: "add", kind: "chain", name, list, before, items: [rule] }] : [] };
}

/**
 * Warns while the rule has an address that its workload may lose.
 * @param {Inputs} inputs
 * @param {Denial} denial
 */
function addressWarning(inputs, denial) {
    const end = denial.list === "out" ? "destination" : "source";
    const ip = denial[end];
    const query = { text: ip, tenant: tenantOf(denial.objects[0]) };
    const owner = live("search", query).value?.items.find((row) => row.kind === "port" && row.addresses.includes(ip));
    const port = owner && live(`ports/${owner.name}`, { stale: true }).value;
    const isLeased = port && !port.addresses?.some((own) => own.startsWith(`${ip}/`));
    return (isLeased || port?.container) && inputs.get(end) === ip && callout(
        "warn",
        `${ip} is the current address of ${owner?.name}, and can change. Name its security group instead, or fix its address.`,
    );
}

/**
 * Returns the function that draws the form.
 * @param {Denial} denial
 * @param {Probe} probe
 * @param {{edits: Edit[], connection?: object}} further the rules for other filters on the connection's paths
 */
function ruleForm(denial, probe, further) {
    const { list, objects, rule, protocol, source, destination, port, domain, isQuery } = denial;
    const inputs = new Inputs({ source, destination: domain ?? destination, port: "443" });
    const groups = `the ${list === "in" ? "receiver" : "sender"}'s security groups`;
    const packet = facts({
        "Dropped by": list === "rules" ? `chain ${objects[0]}, rule ${rule}` : groups,
        "Seen as": h(
            "div",
            {},
            h("strong", {}, isQuery ? `DNS query for ${domain}` : `${protocol} ${port ?? "echo request"}`),
            h("p", {}, `${source} → ${destination}${domain && !isQuery ? ` (${domain})` : ""}`),
        ),
    });
    const others = [...new Set(further.edits.map(({ name }) => name))];
    return () => {
        const { fields, edits } = (list === "rules" ? chainRule : groupRule)(inputs, denial);
        return review(inputs, {
            fields: [
                packet,
                fields,
                addressWarning(inputs, denial),
                inputs.text("id", "Rule name", { placeholder: "optional" }),
                further.edits.length > 0 &&
                hint(`Other filters drop it too, so rules are also added to ${others.join(", ")}.`),
            ],
            edits: edits.length ? [...edits, ...further.edits] : [],
            connection: further.connection,
            onApplied: () => route().view !== "map" && go(address("map", probe)),
        });
    };
}

/**
 * Asks the node for all rules that the connection needs, and then returns their form.
 * @param {Denial} traced
 * @param {Probe} probe
 */
function allowForm(traced, probe) {
    const { connection } = traced;
    // A blocked DNS query names no connection that could be checked.
    if (!connection) return ruleForm(traced, probe, { edits: [] });
    /** @type {(() => import("../core/dom.js").Content) | undefined} */
    let form;
    return () =>
        form ? form() : loaded(liveProposal(connection), ({ denials, edits }) => {
            if (!denials.length) return callout("warn", "No rule drops a new connection like this one now.");
            form = ruleForm(denials[0], probe, { edits: edits.slice(1), connection });
            return form();
        });
}

/**
 * @param {import("../map/journey.js").Journey} journey
 * @param {Probe} probe
 */
export function allowTraced({ denial }, probe) {
    return denial && mayWrite() && button("Allow this", () => openDialog(TITLE, allowForm(denial, probe)));
}

/**
 * Traces an observed drop again, and then returns its form.
 * @param {Packets} packets
 * @param {Probe} observed
 */
function retrace(packets, observed) {
    // The log has only the name of the host that a client connected to. Tenants can't resolve it, and it means IPv4.
    const isPublished = isOutside(packets.from);
    const needsAddress = isPublished && (ownTenant() || packets.source?.includes(":"));
    const inputs = new Inputs({ to: needsAddress ? "" : observed.to });
    /** @type {(() => import("../core/dom.js").Content) | undefined} */
    let form;
    return () => {
        if (form) return form();
        const probe = { ...observed, to: inputs.get("to") };
        const reading = probe.to && !inputs.isTyping ? liveTrace(probe) : {};
        const journey = reading.value && journeyOf(reading.value);
        if (journey?.denial && journey.rule === packets.rule) {
            form = allowForm(journey.denial, probe);
            return form();
        }
        const difference = [
            callout("warn", "That rule doesn't drop a new connection like this one now."),
            hint("The rules may have changed, a pool may pick another member, or no workload has the address."),
            h("a", { href: address("map", probe) }, "Show the trace"),
        ];
        return [
            isPublished &&
            inputs.text("to", `Address of ${packets.host} that the client connected to`, { required: true }),
            probe.to && loaded(reading, () => difference),
        ];
    };
}

/** @param {Packets} packets */
export function allowObserved(packets) {
    const probe = probeOf(packets);
    const canHelp = packets.verdict === "dropped" && packets.source && !packets.ruleOwner &&
        isOverridable(packets.rule ?? "");
    return probe && canHelp && mayWrite() && button("Allow this", () => openDialog(TITLE, retrace(packets, probe)));
}
