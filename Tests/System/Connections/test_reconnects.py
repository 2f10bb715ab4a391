"""A client reboots, and connects again from the same ports. The later connection must win against the state of the dead one."""

import socket

import pytest
from harness import uplink_site
from harness.edges import Bond, Segment, Site, Uplinks, fail_back, fail_over
from harness.segments import ACK, FIN, send_segment
from harness.server_pool import PORT, exchange
from harness.shop import TCP, VIP, address
from harness.uplink_site import UplinkSite
from pytest import mark

pytestmark = mark.cluster
TCP_REPAIR = 19


def forget(connection):
    """Closes the client's socket without a packet. Returns its destination and source port."""
    ends = connection.client.getpeername()[0], connection.client.getsockname()[1]
    connection.client.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)
    connection.client.close()
    return ends


@mark.parametrize(("kind", "crashes"), [
    (Uplinks, True),
    *(pytest.param(*case, marks=mark.long) for case in [(Uplinks, False), (Segment, True), (Segment, False), (Bond, True)]),
])
def test_a_reconnect_keeps_its_port_and_survives_the_failback(lan, kind, crashes):
    site = Site(lan, kind)
    # NFS clients use such ports. An odd number for each VIP has some reconnects reach the same member, and some the other.
    ports = iter(range(700, 800))
    destinations = [*VIP.values(), *site.servers[0].addresses.values()]
    dead = [site.connect(destination, TCP, next(ports)) for destination in destinations for _ in range(5)]
    site.await_replication(dead)
    site.await_journal(dead, "n1")
    fail_over(site, crashes)
    ends = [forget(connection) for connection in dead]
    later = [site.connect(destination, TCP, port) for destination, port in ends[::2] + ends[1::2]]
    assert [connection.seen[1] for connection in later] == [connection.client.getsockname()[1] for connection in later]
    # The dead connections' records have the same ports, so only a further connection shows that a sweep has run.
    site.await_replication([site.connect(VIP[4], TCP)])
    fail_back(site, crashes)
    exchange(later)


@mark.parametrize("flags", [ACK, FIN | ACK], ids=["ack", "fin"])
def test_a_stray_segment_is_no_later_connection(lan, flags):
    """It comes in by another gateway, for another VIP of the same server."""
    site = UplinkSite(lan)
    others = [address(8, 81, family) for family in uplink_site.VIP]
    site.shop["routers"]["gw"]["vips"] += [{"address": vip, "protocol": "tcp", "port": PORT, "pool": "www"} for vip in others]
    site.apply()
    site.enter_by(1)
    connections = [site.connect(vip, TCP) for vip in uplink_site.VIP.values()]
    if flags & FIN:
        site.await_replication(connections)
    site.enter_by(3)
    for connection, vip in zip(connections, others):
        send_segment(site.client, connection.client.getsockname()[:2], (vip, PORT), flags)
    # Two sweeps: one records the segment's rows, and by the next, that record has reached the connection's host.
    for _ in range(2):
        site.await_replication([site.connect(uplink_site.VIP[4], TCP)], host="n1")
    site.enter_by(1)
    for connection in connections:
        connection.reply()
    exchange(connections)
