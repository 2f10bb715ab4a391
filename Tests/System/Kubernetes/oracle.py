"""What NetworkPolicies and ClusterNetworkPolicies allow, by the API references. It judges one connection at a time, and shares nothing with Selvage."""
import dataclasses
import functools
import ipaddress


@dataclasses.dataclass
class Party:
    """One end of a connection. A node has no `namespace`, and an outside host has no `node` either."""
    address: str
    node: str = None
    namespace: str = None
    labels: dict = None
    namespace_labels: dict = None
    ports: list = ()


def satisfies(labels, key, operator, values=()):
    return {"In": labels.get(key) in values, "NotIn": labels.get(key) not in values,
            "Exists": key in labels, "DoesNotExist": key not in labels}[operator]


def selects(selector, labels):
    return (selector.get("matchLabels", {}).items() <= labels.items()
            and all(satisfies(labels, **expression) for expression in selector.get("matchExpressions", [])))


@functools.cache
def contains(network, address):
    return ipaddress.ip_address(address) in ipaddress.ip_network(network)


def matches_peer(peer, namespace, party):
    if block := peer.get("ipBlock"):
        return contains(block["cidr"], party.address) and not any(contains(hole, party.address) for hole in block.get("except", []))
    if not party.namespace or not selects(peer.get("podSelector", {}), party.labels):
        return False
    return selects(peer["namespaceSelector"], party.namespace_labels) if "namespaceSelector" in peer else party.namespace == namespace


def matches_port(entry, server, protocol, port):
    if entry.get("protocol", "TCP") != protocol:
        return False
    if isinstance(entry.get("port"), str):
        return {"name": entry["port"], "protocol": protocol, "containerPort": port} in server.ports
    return "port" not in entry or entry["port"] <= port <= entry.get("endPort", entry["port"])


def matches_cluster_peer(peer, party):
    """Also for subjects."""
    [(kind, value)] = peer.items()
    if kind == "networks":
        return any(contains(network, party.address) for network in value)
    if kind == "nodes":
        return bool(party.node) and not party.namespace and selects(value, party.labels)
    pods = value if kind == "pods" else {"namespaceSelector": value, "podSelector": {}}
    return bool(party.namespace) and selects(pods["namespaceSelector"], party.namespace_labels) and selects(pods["podSelector"], party.labels)


def matches_protocol(entry, server, protocol, port):
    [(kind, value)] = entry.items()
    if kind == "destinationNamedPort":
        return {"name": value, "protocol": protocol, "containerPort": port} in server.ports
    wanted = value["destinationPort"]
    return kind.upper() == protocol and (wanted["range"]["start"] <= port <= wanted["range"]["end"] if "range" in wanted else wanted["number"] == port)


def allows(policies, client, server, protocol, port, cluster_policies=None):
    """`policies` are pairs of namespace and spec, without the API server's defaults. `cluster_policies` maps names to specs.

    If client and server are the same pod, the connection goes through a Service.
    """
    # The API leaves the order of equal priorities to the implementation, and Selvage documents that names decide.
    ranked = [spec for _, spec in sorted((cluster_policies or {}).items(), key=lambda item: (item[1]["priority"], item[0]))]

    def tier_action(tier, direction, peers, pod, other):
        return next((rule["action"] for spec in ranked if spec["tier"] == tier and matches_cluster_peer(spec["subject"], pod)
                     for rule in spec.get(direction.lower(), [])
                     if any(matches_cluster_peer(peer, other) for peer in rule[peers])
                     and (not rule.get("protocols") or any(matches_protocol(entry, server, protocol, port) for entry in rule["protocols"]))), "Pass")

    def namespace_action(direction, peers, pod, other):
        isolating = [spec for namespace, spec in policies if namespace == pod.namespace and selects(spec["podSelector"], pod.labels)
                     and direction in (spec.get("policyTypes") or (["Ingress", "Egress"] if spec.get("egress") else ["Ingress"]))]
        if not isolating:
            return "Pass"
        is_allowed = client == server or any(
            (not rule.get(peers) or any(matches_peer(peer, pod.namespace, other) for peer in rule[peers]))
            and (not rule.get("ports") or any(matches_port(entry, server, protocol, port) for entry in rule["ports"]))
            for spec in isolating for rule in spec.get(direction.lower(), []))
        return "Accept" if is_allowed else "Deny"

    def passes(*side):
        actions = tier_action("Admin", *side), namespace_action(*side), tier_action("Baseline", *side)
        return next((action for action in actions if action != "Pass"), "Accept") == "Accept"

    is_own_node = not client.namespace and client.node == server.node
    return is_own_node or (passes("Egress", "to", client, server) and passes("Ingress", "from", server, client))
