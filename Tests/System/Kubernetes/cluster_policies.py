"""The ClusterNetworkPolicy CRD, and short forms of its specs."""
from api import CNP, CNP_GROUP, CNP_VERSION

TYPE = {"apiVersion": f"{CNP_GROUP}/{CNP_VERSION}", "kind": "ClusterNetworkPolicy"}
# It validates nothing, so tests can also store what only another version of the API would accept.
CRD = {
    "metadata": {"name": f"{CNP}.{CNP_GROUP}", "annotations": {"api-approved.kubernetes.io": "unapproved, only for tests"}},
    "spec": {"group": CNP_GROUP, "scope": "Cluster", "names": {"plural": CNP, "kind": TYPE["kind"]},
             "versions": [{"name": CNP_VERSION, "served": True, "storage": True,
                           "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}}]}}
EVERYWHERE = {"networks": ["0.0.0.0/0", "::/0"]}


def namespace_named(name):
    return {"namespaces": {"matchLabels": {"kubernetes.io/metadata.name": name}}}


def pods_named(*pods):
    """Selects by the label `name`, in all namespaces."""
    expression = {"key": "name", "operator": "In", "values": [pod.name for pod in pods]}
    return {"pods": {"namespaceSelector": {}, "podSelector": {"matchExpressions": [expression]}}}


def on_ports(number, protocols=("TCP", "UDP")):
    return [{protocol.lower(): {"destinationPort": {"number": number}}} for protocol in protocols]


def rule(action, *peers, **fields):
    """A rule for either direction. `tier_spec` gives the peers their key."""
    return {"action": action, "peers": list(peers), **fields}


def tier_spec(tier, subject, priority, directions):
    def directed(entry, key):
        return {key if field == "peers" else field: value for field, value in entry.items()}

    keys = {"ingress": "from", "egress": "to"}
    rules = {direction: [directed(entry, keys[direction]) for entry in entries] for direction, entries in directions.items()}
    return {"tier": tier, "priority": priority, "subject": subject} | rules


def admin(subject, priority=10, **directions):
    return tier_spec("Admin", subject, priority, directions)


def baseline(subject, priority=10, **directions):
    return tier_spec("Baseline", subject, priority, directions)
