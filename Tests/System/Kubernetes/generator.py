"""Random policies and labels. There are few keys, values and ports, so that rules often match and often just miss."""
import ipaddress
import random

POD_LABELS = {"app": ["web", "db"], "example.com/tier": ["front", "back", ""]}
NAMESPACE_LABELS = {"team": ["x", "y"], "app": ["web", "db"]}
NODE_LABELS = {"kubernetes.io/hostname": ["n1", "n2"]}


class Generator(random.Random):
    def __init__(self, seed, namespaces, addresses):
        super().__init__(seed)
        self.namespaces, self.addresses = namespaces, addresses

    def some(self, make, counts=(0, 1, 1, 2, 2, 3)):
        return [make() for _ in range(self.choice(counts))]

    def optional(self, chance, fields):
        return {key: value for key, value in fields.items() if self.random() < chance}

    def labels(self, vocabulary):
        return self.optional(0.7, {key: self.choice(values) for key, values in vocabulary.items()})

    def selector(self, vocabulary):
        selector = {}
        for _ in range(self.choice([0, 1, 1, 1, 2])):
            key, values = self.choice(list(vocabulary.items()))
            if operator := self.choice([None, None, "In", "NotIn", "Exists", "DoesNotExist"]):
                operands = {"values": self.sample(values, self.randint(1, 2))} if operator.endswith("In") else {}
                selector.setdefault("matchExpressions", []).append({"key": key, "operator": operator} | operands)
            else:
                selector.setdefault("matchLabels", {})[key] = self.choice(values)
        return selector

    def block(self):
        def around(address, host_bits):
            return ipaddress.ip_network((address, max(0, address.max_prefixlen - host_bits)), strict=False)

        addresses = list(map(ipaddress.ip_address, self.addresses))
        bits = self.choice([0, 2, 8, 15, 16, 128, 128])
        network = around(self.choice(addresses), bits)
        inside = [address for address in addresses if address in network]
        # Always one draw, so that the rest of a seed's policies doesn't depend on the pods' addresses.
        holes = self.some(lambda: str(around(inside[int(self.random() * len(inside))], self.randint(0, 1))), [0, 1, 2] if bits else [0])
        return {"cidr": str(network), "except": holes}

    def peer(self):
        pods = {"podSelector": self.selector(POD_LABELS)}
        namespaces = {"namespaceSelector": self.selector(NAMESPACE_LABELS | {"kubernetes.io/metadata.name": self.namespaces})}
        return self.choice([pods, namespaces, pods | namespaces, {"ipBlock": self.block()}, {"ipBlock": self.block()}])

    def port(self):
        protocol, first = self.choice(["TCP", "TCP", "UDP", "UDP", "SCTP"]), self.randint(79, 82)
        number = self.choice([{}, {"port": self.randint(80, 82)}, {"port": first, "endPort": self.choice([first, first + 1, 65535])},
                              {"port": f"web-{protocol.lower()}"}, {"port": self.choice(["web-tcp", "web-udp", 8000])}])
        return number | self.optional(0.8, {"protocol": protocol})

    def rules(self, peers):
        return self.some(lambda: self.optional(0.85, {peers: self.some(self.peer), "ports": self.some(self.port)}))

    def policy(self):
        types = self.choice([["Ingress"], ["Egress"], ["Ingress", "Egress"]])
        fields = self.optional(0.7, {"ingress": self.rules("from"), "egress": self.rules("to"), "policyTypes": types})
        return self.choice(self.namespaces), {"podSelector": self.selector(POD_LABELS)} | fields

    def policies(self):
        return self.some(self.policy, range(3, 8))

    def pod_set(self):
        """The subject of a ClusterNetworkPolicy, or a peer."""
        namespaces = self.selector(NAMESPACE_LABELS | {"kubernetes.io/metadata.name": self.namespaces})
        pods = {"namespaceSelector": self.choice([{}, namespaces]), "podSelector": self.selector(POD_LABELS)}
        # Wide sets make rules overlap, so that their order matters.
        return self.choice([{"namespaces": namespaces}, {"pods": pods}, {"pods": pods}, {"namespaces": {}}])

    def destination(self):
        networks = self.some(lambda: self.block()["cidr"], [1, 2, 3])
        return self.choice([self.pod_set(), self.pod_set(), {"networks": sorted(set(networks))}, {"nodes": self.selector(NODE_LABELS)}])

    def protocol(self, may_be_named):
        if may_be_named and self.random() < 0.3:
            return {"destinationNamedPort": self.choice(["web-tcp", "web-udp", "absent"])}
        first = self.randint(79, 82)
        port = self.choice([{"number": self.randint(80, 82)}, {"range": {"start": first, "end": self.choice([first + 1, 65535])}}])
        return {self.choice(["tcp", "tcp", "udp", "udp", "sctp"]): {"destinationPort": port}}

    def cluster_rule(self, key, make_peer):
        peers = self.some(make_peer, [1, 1, 2, 3])
        # The API refuses named ports beside peers that aren't pods.
        are_pods = all(peer.keys() <= {"namespaces", "pods"} for peer in peers)
        protocols = self.some(lambda: self.protocol(are_pods), [1, 2, 3])
        return ({"action": self.choice(["Accept", "Deny", "Deny", "Pass"]), key: peers} | self.optional(0.7, {"protocols": protocols})
                | self.optional(0.5, {"name": self.choice(["first", "second", "not a label"])}))

    def cluster_policy(self):
        rules = {"ingress": self.some(lambda: self.cluster_rule("from", self.pod_set), range(1, 5)),
                 "egress": self.some(lambda: self.cluster_rule("to", self.destination), range(1, 5))}
        return {"tier": self.choice(["Admin", "Baseline"]), "priority": self.choice([0, 9, 9, 10, 1000]),
                "subject": self.pod_set()} | self.optional(0.75, rules)

    def cluster_policies(self):
        """By name. The order of the names, which breaks ties, isn't that of creation."""
        return {f"random-{number}": self.cluster_policy() for number in self.sample(range(8), self.randint(3, 7))}
