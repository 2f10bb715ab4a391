"""The Selvage manifest of a case."""

import yaml
from harness.lan import ROUTER

from parity.cases import ENTRY_HOST, PROVIDERS, SPARE_HOST, THROUGH_HOST
from parity.plan import FILTERED, SERVICES, port_range

PROTOCOLS = ("tcp", "udp")
UPSTREAM_AS, PROVIDER_AS, HOST_AS = 65100, 65001, 65002
# The provider has a router for each kind of peer. These are the hosts and the numbers of its uplinks.
UPLINKS = {"uplink": {ENTRY_HOST: 1}, "uplinks": {ENTRY_HOST: 2, SPARE_HOST: 3}}


def uplink_addresses(link, end):
    """By family. End 1 is the upstream router's, and end 2 the provider's."""
    return {4: f"100.64.{link}.{end}", 6: f"2001:db8:64:{link}::{end}"}


def uplink_interfaces(link, end):
    addresses = uplink_addresses(link, end)
    return [f"{addresses[4]}/30", f"{addresses[6]}/64"]


def workload_port(plan):
    return f"{plan.tenant}/a/{plan.workload_name}"


def host_bridge(plan):
    return f"br{plan.number}"


def peer_port(plan):
    return f"{plan.tenant}/{'a' if plan.case.peer == 'neighbor' else 'b'}/peer"


def manifest_of(plans):
    """All tenants of a round, and the parts of the provider's network that they use."""
    tenants = {plan.tenant: _tenant(plan) for plan in plans}
    provider = {}
    if any(plan.case.shares_nic for plan in plans):
        provider["bridges"] = {"lan": {"ports": {ENTRY_HOST: {"host": ENTRY_HOST, "nic": "eth0"}}}}
    for peer in UPLINKS:
        if customers := [plan for plan in plans if plan.case.peer == peer]:
            provider.setdefault("routers", {})[peer] = _provider_router(peer, customers)
    # A smaller MTU is for `cluster init` to notice.
    jumbo = {"mtu": mtu} if (mtu := plans[0].case.underlay_mtu) > 1500 else {}
    return jumbo | {"tenants": tenants | ({"provider": provider} if provider else {})}


def as_text(manifest):
    return yaml.safe_dump(manifest, default_flow_style=None, sort_keys=False, width=160)


def logging_rule(plan):
    """A manifest to merge. It logs what a workload sends to its first frontend, or all that the server gets from outside."""
    case = plan.case
    is_from_workload = case.is_outbound or case.peer_is_workload
    rule = {"destination": plan.frontends[0].address if is_from_workload else plan.workload, "action": "log"}
    bridge = "b" if case.peer == "workload" else "a"
    return {"chains": {"audit": [rule]}, "bridges": {bridge: {"inbound": "audit"}}}


def unrelated_change(plan):
    """A manifest to merge. It adds objects that the case's traffic doesn't touch."""
    return {
        "securityGroups": {"other": {"in": [{"protocol": "tcp", "port": 22}]}},
        "bridges": {"a": {"ports": {"other": {"address": plan.interface(plan.inner(1, 99)), "security": ["other"]}}}},
    }


def changed_subnets(plan):
    """A wider subnet for the workload's bridge, and one of the other family."""
    wider = plan.pick(f"10.{plan.number}.0.0/23", f"fd00:{plan.number}::/47")
    return [wider, plan.pick(f"fd00:{plan.number}:1::/64", f"10.{plan.number}.1.0/24")]


def _provider_router(peer, customers):
    ports = {
        host: {
            "host": host, "interface": f"eth{link}", "address": uplink_interfaces(link, 2),
            "peers": [{"address": address, "as": UPSTREAM_AS} for address in uplink_addresses(link, 1).values()],
        }
        for host, link in UPLINKS[peer].items()
    }
    routes = [{"to": network, "via": _transfer(plan, 2)} for plan in customers for network in public_networks(plan)]
    return {"bgp": {"as": PROVIDER_AS, "announce": [route["to"] for route in routes]}, "ports": ports, "routes": routes}


def public_networks(plan):
    """What the provider routes to the tenant."""
    return [plan.network(plan.public(1)), *([plan.network(plan.workload)] if plan.case.path == "routed" else [])]


def _transfer(plan, end):
    """An address on the link between the provider (end 1) and the tenant (end 2)."""
    return plan.pick(f"100.65.{plan.number}.{end}", f"fd65:{plan.number}::{end}")


def _tenant(plan):
    case = plan.case
    tenant = {"bridges": {"a": {"subnet": plan.network(plan.workload), "ports": {}}}, "routers": {"gw": {"links": ["a"]}}}
    router = tenant["routers"]["gw"]
    if case.attachment == "bound":
        tenant["bridges"]["a"]["ports"][plan.workload_name] = _port(plan, plan.workload, case.workload_host, f"tap{plan.number}w")
    elif case.attachment == "host-bridge":
        tenant["bridges"]["a"].update(hostBridge=host_bridge(plan), workloads={plan.workload_name: {"address": plan.workload}})
    if case.peer == "workload" or (case.peer, case.path) == ("host", "routed"):
        tenant["bridges"]["b"] = {"subnet": plan.network(plan.inner(2, 1)), "ports": {}}
        router["links"].append("b")
    if case.peer_is_workload:
        bridge = tenant["bridges"][peer_port(plan).split("/")[1]]
        bridge["ports"]["peer"] = _port(plan, plan.peer_addresses[0], ENTRY_HOST, f"tap{plan.number}p")
    _add_path(plan, tenant, router, _add_external_link(plan, router))
    _add_filter(plan, tenant, router)
    return tenant


