"""Random NetworkPolicies and labels. There are few keys, values and ports, so that rules often match and often just miss."""
import ipaddress
import random

POD_LABELS = {"app": ["web", "db"], "example.com/tier": ["front", "back", ""]}
NAMESPACE_LABELS = {"team": ["x", "y"], "app": ["web", "db"]}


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
