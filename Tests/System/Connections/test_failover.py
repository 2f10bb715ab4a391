"""Open connections continue when their client comes in by another port: a standby L2 gateway, an uplink, or any bridge port."""

import socket

import pytest
from cluster import SLOWNESS
from harness.edges import SECOND_VIP, Bond, Segment, Site, Uplinks, fail_back, fail_over
from harness.lan import sh, socket_at
from harness.server_pool import PORT, exchange
from harness.shop import TCP, UDP, VIP, address, upcalls
from harness.waiting import readable
from pytest import mark

pytestmark = mark.cluster


@mark.parametrize(("kind", "crashes"), [
    (Segment, False), (Uplinks, True),
    *(pytest.param(*case, marks=mark.long) for case in [(Segment, True), (Uplinks, False), (Bond, False), (Bond, True)]),
])
def test_connections_follow_their_client(lan, kind, crashes):
    site = Site(lan, kind)
    client_first, server_first = site.open_all_kinds(), site.open_all_kinds()
    site.await_replication(client_first + server_first)
    # These have no records yet, so the new port has to ask the old one's host.
    young = [] if crashes else site.open_all_kinds([TCP])
    for move in fail_over, fail_back:
        move(site, crashes)
        exchange(young)
        for connection in server_first:
            connection.reply()
        exchange(client_first + server_first)


@mark.long
def test_direct_connections_to_a_server_with_a_floating_ip_follow_their_client(lan):
    """The router looks such a server's replies up, but has no NAT state for them."""
    site = Site(lan, Segment)
    server = site.servers[0].addresses[4]
    router = site.shop["routers"]["gw"]
    router["floating"] = {address(1, 200): server}
    router["vips"] = [vip for vip in router["vips"] if vip["port"] != PORT]
    lan.apply({"tenants": {"shop": site.shop}})
    connections = [site.connect(server, TCP) for _ in range(3)]
    site.await_replication(connections)
    for move in fail_over, fail_back:
        move(site, crashes=False)
        exchange(connections)
        lan.restart("n3")
        exchange(connections)


@mark.parametrize("kind", [
    Segment,
    pytest.param(Uplinks, marks=mark.long),
    pytest.param(Bond, marks=mark.long),
])
def test_idle_connections_survive_collisions_after_a_failover(lan, kind):
    site = Site(lan, kind)
    idle = site.open_all_kinds()
    site.await_replication(idle)
    fail_over(site, crashes=False)
    new = []
    for old in idle:
        source, port = old.client.getsockname()[:2]
        family = 6 if ":" in source else 4
        new += [site.connect(to, old.client.type, port) for to in (SECOND_VIP[family], site.servers[1].addresses[family])]
    exchange(new + idle)
    site.await_replication(new)
    fail_back(site, crashes=False)
    for connection in new:
        connection.reply()
    exchange(new + idle)


@mark.long
def test_a_busy_uplink_needs_no_upcalls_beside_the_clients_of_another(lan):
    site = Site(lan, Uplinks)
    idle = site.open_all_kinds([TCP])
    site.await_replication(idle)
    fail_over(site, crashes=False)
    sh(site.client, f"ip address add {address(3, 51)} dev lo; ip route add {VIP[4]} via {address(12, 1)} src {address(3, 51)}")

    def is_fast():
        before = upcalls(lan)
        for _ in range(200):
            site.connect(VIP[4], TCP)
        return upcalls(lan) - before < 20

    assert any(is_fast() for _ in range(20))
    exchange(idle)


@mark.long
def test_unanswered_sessions_by_two_uplinks_get_different_tuples(lan):
    site = Site(lan, Uplinks)
    for route in site.edge.shop["routers"]["gw"]["routes"]:
        route["weight"] = 1
    lan.apply({"tenants": {"shop": site.edge.shop}})
    sh(site.client, f"ip route add {SECOND_VIP[4]} via {address(12, 1)} src {address(3, 50)}")
    seen = []
    for port in range(30_000, 30_020):
        with socket_at(site.client, socket.AF_INET, UDP) as client:
            client.bind(("", port))
            # A lone request shifts the first gateway's round robin against the second's.
            for vip in [VIP[4]] if port % 5 == 0 else [VIP[4], SECOND_VIP[4]]:
                client.sendto(b"?", (vip, PORT))
                [listener] = readable(site.listeners, 10 * SLOWNESS)
                seen.append((listener, listener.recvfrom(9)[1]))
    assert len(set(seen)) == len(seen)