def _port(plan, address, host, interface):
    return {"address": plan.interface(address), "host": host, "interface": interface}


def _add_external_link(plan, router):
    """Connects the router to the peer's network. Returns the name of the router's port that faces the peer, if it has one."""
    case = plan.case
    default = plan.pick("0.0.0.0/0", "::/0")
    if case.path in THROUGH_HOST:
        router["outside"] = "hosts"
        if case.peer == "workload" or case.path == "host-egress":
            router["reach"] = sorted({frontend.address for frontend in plan.frontends})
        return None
    if case.peer in PROVIDERS:
        networks = public_networks(plan) if case.peer == "provider" else [plan.external(1), plan.external(2)]
        router.update(outside="hosts", providerAddresses=[{"network": networks, "host": ENTRY_HOST}])
        return None
    if case.shares_nic:
        router["links"].append({"bridge": "provider/lan", "name": "wan", "address": plan.interface(plan.router_on_lan)})
        return "wan"
    if case.peer in UPLINKS:
        router["links"].append({
            "router": f"provider/{case.peer}", "name": "wan",
            "address": plan.interface(_transfer(plan, 2)), "peer": plan.interface(_transfer(plan, 1))})
        router["routes"] = [{"to": default, "via": _transfer(plan, 1)}]
        return "wan"
    return "b"


def _add_path(plan, tenant, router, external_port):
    path, ports = plan.case.path, port_range(plan.first_port)
    addresses = [frontend.address for frontend in plan.frontends]
    snat = {"source": plan.network(plan.workload), "action": f"snat {plan.snat_address}"} | ({"outPort": f"gw/{external_port}"} if external_port else {})
    if path in ("floating", "floating-egress"):
        router["floating"] = {plan.external(1): {"target": plan.workload} | ({"port": external_port} if external_port else {})}
    if path in ("direct", "routed", "floating", "router-vip"):
        tenant["pools"] = {"pool": {"members": [plan.workload]}}
        router["vips"] = [
            {"address": address, "protocol": protocol, "port": ports, "pool": "pool"}
            for address in (addresses if path == "router-vip" else addresses[1:]) for protocol in PROTOCOLS]
    elif path == "dnat":
        router["nat"] = [
            {"protocol": protocol, "destination": address, "destinationPort": ports, "action": f"dnat {plan.workload}"}
            for address in addresses for protocol in PROTOCOLS] + [snat] * (plan.case.first == "server")
    elif path == "snat":
        router["nat"] = [snat]
    elif path == "published":
        router["publish"] = [{"protocol": protocol, "port": ports, "to": f"a/{plan.workload_name}", "target": plan.server_port} for protocol in PROTOCOLS]
    elif path in ("vip-object", "host-vip", "lan-vip", "bgp-vip"):
        _add_vip_objects(plan, tenant, router, addresses)


def _add_vip_objects(plan, tenant, router, addresses):
    path = plan.case.path
    settings = {"publish": True, "announce": True, "hosts": ENTRY_HOST}
    if path == "vip-object":
        settings = {}
    elif path == "host-vip":
        settings = {"publish": True}
        addresses = [plan.pick("0.0.0.0", "::")]
    elif path == "bgp-vip":
        if plan.case.event in ("rehash", "fail-gateway"):
            settings["hosts"] = [ENTRY_HOST, SPARE_HOST]
        router["hostBgp"] = {"as": HOST_AS, "peers": [{"address": address, "as": UPSTREAM_AS} for address in ROUTER.values()]}
    tenant["pools"] = {"pool": {"members": [plan.workload]}}
    # YAML repeats the list of addresses by reference.
    tenant["vips"] = {
        service: {"router": "gw", "address": addresses, "protocol": protocol, "port": plan.first_port + offset, "pool": "pool"} | settings
        for service, (protocol, offset) in SERVICES.items()}


def _add_filter(plan, tenant, router):
    """Allows new connections only to the port numbers below FILTERED."""
    case, ports = plan.case, port_range(plan.server_port, FILTERED - 1)
    if case.filter == "group":
        rules = [{"protocol": protocol, "port": ports} for protocol in PROTOCOLS]
        tenant["securityGroups"] = {"filter": {"out" if case.is_outbound else "in": rules}}
        for bridge in tenant["bridges"].values():
            bridge["security"] = "filter"
    elif case.filter != "none":
        rules = [{"state": ["established", "related"], "action": "accept"}]
        # A workload's connection to a published port passes the router twice: first with the host's port number.
        ranges = sorted({ports, *(port_range(frontend.port, FILTERED - 1) for frontend in plan.frontends)})
        rules += [{"protocol": protocol, "destinationPort": ranges, "state": "new", "action": "accept"} for protocol in PROTOCOLS]
        if case.filter == "router-chain":
            router["outbound"] = "filter"
        else:
            neighbors = plan.pick([{"etherType": "arp"}], [{"protocol": "icmpv6", "icmp": kind} for kind in (135, 136)])
            rules += [condition | {"action": "accept"} for condition in neighbors]
            if port := tenant["bridges"]["a"]["ports"].get(plan.workload_name):
                port.update(inbound="filter", outbound="filter")
        tenant["chains"] = {"filter": [*rules, {"action": "drop"}]}
