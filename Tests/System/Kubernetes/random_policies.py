"""Compares random sets of NetworkPolicies and ClusterNetworkPolicies with the oracle, on real connections."""
import dataclasses
import itertools
import json
import os

from api import CNP
from checks import check
from generator import NAMESPACE_LABELS, POD_LABELS, Generator
from oracle import Party, allows
from probes import BLOCKED, FAMILIES, PROTOCOLS, Probe, expect
from workloads import INTERNET, PORTS, both_protocols

SEED = int(os.environ.get("SELVAGE_SEED", "1"))
SETS = int(os.environ.get("POLICY_SETS") or (50 if os.environ.get("DEPTH") == "full" else 3))
MOST_FAILURES = 3


class Comparison:
    """Six pods in three namespaces, each behind its own Service, a node, and an outside host."""

    def __init__(self, k):
        self.k, self.pods, self.node = k, k.pods("abcdef"), k.node("n2")
        self.places = [*self.pods, self.node, INTERNET]
        for place in self.node, INTERNET:
            k.servers.add(place, *PORTS)
        ports = [entry for index, port in enumerate(PORTS) for entry in both_protocols(f"p{port}", port=8000 + index, targetPort=port)]
        self.services = {pod: k.service([], pod.namespace, type="NodePort", selector={"name": pod.name}, ports=ports) for pod in self.pods}
        self.attachment = self.node.sources_toward(self.pods[0])
        self.labels, self.namespace_labels, self.policies, self.cluster_policies = {}, {}, {}, {}
        k.install_crd()

    def relabel(self, generator):
        for pod in self.pods:
            self.labels[pod.name] = generator.labels(POD_LABELS) | {"name": pod.name}
            self.k.api.set_labels("pods", pod.name, self.labels[pod.name], pod.namespace)
        for name in dict.fromkeys(generator.namespaces):
            self.namespace_labels[name] = generator.labels(NAMESPACE_LABELS) | {"kubernetes.io/metadata.name": name}
            self.k.api.set_labels("namespaces", name, self.namespace_labels[name])

    def replace_policies(self, policies):
        """Names recur, so a new set creates, updates and deletes policies."""
        wanted = {(namespace, f"random-{index}"): spec for index, (namespace, spec) in enumerate(policies)}
        for (namespace, name), spec in wanted.items():
            if (namespace, name) in self.policies:
                self.k.api.replace_spec("networkpolicies", name, spec, namespace)
            else:
                self.k.create("networkpolicies", name, namespace, spec=spec)
        for namespace, name in sorted(self.policies.keys() - wanted.keys()):
            self.k.api.delete("networkpolicies", name, namespace)
        self.policies = wanted

    def replace_cluster_policies(self, wanted):
        for name, spec in wanted.items():
            if name in self.cluster_policies:
                self.k.api.replace_spec(CNP, name, spec)
            else:
                self.k.cluster_policy(spec, name)
        for name in sorted(self.cluster_policies.keys() - wanted.keys()):
            self.k.api.delete(CNP, name)
        self.cluster_policies = wanted

    def party(self, place, family):
        if place not in self.pods:
            return Party(place.addresses[family], place.node, labels={"kubernetes.io/hostname": place.node})
        return Party(place.addresses[family], place.node, place.namespace, self.labels.get(place.name),
                     self.namespace_labels.get(place.namespace), place.ports)

    def paths(self, client, server, family, protocol, port):
        if client not in (INTERNET, server):
            yield server.addresses[family], port, "directly"
        if service := self.services.get(server):
            entry = next(entry for entry in service.spec["ports"] if (entry["protocol"], entry["targetPort"]) == (protocol, port))
            if client == INTERNET:
                yield self.node.addresses[family], entry["nodePort"], "by NodePort"
            else:
                yield service.addresses[family], entry["port"], "by ClusterIP"

    def probes(self):
        policies = [(namespace, spec) for (namespace, _), spec in self.policies.items()]
        for port, protocol, family, server, client in itertools.product(PORTS, PROTOCOLS, FAMILIES, self.places, self.places):
            source, destination = self.party(client, family), (self.party(server, family), protocol, port, self.cluster_policies)
            is_allowed = allows(policies, source, *destination)
            # A node sends from its address in the pod network. Kubernetes leaves open whether an ipBlock matches that.
            if client == self.node and not is_allowed and allows(policies, dataclasses.replace(source, address=self.attachment[family]), *destination):
                continue
            for address, front, way in self.paths(client, server, family, protocol, port):
                yield Probe(client, address, front, protocol, [server] if is_allowed else BLOCKED, note=f" ({server}:{port} {way})")

    def compare(self, what):
        batch = list(self.probes())
        expect(f"{what}: {sum(probe.wanted == BLOCKED for probe in batch)} of {len(batch)} connections are blocked", batch)

    def describe(self):
        for pod in self.pods:
            yield f"pod {pod.namespace}/{pod} {list(pod.addresses.values())} {self.labels[pod.name]}, named ports {pod.ports[0]['containerPort']}"
        yield from (f"namespace {labels}" for labels in self.namespace_labels.values())
        yield from (f"policy {'/'.join(key)} {json.dumps(spec)}" for key, spec in self.policies.items())
        yield from (f"cluster policy {name} {json.dumps(spec)}" for name, spec in self.cluster_policies.items())


def random_policies(k):
    comparison = Comparison(k)
    comparison.compare("without policies")
    addresses = [place.addresses[family] for place in comparison.places for family in FAMILIES]
    failed = []
    for seed in range(SEED, SEED + SETS):
        generator, tiers = (Generator(start, [pod.namespace for pod in comparison.pods], addresses) for start in (seed, f"tiers {seed}"))
        policies = generator.policies()
        # Every third set has no tiers. Another third has few NetworkPolicies, because they hide the Baseline tier.
        comparison.replace_policies(policies[:2] if seed % 3 == 2 else policies)
        comparison.replace_cluster_policies(tiers.cluster_policies() if seed % 3 else {})
        try:
            for step in "new policies", "new labels":
                comparison.relabel(generator)
                comparison.compare(f"seed {seed}, {step}")
        except AssertionError as error:
            print(f"FAILED  {error}", *comparison.describe(), f"To repeat it: SELVAGE_SEED={seed} POLICY_SETS=1", sep="\n")
            failed.append(seed)
            if len(failed) == MOST_FAILURES:
                break
    assert not failed, f"the seeds {failed} disagree with the oracle"
    check(f"{SETS} random policy sets agree with the oracle")
    comparison.replace_policies([])
    comparison.replace_cluster_policies({})
    comparison.compare("after deleting all policies")
