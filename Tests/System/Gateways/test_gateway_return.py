"""A gateway host that boots after a crash attracts no traffic before it can forward it."""

import time

import pytest
from cluster import SLOWNESS
from harness.gateway_site import GatewaySite
from harness.lan import connect
from harness.shop import UDP
from harness.waiting import wait_until
from pytest import mark, param

pytestmark = [mark.cluster, mark.needs("bird")]


class Requests:
    """Ten requests a second on each path. Each is a new UDP session, so no retransmission hides a loss."""

    def __init__(self, site, *names):
        self.paths, self.rounds = {name: site.paths[name] for name in names}, []

    def send_until(self, condition, what):
        def send_round():
            if condition():
                return True
            clients = {name: connect(*path, UDP) for name, path in self.paths.items()}
            for client in clients.values():
                client.send(b"?")
            self.rounds.append(clients)
            return False

        wait_until(send_round, what, 60 * SLOWNESS, pause=0.1)

    def send(self, count):
        total = len(self.rounds) + count
        self.send_until(lambda: len(self.rounds) == total, f"{count} requests")

    def check(self):
        deadline = time.monotonic() + 5 * SLOWNESS

        def has_reply(client):
            client.settimeout(max(0, deadline - time.monotonic()))
            try:
                return client.recv(99)
            except OSError:
                return False

        lost = {name: [number for number, clients in enumerate(self.rounds) if not has_reply(clients[name])] for name in self.paths}
        assert self.rounds
        assert not any(lost.values()), f"of {len(self.rounds)} requests on each path, these got no reply: {lost}"


@pytest.fixture
def site(lan):
    site = GatewaySite(lan)
    site.power_off()
    return site


@mark.parametrize(("paths", "change"), [
    param(["uplink", "uplink SNAT"], None, id="same-macs", marks=mark.alone),
    param(["uplink", "uplink SNAT"], "new MACs", id="new-macs", marks=mark.long),
    param(["uplink", "uplink SNAT"], "late NIC", id="late-nic", marks=mark.long),
])
def test_uplinks_lose_no_request(site, paths, change):
    requests = Requests(site, *paths)
    site.boot(has_new_mac=change == "new MACs")
    if change != "late NIC":
        site.add_uplink(1, has_new_mac=change == "new MACs")
    site.lan.start("n1", wait=False)
    if change == "late NIC":
        requests.send(30)
        site.add_uplink(1)
    requests.send_until(lambda: site.next_hops() == ("n1", "n2"), "the route through n1")
    requests.send(30)
    requests.check()


@mark.long
@mark.parametrize("has_new_mac", [param(False, id="same-macs"), param(True, id="new-macs")])
def test_a_shared_nic_loses_no_request_while_it_stands_by(site, has_new_mac):
    requests, before = Requests(site, "shared NIC"), len(site.lan.log("n1"))
    site.boot(has_new_mac)
    site.add_uplink(1, has_new_mac)
    site.lan.start("n1", wait=False)
    requests.send_until(lambda: "L2 gateway port is up" in site.lan.log("n1")[before:], "the return of the port")
    # The handover itself drops frames until the switch has seen the new port's RARP frame.
    requests.rounds.pop()
    site.await_gateways("n1", "n2")
    requests.check()
