"""A provider's router with several uplinks and ECMP, in front of a tenant's VIPs and floating IPs."""

import hosts
import pytest
from cluster import SLOWNESS
from lan import answers, sh, socket_at
from pytest import mark
from server_pool import FAMILIES, PORT, Connection, ServerPool, exchange
from shop import TCP, UDP, address, both, subnets, upcalls

pytestmark = mark.cluster
UPLINKS = {1: "n1", 2: "n1", 3: "n2"}
VIP, FLOATING = ({family: address(8, number, family) for family in FAMILIES} for number in (80, 20))
CLIENT = {family: address(3, 50, family) for family in FAMILIES}


def interfaces(network, number):
    return [f"{address(network, number)}/24", f"{address(network, number, 6)}/64"]


class Site(ServerPool):
    """Only server1 is in the pool. server2 has the floating IPs."""

    def __init__(self, lan, exits=UPLINKS):
        super().__init__(lan)
        self.client = lan.places["client"] = hosts.Place()
        sh(self.client, f"""sysctl -q net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=0 net.ipv4.fib_multipath_hash_policy=1
            ip address add {CLIENT[4]} dev lo; ip address add {CLIENT[6]} dev lo""")
        edge = {"ports": {}, "routes": [{"to": to, "via": address(7, 2, family)} for to, family in zip(subnets(8), FAMILIES)]}
        for n, host in UPLINKS.items():
            self.client.cable(f"eth{n}", lan.places[host], f"isp{n}")
            sh(lan.places[host], f"ip link set isp{n} up")
            sh(self.client, f"ip link set eth{n} up mtu 1450; " + "; ".join(f"ip address add {own} dev eth{n} nodad" for own in interfaces(10 + n, 2)))
            edge["ports"][f"up{n}"] = {"host": host, "interface": f"isp{n}", "address": interfaces(10 + n, 1)}
            edge["routes"] += [{"to": to, "via": address(10 + n, 2, family)} for to, family in zip(("0.0.0.0/0", "::/0"), FAMILIES) if n in exits]
        self.shop["pools"]["www"]["members"] = [{"workload": "b2/server1"}]
        self.shop["routers"]["gw"] = {
            "links": [{"bridge": "b2"}, {"router": "provider/edge", "address": interfaces(7, 2), "peer": interfaces(7, 1)}],
            "routes": [{"to": to, "via": address(7, 1, family)} for to, family in zip(subnets(3), FAMILIES)],
            "vips": [item for vip in VIP.values() for item in both(address=vip, port=[PORT, 8080], pool="www")],
            "floating": {FLOATING[family]: {"target": own, "port": "provider-edge"} for family, own in self.servers[1].addresses.items()},
        }
        lan.apply({"tenants": {"shop": self.shop, "provider": {"routers": {"edge": edge}}}})
        for n in UPLINKS:
            self.enter_by(n)
            for vip in VIP.values():
                answers("server", self.client, vip, 8080)
        self.outside = {(family, protocol): self.listen(self.client, family, protocol, CLIENT[family]) for family in FAMILIES for protocol in (TCP, UDP)}

    def enter_by(self, *uplinks):
        for family, source in CLIENT.items():
            hops = " ".join(f"nexthop via {address(10 + n, 1, family)}" for n in uplinks)
            sh(self.client, f"ip -{family} route replace default src {source} {hops}")

    def connect_out(self, family, protocol):
        client, listener = socket_at(self.servers[1].place, FAMILIES[family], protocol), self.outside[family, protocol]
        client.settimeout(10 * SLOWNESS)
        client.connect((CLIENT[family], PORT))
        if protocol == UDP:
            client.send(b"?")
        server, seen = listener.accept() if protocol == TCP else (listener, listener.recvfrom(9)[1])
        server.settimeout(10 * SLOWNESS)
        assert seen[0] == FLOATING[family]
        connection = Connection(client, server, seen)
        connection.reply()
        return connection

    def is_fast(self, connect):
        """Whether connections come to cost less than 0.1 upcalls."""
        for _ in range(15):
            before = upcalls(self.lan)
            for _ in range(200):
                connect()
            if upcalls(self.lan) - before < 20:
                return True
        return False


@mark.parametrize("exits", [pytest.param((1, 2, 3), id="ecmp"), pytest.param((3,), id="asymmetric", marks=mark.long)])
def test_connections_survive_a_change_of_uplink(lan, exits):
    site = Site(lan, exits)
    site.enter_by(1)
    kinds = [(family, protocol) for family in FAMILIES for protocol in (TCP, UDP) for _ in range(3)]
    inbound = [site.connect(frontend[family], protocol) for family, protocol in kinds for frontend in (VIP, FLOATING)]
    outbound = [site.connect_out(*kind) for kind in kinds]
    site.await_replication([one for one in inbound if one.client.getpeername()[0] in VIP.values()])
    for uplink in 2, 3, 1:
        site.enter_by(uplink)
        exchange(inbound + outbound)


@mark.long
def test_inbound_connections_need_no_upcalls(lan):
    site = Site(lan)
    site.enter_by(*UPLINKS)
    assert site.is_fast(lambda: site.connect(VIP[4], TCP))
    assert site.is_fast(lambda: site.connect(FLOATING[4], TCP))
    assert site.is_fast(lambda: site.connect(FLOATING[6], UDP))


@mark.long
@mark.xfail(strict=True, reason="an edge needs an entry of its own, so rows own connections whose replies take another edge")
@mark.parametrize("direction", ["inbound", "outbound"])
def test_asymmetric_connections_need_no_upcalls(lan, direction):
    site = Site(lan, exits=(1, 2))
    assert site.is_fast(lambda: site.connect(FLOATING[4], TCP) if direction == "inbound" else site.connect_out(4, TCP))
