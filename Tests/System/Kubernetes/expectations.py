"""Checks of Services, open connections and DNS that several test modules share."""
import socket
import struct

from checks import check
from probes import BLOCKED, FAMILIES, PROTOCOLS, ask, expect, probes, send_all
from testbed import DNS, until
from workloads import selecting


def expect_spread(what, batch):
    """Each probe, when repeated, gets replies from all the servers that it accepts."""
    missing = {(probe, place.name) for probe in batch for place in probe.wanted}

    def is_complete():
        # One after the other: two clients that alternate would each get one of two endpoints from a round robin.
        rest = [probe for probe, _ in missing for _ in range(4)]
        missing.difference_update((probe, reply.server) for probe, reply in zip(rest, send_all(rest, 2)))
        return not missing
    try:
        until(is_complete, what, 60)
    except AssertionError:
        raise AssertionError("\n".join([what, *sorted(f"{probe}, never got {name}" for probe, name in missing)[:12]])) from None
    check(what)


def hold(k, client, target, port=8000, protocol="TCP"):
    """An established connection in each family."""
    connections = [k.enter_context(client.connect(address, port, protocol)) for address in target.addresses.values()]
    for connection in connections:
        assert (reply := ask(connection)).server, f"{connection}: {reply}"
    return connections


def expect_open(what, connections, server):
    for connection in connections:
        assert (reply := ask(connection)).server == server.name, f"{what}: {connection} wanted {server}, got: {reply}"
    check(what)


def resolves(client, name, family, address, protocol, server=DNS, zone="default.svc.cluster.local"):
    labels = b"".join(bytes([len(label)]) + label.encode() for label in f"{name}.{zone}.".split("."))
    query = struct.pack("!6H", 1, 0x100, 1, 0, 0, 0) + labels + struct.pack("!HH", {4: 1, 6: 28}[family], 1)
    with client.connect(server, 53, protocol, seconds=3) as connection:
        connection.send(struct.pack("!H", len(query)) + query if protocol == "TCP" else query)
        return socket.inet_pton(FAMILIES[family], address) in connection.recv(4096)


def expect_dns(client, name, target, server=DNS):
    for query in [(family, address, protocol) for family, address in target.addresses.items() for protocol in PROTOCOLS]:
        until(lambda query=query: resolves(client, name, *query, server), f"{client} resolving {name} to {query[1]} over {query[2]}", 60)
    check(f"{client} resolves {name} by cluster DNS")


class Application:
    """A Service of the pod b, which a policy opens to a but not to d."""

    def __init__(self, k):
        self.k, (self.a, self.b, self.d) = k, k.pods("abd")
        self.service = k.service([self.b])
        k.policy(selecting(name="b"), ingress=[{"from": [selecting(name="a")]}])
        self.expect_working("a Service and a policy are in force")

    def expect_working(self, what, **options):
        expect(what, probes([self.a], [self.service], 8000, [self.b]) + probes([self.d], [self.b], 80, BLOCKED), **options)

    def expect_progress(self, what):
        expect(what, probes([self.a], [self.k.service([self.d])], 8000, [self.d]), seconds=120)

    def revisions(self):
        """The revision of each object that stands for the Service or for b."""
        origins = f"service:default/{self.service.name}", "pod:default/b"
        found = {(kind, name): item["revision"] for kind in ("vip-objects", "pools", "ports")
                 for name, item in self.k.testbed.selvage.objects(kind).items() if item.get("origin") in origins}
        assert {kind for kind, _ in found} == {"vip-objects", "pools", "ports"}, f"objects with the origins {origins} are missing: {found}"
        return found

    def expect_untouched(self, before):
        assert (after := self.revisions()) == before, f"objects were rewritten: {sorted(before.items() ^ after.items())}"
        check("unchanged objects weren't rewritten")
