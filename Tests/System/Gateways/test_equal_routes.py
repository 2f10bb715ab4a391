"""Static ECMP over two uplinks, with no rule or NAT on the path."""

from itertools import count

import hosts
from cluster import SLOWNESS
from harness.lan import answers, sh, socket_at
from harness.server_pool import FAMILIES, PORT, Connection, exchange
from harness.shop import TCP, UDP, VM, address, subnets
from harness.uplink_site import CLIENT, UplinkSite, interfaces
from pytest import mark

pytestmark = mark.cluster
UPLINKS = 1, 2


class PlainSite(UplinkSite):
    """Uplink n is on host n, and the server on n3."""

    def __init__(self, lan, has_group=False):
        lan.build(3)
        self.lan, self.servers = lan, [VM(lan, "server", "n3", 2, 11)]
        self.client = lan.places["client"] = hosts.Place()
        sh(self.client, f"""sysctl -q net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=0 net.ipv4.fib_multipath_hash_policy=1
            ip address add {CLIENT[4]} dev lo; ip address add {CLIENT[6]} dev lo""")
        router = {"links": ["b2"], "ports": {}, "routes": []}
        for n in UPLINKS:
            self.client.cable(f"eth{n}", lan.places[f"n{n}"], "isp")
            sh(lan.places[f"n{n}"], "ip link set isp up")
            sh(self.client, f"ip link set eth{n} up mtu 1450; " + "; ".join(f"ip address add {own} dev eth{n} nodad" for own in interfaces(10 + n, 2)))
            router["ports"][f"up{n}"] = {"host": f"n{n}", "interface": "isp", "address": interfaces(10 + n, 1), "groups": ["uplinks"] * has_group}
            router["routes"] += [{"to": to, "via": address(10 + n, 2, family)} for to, family in zip(("0.0.0.0/0", "::/0"), FAMILIES)]
        shop = {"bridges": {"b2": {"subnet": subnets(2), "ports": {"server": self.servers[0].port}}}, "routers": {"gw": router}}
        if has_group:
            shop["portGroups"] = [{"name": "uplinks", "stateful": True}]
            shop["chains"] = {"wall": [{"state": "established", "action": "accept"}, {"state": "invalid", "action": "drop"}]}
            router["inbound"] = "wall"
        lan.apply({"tenants": {"shop": shop}})
        self.listeners = [self.listen(self.servers[0].place, family, protocol) for family in FAMILIES for protocol in (TCP, UDP)]
        self.outside = {family: self.listen(self.client, family, TCP, CLIENT[family]) for family in FAMILIES}
        self.source_ports = count(10_000)
        for n in UPLINKS:
            self.enter_by(n)
            for family in FAMILIES:
                answers("server", self.client, self.servers[0].addresses[family], 8080)

    def connect_in(self, family, protocol=TCP):
        return self.connect(self.servers[0].addresses[family], protocol)

    def connect_from_server(self, family):
        client = socket_at(self.servers[0].place, FAMILIES[family], TCP)
        client.settimeout(10 * SLOWNESS)
        client.connect((CLIENT[family], PORT))
        connection = Connection(client, *self.outside[family].accept())
        connection.reply()
        return connection

    def received(self):
        counters = dict(line.split(":") for line in sh(self.client, "cat /proc/net/dev").splitlines()[2:])
        return {n: int(fields.split()[1]) for name, fields in counters.items() for n in UPLINKS if name.strip() == f"eth{n}"}


@mark.parametrize("has_group", [False, True], ids=["plain", "stateful-group"])
def test_connections_need_no_upcalls_and_replies_return_by_their_uplink(lan, has_group):
    site = PlainSite(lan, has_group)
    for family, protocol, uplink in (4, TCP, 1), (6, TCP, 2), (4, UDP, 2), (6, UDP, 1):
        site.enter_by(uplink)
        before = site.received()
        assert site.is_fast(lambda family=family, protocol=protocol: site.connect_in(family, protocol))
        own, other = (site.received()[n] - before[n] for n in (uplink, 3 - uplink))
        # The other uplink sends only ARP and neighbor discovery.
        assert own >= 200 and other < 10
    site.enter_by(*UPLINKS)
    for family in FAMILIES:
        assert site.is_fast(lambda family=family: site.connect_from_server(family))
    assert "fast path" in lan.ask("n1", "trace", "gw/up1", f"tcp to {site.servers[0].addresses[4]}:{PORT}")


@mark.long
def test_connections_outlive_their_entries(lan):
    """A Linux router keeps no state for such connections, so not even a crash in their first moment may end them."""
    site = PlainSite(lan)
    site.enter_by(1)
    connections = [site.connect_in(family, protocol) for family in FAMILIES for protocol in (TCP, UDP) for _ in range(8)]
    connections += [site.connect_from_server(family) for family in FAMILIES for _ in range(8)]
    for host in "n1", "n3":
        connections += [site.connect_in(family) for family in FAMILIES for _ in range(8)]
        lan.kill(host)
        lan.start(host)
        for family in FAMILIES:
            answers("server", site.client, site.servers[0].addresses[family], 8080)
        for connection in connections:
            connection.reply()
        exchange(connections)
    for uplink in 2, 1:
        site.enter_by(uplink)
        exchange(connections)
