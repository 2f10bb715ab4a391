"""Workloads that ran on a host start there again without quorum, and the majority wins afterwards."""

import json
import subprocess
import time

import hosts
import pytest
from cluster import SLOWNESS, Refused
from harness.lan import answers, ask, connect, say, serve, sh
from harness.shop import VM, address, tenant
from harness.waiting import wait_until
from pytest import mark

pytestmark = mark.cluster
BRIDGE = "shop/b1"


def link(host, state):
    subprocess.run(["ip", "link", "set", f"to-{host}", state], check=True)


def ports(lan, host):
    listed = json.loads(lan.ask(host, "get", "ports", "--device", BRIDGE, "--json"))
    return {port["name"].split("/")[2]: port for port in listed}


def start_container(lan, host, name, container_id, **runtime):
    """A runtime that names its container, and gives it a new ID at each start."""
    lan.places[container_id] = hosts.Place()
    place = lan.cni("ADD", host, container_id, BRIDGE, **runtime, **{"io.kubernetes.cri.pod-annotations": {"selvage.name": name}})
    serve(place, container_id, 80)
    return place


def start_guest(lan, host, name, interface, number):
    """Creates a guest's interface. Returns the guest, and a function that connects it as libvirt does."""
    if interface in sh(lan.places[host], "ip -brief link"):
        sh(lan.places[host], f"ip link delete {interface}")
    guest = lan.machine(host, interface, f"52:54:00:00:01:{number}", f"{address(1, number)}/24")
    lan.places[f"guest {guest.process.pid}"] = guest
    serve(guest, name, 80)

    def plug():
        request = {"port": f"{BRIDGE}/{name}", "migrates": True, "keep": 0}
        status, reply = lan.request(host, "PUT", f"/v1/interfaces/{interface}", request, timeout=60)[:2]
        assert status == 200, reply

    return guest, plug


def site(lan, count):
    lan.build(count)
    client = VM(lan, "client", "n1", 1, 11, security="web")
    shop = tenant([client])
    shop["bridges"]["b1"]["ports"] |= {name: {"address": f"{address(1, number)}/24"} for name, number in (("one", 21), ("two", 22))}
    lan.apply({"tenants": {"shop": shop}})
    return client.place


def test_workloads_start_again_while_the_other_host_is_off(lan):
    client = site(lan, 2)
    published = {"portMappings": [{"hostPort": 8000, "containerPort": 80, "protocol": "tcp"}]}
    start_container(lan, "n1", "www", "first", **published)
    for name, interface, number in ("one", "vnet0", 21), ("two", "vnet1", 22):
        start_guest(lan, "n1", name, interface, number)[1]()
        answers(name, client, address(1, number), 80)
    before = ports(lan, "n1")
    www = before["www"]["addresses"][0].split("/")[0]

    link("n2", "down")
    lan.kill("n2")
    lan.cni("DEL", "n1", "first", BRIDGE)
    start_container(lan, "n1", "www", "second", **published)
    answers("second", client, www, 80)
    answers("second", lan.far, "192.0.2.1", 8000)

    # The guests come back in the other order. The first one must not get the port that its interface's name had.
    sh(lan.places["n1"], "ip link delete vnet1")
    impostor, plug = start_guest(lan, "n1", "two", "vnet0", 22)
    wait_until(lambda: "isn't the one that was connected" in lan.ask("n1", "status", "--json"), "the refusal of vnet0", 20 * SLOWNESS)
    assert ask(impostor, address(1, 11), 8080) is None
    plug()
    start_guest(lan, "n1", "one", "vnet1", 21)[1]()
    lan.restart("n1")
    connections = {}
    for name, server in ("one", address(1, 21)), ("two", address(1, 22)), ("second", www):
        answers(name, client, server, 80)
        connections[name] = connect(client, server, 80)

    with pytest.raises(Refused, match="no quorum"):
        start_container(lan, "n1", "new", "third")
    began = time.monotonic()
    with pytest.raises(Refused, match="no quorum"):
        start_container(lan, "n1", "new", "fourth")
    assert time.monotonic() - began < 4 * SLOWNESS, "the refusal waited for a leader"

    link("n2", "up")
    lan.start("n2")
    wait_until(lambda: ports(lan, "n2")["one"]["interface"] == "vnet1", "the commit", 30 * SLOWNESS)
    after = ports(lan, "n2")
    assert {name: port.get("addresses") for name, port in after.items()} == {name: port.get("addresses") for name, port in before.items()}
    assert after["two"]["interface"] == "vnet0" and after["www"]["interface"] != before["www"]["interface"]
    assert all(say(connection).startswith(name) for name, connection in connections.items())
    wait_until(lambda: lan.ask("n1", "status", "--strict"), "a healthy cluster", 30 * SLOWNESS)


@mark.long
def test_the_majority_wins(lan):
    client = site(lan, 3)
    start_container(lan, "n3", "www", "first")
    start_guest(lan, "n3", "one", "vnet0", 21)[1]()
    link("n3", "down")
    lan.cni("DEL", "n3", "first", BRIDGE)
    container = start_container(lan, "n3", "www", "second")
    guest, plug = start_guest(lan, "n3", "one", "vnet3", 21)
    plug()
    answers("one", container, address(1, 21), 80)

    wait_until(lambda: lan.ask("n1", "unbind", f"{BRIDGE}/one") or True, "a leader of the majority", 30 * SLOWNESS)
    start_guest(lan, "n2", "one", "vnet0", 21)[1]()
    lan.ask("n1", "delete", "port", f"{BRIDGE}/www")
    link("n3", "up")
    wait_until(lambda: len(lan.alarms("n3", "lost-port")) == 2, "an alarm for each loser", 30 * SLOWNESS)
    assert ports(lan, "n3")["one"]["host"] == "n2" and "www" not in ports(lan, "n3")
    answers("one", client, address(1, 21), 80)
    for loser in container, guest:
        wait_until(lambda loser=loser: ask(loser, address(1, 11), 8080) is None, "the loser's disconnection", 20 * SLOWNESS)

    lan.cni("DEL", "n3", "second", BRIDGE)
    sh(lan.places["n3"], "ip link delete vnet3")
    lan.calm("n3", "lost-port")
