"""What NetworkPolicies allow, by the API reference. It judges one connection at a time, and shares nothing with Selvage."""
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


def allows(policies, client, server, protocol, port):
    """`policies` are pairs of namespace and spec, without the API server's defaults."""
    def passes(direction, peers, pod, other):
        isolating = [spec for namespace, spec in policies if namespace == pod.namespace and selects(spec["podSelector"], pod.labels)
                     and direction in (spec.get("policyTypes") or (["Ingress", "Egress"] if spec.get("egress") else ["Ingress"]))]
        return not isolating or any(
            (not rule.get(peers) or any(matches_peer(peer, pod.namespace, other) for peer in rule[peers]))
            and (not rule.get("ports") or any(matches_port(entry, server, protocol, port) for entry in rule["ports"]))
            for spec in isolating for rule in spec.get(direction.lower(), []))

    is_own_node = not client.namespace and client.node == server.node
    return client == server or is_own_node or (passes("Egress", "to", client, server) and passes("Ingress", "from", server, client))
