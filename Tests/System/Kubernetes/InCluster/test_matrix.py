"""Every kind of client, Service and endpoint. ../test_real_cluster.py compares the results of Selvage and kube-proxy."""
import errno
import ipaddress
import itertools
import json
import os
from pathlib import Path

from balancers import balancer
from cluster import SLOWNESS
from probes import expect, family_of, probes, send_all
from workloads import INTERNET, at, both_protocols

TRANSIT = [ipaddress.ip_network(network) for network in ("198.19.0.0/16", "fdc0:5e1f:a9e0:1::/112")]
TRAFFIC = {"TCP": {"protocols": ["TCP"]}, "UDP": {"protocols": ["UDP"]}, "fragmented UDP": {"protocols": ["UDP"], "size": 4000}}


def outcome(probe, reply, own_addresses):
    """Whether the server got the connection, and which address it saw."""
    if not probe.accepts(reply):
        return "blocked" if reply.error else f"answered by {reply.server}"
    if any(ipaddress.ip_address(reply.client) in network for network in TRANSIT):
        return "transit address"
    return "client's address" if reply.client in own_addresses else "another address"


def test_matrix(k):
    a, b = k.pods("ab")
    n1, n2, _ = k.nodes()
    pod = k.pod("n2", container={"ports": both_protocols(containerPort=80, hostPort=8080)})
    endpoints = {"pod": pod, "host-network pod": k.pod("n2", hostNetwork=True)}
    clients = {"pod on another node": a, "pod on the same node": b, "the endpoint pod": pod, "another node": n1, "the same node": n2, "outside": INTERNET}
    fronts = {"hostPort": (n2, 8080, pod), "pod address": (pod, 80, pod), "node address": (n2, 80, endpoints["host-network pod"])}
    for number, ((kind, endpoint), policy) in enumerate(itertools.product(endpoints.items(), ("Cluster", "Local")), 1):
        external = at(f"203.0.113.{number}", f"2001:db8:113::{number}")
        k.route(external, "n2")
        service, front = balancer(k, [endpoint], number=8 + number, externalTrafficPolicy=policy, internalTrafficPolicy=policy,
                                  externalIPs=list(external.addresses.values()))
        # Which node announces an address is a matter of chance, and decides whether a host-network pod sees its client.
        k.route(front, "n2")
        own = {"ClusterIP": (service, 8000), "external IP": (external, 8000), "LoadBalancer": (front, 8000),
               "NodePort of the endpoint's node": (n2, service.node_port), "NodePort of another node": (n1, service.node_port)}
        fronts |= {f"{name}, policy {policy}, to a {kind}": (*target, endpoint) for name, target in own.items()}
        expect("the Service is ready", probes([INTERNET], [external, front], 8000, [endpoint]) + probes([b], [service], 8000, [endpoint])
               + probes([a, n1], [front], 8000, [endpoint]))
    results = {}
    for (client_name, client), (traffic, options) in itertools.product(clients.items(), TRAFFIC.items()):
        # A node has further addresses in the pod network.
        addresses = set(client.addresses.values())
        if client in (n1, n2):
            addresses = {entry["local"] for link in json.loads(k.testbed.on(client.name, "ip", "-json", "address")) for entry in link["addr_info"]}
        batch = {f"{traffic} over IPv{family_of(probe.address)} from {client_name} to {name}": probe
                 for name, (target, port, endpoint) in fronts.items() for probe in probes([client], [target], port, [endpoint], **options)}
        for (name, probe), reply in zip(batch.items(), send_all(list(batch.values()), 2.5 * SLOWNESS), strict=True):
            results[name] = outcome(probe, reply, addresses)
            if reply.error == os.strerror(errno.EMSGSIZE):
                results[name] = f"{outcome(probe, *send_all([probe], 2.5 * SLOWNESS), addresses)}, after Packet Too Big"
    assert {name: found for name, found in results.items() if found.startswith(("transit", "answered"))} == {}
    if file := os.environ.get("MATRIX_FILE"):
        Path(file).write_text(json.dumps(results, indent=0))
