"""A port without `mac` follows its workload's MAC."""

from harness.lan import answers, sh
from harness.shop import VM, tenant
from harness.waiting import wait_until
from pytest import fixture, mark

pytestmark = mark.cluster
NEW_MAC = "52:54:00:00:01:99"


@fixture
def workloads(lan):
    """A client, and a server that has changed its MAC after its port learned the first one."""
    lan.build(1)
    client, server = VM(lan, "client", "n1", 1, 11), VM(lan, "server", "n1", 1, 12)
    del server.port["mac"]
    lan.apply({"tenants": {"shop": tenant([client, server])}})
    sh(server.place, "ping -c1 -W1 10.0.1.1 || true")
    wait_until(lambda: lan.get("n1", "/v1/ports/shop/b1/server")[1]["mac"] == server.mac, "the learned MAC")
    sh(server.place, f"ip link set eth0 address {NEW_MAC}")
    return client, server


def test_an_arp_request_replaces_the_learned_mac(lan, workloads):
    client, server = workloads
    sh(server.place, "ping -c1 -W1 10.0.1.1 || true")
    wait_until(lambda: lan.get("n1", "/v1/ports/shop/b1/server")[1]["mac"] == NEW_MAC, "the new MAC")
    answers("server", client.place, server.addresses[4], 8080)


@mark.long
@mark.xfail(reason="the node replies to ARP with the learned MAC, so nobody asks the workload for its new one", raises=AssertionError, strict=True)
def test_a_silent_workload_is_reachable_at_its_new_mac(workloads):
    client, server = workloads
    answers("server", client.place, server.addresses[4], 8080)
