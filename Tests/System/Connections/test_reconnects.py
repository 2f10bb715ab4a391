"""A client reboots, and connects again from the same ports. The later connection must win against the state of the dead one."""

import socket

import pytest
from harness.edges import Bond, Segment, Site, Uplinks, fail_back, fail_over
from harness.server_pool import exchange
from harness.shop import TCP, VIP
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
