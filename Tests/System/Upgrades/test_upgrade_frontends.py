"""Open connections at every kind of frontend survive a rolling upgrade from the last release, its rollback, and `cluster upgrade`."""

from collections import defaultdict
from itertools import product

from cluster import SLOWNESS
from harness.lan import answers, host_address
from harness.scripts import released_binary
from harness.server_pool import FAMILIES, PORT, ServerPool, exchange
from harness.settings import RELEASES
from harness.shop import PROTOCOLS, VIP, VM, both, subnets
from harness.waiting import wait_until
from pytest import mark

pytestmark = [mark.upgrade, mark.long, mark.alone]
PLAIN = {4: "10.96.0.10", 6: "fd00:96::10"}
ON_LAN = {4: "192.0.2.100", 6: "2001:db8:2::100"}
TO_POOL, TO_WORKLOAD, ON_HOSTS, TO_CONTAINER, TO_ATTACHED_CONTAINER = range(30_001, 30_006)


class Frontends(ServerPool):
    """The pool has two members, so a connection that is balanced again is likely to reach the wrong one."""

    def __init__(self, lan):
        super().__init__(lan)
        workload = VM(lan, "client", "n1", 1, 11)
        self.shop["bridges"]["b1"]["ports"]["client"] = workload.port
        self.shop["bridges"]["b3"] = {"subnet": subnets(3)}
        router = self.shop["routers"]["gw"]
        router["vips"] += [item for vip in VIP.values() for item in both(address=vip, port=PORT, pool="www")]
        router["publish"] += both(port=TO_POOL, pool="www", target=PORT) + both(port=TO_WORKLOAD, to="b2/server1", target=PORT)
        self.shop["pools"]["fixed"] = {"members": [{"group": "web", "port": PORT}]}
        objects = {
            "plain": {"address": list(PLAIN.values()), "port": PORT},
            "hosts": {"address": ["0.0.0.0", "::"], "port": ON_HOSTS, "publish": True},
            "lan": {"address": list(ON_LAN.values()), "port": PORT, "publish": True, "announce": True},
            "probe": {"address": list(ON_LAN.values()), "port": 8080, "publish": True, "announce": True, "pool": "www"},
        }
        self.shop["vips"] = {
            f"{name}-{protocol}": {"router": "gw", "pool": "fixed", "protocol": protocol, **fields}
            for name, fields in objects.items() for protocol in PROTOCOLS.values()}
        lan.apply({"tenants": {"shop": self.shop}})
        # A host reaches its containers through their router or, if they have none, through an attachment.
        lan.ask("n2", "attach", "shop/b3")
        self.add_container("routed", "shop/b1", TO_CONTAINER)
        self.add_container("attached", "shop/b3", TO_ATTACHED_CONTAINER)

        # n1 forwards through a tunnel, and n3 has the servers.
        n1, n2, n3 = ([host_address(number, family) for family in FAMILIES] for number in (1, 2, 3))
        self.frontends = {
            "router VIP": (workload.place, VIP.values(), PORT),
            "publish to a pool": (lan.far, n1 + n3, TO_POOL),
            "publish to a workload": (lan.far, n1 + n3, TO_WORKLOAD),
            "container port": (lan.far, n2, TO_CONTAINER),
            "container port through an attachment": (lan.far, n2, TO_ATTACHED_CONTAINER),
            "plain VIP object": (workload.place, PLAIN.values(), PORT),
            "VIP object on hosts": (lan.far, n1 + n3, ON_HOSTS),
            "VIP object on the LAN": (lan.far, ON_LAN.values(), PORT),
        }
        self.connections = defaultdict(list)

    def add_container(self, name, bridge, host_port):
        place = self.lan.cni("ADD", "n2", name, bridge, portMappings=both(hostPort=host_port, containerPort=PORT))
        self.listeners += [self.listen(place, *key) for key in product(FAMILIES, PROTOCOLS)]

    def await_service(self):
        """UDP doesn't retransmit what a restart drops."""
        for host in self.lan.processes:
            wait_until(lambda host=host: self.lan.get(host, "/readyz")[0] == 200, f"readiness of {host}", 30 * SLOWNESS)
        for family in FAMILIES:
            answers("server", self.lan.far, ON_LAN[family], 8080)
            for number in 1, 2, 3:
                answers("server", self.lan.far, host_address(number, family), 80)

    def open_more(self, step):
        for name, (client, addresses, port) in self.frontends.items():
            self.client = client
            for address, (kind, protocol) in product(addresses, PROTOCOLS.items()):
                self.connections[f"{name}, {protocol} to {address}, opened {step}"] += [self.connect(address, kind, port=port) for _ in range(3)]

    def check(self, step):
        for name, connections in self.connections.items():
            try:
                # Either end may be the first to send.
                connections[0].reply()
                exchange(connections)
            except (AssertionError, OSError) as error:
                raise AssertionError(f"broken {step}: {name}") from error


def test_connections_survive_at_every_frontend(lan):
    """No connection is exempt: a restart is too short to move the LAN VIP to another host."""
    new, old = lan.binary, released_binary(RELEASES[0])
    lan.binary = old
    site = Frontends(lan)
    site.await_service()
    site.open_more("before the upgrade")
    for step, binary in ("upgrade", new), ("rollback", old), ("second upgrade", new):
        lan.binary = binary
        for host in "n1", "n2", "n3":
            lan.restart(host)
            site.await_service()
            site.check(f"after the {step} of {host}")
            site.open_more(f"after the {step} of {host}")

    wait_until(lambda: lan.ask("n1", "cluster", "upgrade"), "the upgrade", 30 * SLOWNESS)
    site.open_more("after `cluster upgrade`")
    site.check("after `cluster upgrade`")
