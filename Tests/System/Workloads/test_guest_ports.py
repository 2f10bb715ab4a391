"""The port of a guest on a host bridge stays with its guest while an operator works on the cluster."""

import json
import shutil

import hosts
import pytest
from cluster import SLOWNESS, Refused
from harness.lan import sh
from harness.waiting import wait_until
from pytest import fixture, mark

pytestmark = [mark.cluster, mark.needs("nft")]
BRIDGE = {"subnet": "10.0.1.0/24", "hostBridge": "vmbr10", "guestRetention": 0}


def ports(lan):
    return {port["name"]: port for port in json.loads(lan.ask("n1", "get", "ports", "--json"))}


def plug(lan, host, interface):
    """Connects a guest that no hypervisor claims, and returns the name of its port."""
    lan.places[interface] = hosts.Place()
    lan.places[host].cable(interface, lan.places[interface], "eth0")
    sh(lan.places[host], f"ip link set {interface} master vmbr10")
    name = f"shop/lan/{interface}"
    wait_until(lambda: ports(lan).get(name, {}).get("host") == host, f"the port of {interface}", 30 * SLOWNESS)
    return name


@fixture
def guest(lan):
    lan.build(2)
    lan.apply({"tenants": {"shop": {"bridges": {"lan": BRIDGE}}}})
    wait_until(lambda: sh(lan.places["n2"], "ip link show vmbr10"), "the host bridge")
    return plug(lan, "n2", "veth1")


def wait_until_unbound(lan, port):
    wait_until(lambda: "host" not in ports(lan).get(port, {}), "the end of the binding", 30 * SLOWNESS)


def test_a_restore_keeps_the_ports_of_hosts_that_rejoin_later(lan, guest, work):
    before = ports(lan)[guest]
    lan.ask("n1", "cluster", "snapshot", "save", work / "backup.snap")
    for host in "n1", "n2":
        lan.kill(host)
        shutil.rmtree(lan.data(host))
    lan.run("cluster", "snapshot", "restore", work / "backup.snap", *lan.place("n1"))
    lan.start("n1")
    wait_until(lan.leader, "a leader", 20 * SLOWNESS)
    wait_until_unbound(lan, guest)

    newcomer = plug(lan, "n1", "veth2")
    assert ports(lan)[newcomer]["addresses"] != before["addresses"]
    lan.join("n2", "n1")
    wait_until(lambda: ports(lan).get(guest, {}).get("host") == "n2", "the guest's binding", 30 * SLOWNESS)
    after = ports(lan)[guest]
    assert (after["addresses"], after["created"]) == (before["addresses"], before["created"])


def test_the_ports_of_a_removed_node_last_until_its_host_is_deleted(lan, guest):
    lan.ask("n1", "cluster", "remove", "n2", "--force")
    wait_until_unbound(lan, guest)
    assert guest in ports(lan)
    lan.ask("n1", "delete", "host", "n2")
    wait_until(lambda: guest not in ports(lan), "the port's deletion", 30 * SLOWNESS)


def test_migrate_leaves_a_guest_to_its_hypervisor(lan, guest):
    assert "with its hypervisor" in str(pytest.raises(Refused, lan.ask, "n1", "migrate", guest, "n1").value)
    assert ports(lan)[guest]["host"] == "n2"
