"""A node that falls behind delays new flows. It drops packets only in a flood, and only those of the flooding port."""

import socket
from collections import Counter

import psutil
from cluster import DATAPATH, SLOWNESS
from harness.lan import answers, sh, socket_at
from harness.shop import UDP, VM, tenant
from harness.waiting import wait_until
from pytest import mark

pytestmark = [mark.cluster, mark.long]
# A stopped node is also a stopped userspace datapath.
__test__ = DATAPATH == "kernel"
SO_RCVBUFFORCE = 33


def deliver_after_a_pause(lan, datagrams):
    """Returns the datagrams that were sent and received, by sender. The quiet one sends every 50th, and the last."""
    lan.build(1)
    busy, quiet, server = (VM(lan, name, "n1", 1, number) for number, name in enumerate(("busy", "quiet", "server"), 11))
    shop = tenant([busy, quiet, server])
    # The rule keeps the flows of earlier traffic from matching the datagrams.
    shop["chains"] = {"audit": [{"protocol": "udp", "destinationPort": 9000, "action": "log"}]}
    shop["bridges"]["b1"]["inbound"] = "audit"
    lan.apply({"tenants": {"shop": shop}})
    for client in busy, quiet:
        answers("server", client.place, server.addresses[4], 8080)
        sh(client.place, f"ip neighbor replace {server.addresses[4]} lladdr {server.mac} dev eth0")
    receiver, *senders = (socket_at(vm.place, socket.AF_INET, UDP) for vm in (server, busy, quiet))
    receiver.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 8 << 20)
    receiver.settimeout(10 * SLOWNESS)
    receiver.bind(("", 9000))

    payloads = [b"busy" if number % 50 else b"quiet" for number in range(datagrams)] + [b"last"]
    node = psutil.Process(lan.processes["n1"].pid)
    node.suspend()
    try:
        wait_until(lambda: all(psutil.Process(thread.id).status() == psutil.STATUS_STOPPED for thread in node.threads()), "the node's pause")
        for payload in payloads:
            senders[payload != b"busy"].sendto(payload, (server.addresses[4], 9000))
    finally:
        node.resume()

    received = Counter()
    while not received[b"last"]:
        received[receiver.recv(9)] += 1
    return Counter(payloads), received


def test_a_backlog_is_served_whole(lan):
    sent, received = deliver_after_a_pause(lan, 1600)
    assert received == sent


def test_a_flood_costs_only_its_own_port(lan):
    sent, received = deliver_after_a_pause(lan, 6000)
    assert received[b"quiet"] == sent[b"quiet"]
    assert received[b"busy"] < sent[b"busy"]
