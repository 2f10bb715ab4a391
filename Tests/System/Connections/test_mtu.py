"""No packet vanishes for its size: it arrives, its sender learns the MTU, or its drop is counted."""

import json
import re
import socket
import subprocess
import threading
from itertools import product

import hosts
import pytest
from cluster import SLOWNESS
from harness.lan import answers, connect, host_address, sh, socket_at
from harness.shop import UDP, VM, address, subnets
from harness.waiting import wait_until
from pytest import mark, param

pytestmark = mark.cluster
FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}
# The IP and ICMP headers of a ping.
HEADERS = {4: 28, 6: 48}
TOO_BIG = "larger than the path MTU"
NIC_NETWORK = 5


def ping(place, destination, size, *, may_fragment=False):
    """Sends one IP packet of this size. Returns "reply", the MTU that an ICMP error reports, or None."""
    family = 6 if ":" in destination else 4
    sh(place, f"ip -{family} route flush cache")
    options = ["-c1", f"-W{SLOWNESS}", "-M", "dont" if may_fragment else "do", "-s", str(size - HEADERS[family])]
    done = subprocess.run(place.command("ping", *options, destination), capture_output=True, text=True, check=False)
    reported = re.search(r"(?:Frag needed|Packet too big).*mtu ?= ?(\d+)", done.stdout)
    return "reply" if done.returncode == 0 else reported and int(reported[1])


def expect_mtu(place, destination, mtu, too_large):
    """Hosts need a few seconds to learn of each other's MTUs."""
    wait_until(lambda: ping(place, destination, 100) == "reply", f"a reply from {destination}")
    wait_until(lambda: ping(place, destination, too_large) == mtu, f"an error with MTU {mtu} for {destination}", 15 * SLOWNESS)
    wait_until(lambda: ping(place, destination, mtu) == "reply", f"a full-size reply from {destination}", 15 * SLOWNESS)
    if ":" not in destination:
        wait_until(lambda: ping(place, destination, too_large, may_fragment=True) == "reply", f"fragments to {destination}", 5 * SLOWNESS)


def download(client, server, family):
    """Returns the number of bytes that arrive, of a million."""
    sh(server.place, f"ip -{family} route flush cache")
    with socket_at(server.place, FAMILIES[family]) as listener:
        listener.bind((server.addresses[family], 0))
        listener.listen()

        def send():
            with listener.accept()[0] as connection:
                connection.sendall(bytes(1_000_000))

        threading.Thread(target=send, daemon=True).start()
        with connect(client.place, *listener.getsockname()[:2], seconds=10 * SLOWNESS) as connection:
            return sum(len(data) for data in iter(lambda: connection.recv(65_536), b""))


def set_mtu(lan, vm, mtu):
    sh(vm.place, f"ip link set eth0 mtu {mtu}")
    sh(lan.places[vm.host], f"ip link set {vm.interface} mtu {mtu}")


def device_on_nic(lan, host, network, number):
    """A physical device at the spare NIC eth1 of a host."""
    device = lan.places["device"] = hosts.Place()
    device.cable("eth0", lan.places[host], "eth1")
    sh(lan.places[host], "ip link set eth1 up")
    sh(device, f"""ip address add {address(network, number)}/24 dev eth0; ip address add {address(network, number, 6)}/64 dev eth0 nodad
        ip route add default via {address(network, 1)}; ip route add default via {address(network, 1, 6)}""")
    return device


def router_with_nic(host):
    port = {"host": host, "interface": "eth1", "address": [f"{address(NIC_NETWORK, 1)}/24", f"{address(NIC_NETWORK, 1, 6)}/64"]}
    return {"links": ["b1"], "ports": {"nic": port}}


def bridge(*vms, **settings):
    return {"subnet": subnets(1), "ports": {vm.name: vm.port for vm in vms}, **settings}


def drops(lan, host):
    metrics = lan.get(host, "/metrics")[1].decode()
    return sum(float(count) for count in re.findall(rf'reason="{TOO_BIG}".*}} (\S+)', metrics))


@mark.parametrize("narrow", [param(["n1"], id="one-nic"), param(["n1", "n2"], id="all-nics", marks=mark.long), param([], id="route", marks=mark.long)])
def test_an_underlay_below_the_configured_mtu(lan, narrow):
    lan.build(2)
    vms = VM(lan, "a", "n1", 1, 11), VM(lan, "b", "n2", 1, 12)
    lan.apply({"tenants": {"shop": {"bridges": {"b1": bridge(*vms)}}}})
    for host in narrow:
        sh(lan.places[host], "ip link set eth0 mtu 1400")
    if not narrow:
        sh(lan.places["n1"], f"ip route add {host_address(2)} dev eth0 mtu 1400")
    assert "mtu to 1400" in lan.alarm("n1", "tunnels", "the route to n2 has an MTU of 1400")["remedy"]
    for (sender, receiver), family in product((vms, vms[::-1]), FAMILIES):
        wait_until(lambda sender=sender, to=receiver.addresses[family]: ping(sender.place, to, 1450) == 1350, "an error with the MTU")
        assert download(receiver, sender, family) == 1_000_000
    assert "the path MTU is 1350" in lan.ask("n2", "trace", "b", f"icmp to {vms[0].addresses[6]} length 1450")

    lan.apply({"mtu": 1400, "tenants": {}})
    lan.calm("n1", "tunnels")


@mark.long
def test_ipv6_passes_an_underlay_that_leaves_less_than_its_minimum_mtu(lan):
    lan.build(2)
    client, server = VM(lan, "a", "n1", 1, 11), VM(lan, "b", "n2", 1, 12)
    lan.apply({"tenants": {"shop": {"bridges": {"b1": bridge(client, server)}}}})
    for host in lan.hosts:
        sh(host, "ip link set eth0 mtu 1280")
    for family, mtu in (4, 1230), (6, 1280):
        wait_until(lambda family=family, mtu=mtu: ping(server.place, client.addresses[family], 1450) == mtu, "an error with the MTU")
        assert download(client, server, family) == 1_000_000


def test_init_adopts_a_small_mtu_and_join_warns_of_a_smaller_one(lan):
    def run_on(host, mtu, *command):
        arguments = lan.place(host)
        sh(lan.places[host], f"ip link set eth0 mtu {mtu}")
        return subprocess.run(lan.places[host].command(lan.binary, "cluster", *command, *arguments), capture_output=True, text=True, check=True).stderr

    assert "the cluster's mtu setting is 1450" in run_on("n1", 1450, "init")
    lan.start("n1")
    wait_until(lan.leader, "a leader")
    assert re.search(r"^mtu: 1450$", lan.ask("n1", "export"), re.MULTILINE)
    assert "MTU" not in run_on("n2", 1450, "join", lan.ask("n1", "cluster", "token"))
    assert "an MTU of 1400, but the cluster's tunnels are configured for 1450" in run_on("n3", 1400, "join", lan.ask("n1", "cluster", "token"))


def test_jumbo_packets_meet_a_nic_of_1500_bytes(lan):
    lan.build(2)
    for host in "n1", "n2":
        subprocess.run(["ip", "link", "set", f"to-{host}", "mtu", "9000"], check=True)
        sh(lan.places[host], "ip link set eth0 mtu 9000")
    vms = VM(lan, "near", "n1", 1, 11), VM(lan, "far", "n2", 1, 12)
    for vm in vms:
        set_mtu(lan, vm, 8950)
    device_on_nic(lan, "n1", NIC_NETWORK, 2)
    lan.apply({"mtu": 9000, "tenants": {"shop": {"bridges": {"b1": bridge(*vms)}, "routers": {"gw": router_with_nic("n1")}}}})
    for vm, family in product(vms, FAMILIES):
        expect_mtu(vm.place, address(NIC_NETWORK, 2, family), 1500, too_large=3000)
    for vm in vms:
        assert "the path MTU is 1500" in lan.ask(vm.host, "trace", vm.name, f"icmp to {address(NIC_NETWORK, 2, 6)} length 3000")

    sh(lan.places["n1"], "ip link set eth1 mtu 9000")
    sh(lan.places["device"], "ip link set eth0 mtu 9000")
    for vm in vms:
        wait_until(lambda vm=vm: ping(vm.place, address(NIC_NETWORK, 2), 8950) == "reply", "jumbo frames at the NIC")


@mark.needs("nft")
@mark.parametrize(("host", "mtu"), [("n1", 1450), param("n1", 1388, marks=mark.long), param("n2", 1388, marks=mark.long)])
def test_large_packets_from_outside_reach_a_container_on_a_host_bridge(lan, host, mtu):
    lan.build(2)
    device = device_on_nic(lan, "n1", NIC_NETWORK, 2)
    declared = {"veth1": {"address": [address(1, 11), address(1, 11, 6)]}}
    lan.apply({"tenants": {"shop": {"bridges": {"b1": bridge(hostBridge="br5", workloads=declared)}, "routers": {"gw": router_with_nic("n1")}}}})
    wait_until(lambda: sh(lan.places[host], "ip link show br5"), "the host bridge")
    guest = lan.places["guest"] = hosts.Place()
    guest.cable("eth0", lan.places[host], "veth1")
    sh(lan.places[host], f"ip link set veth1 mtu {mtu} master br5 up")
    sh(guest, f"""ip link set eth0 mtu {mtu}; ip address add {address(1, 11)}/24 dev eth0; ip address add {address(1, 11, 6)}/64 dev eth0 nodad
        ip route add default via {address(1, 1)}; ip route add default via {address(1, 1, 6)}""")
    # The port learns its MAC from the guest's first frame.
    wait_until(lambda: ping(guest, address(1, 1), 100) == "reply", "the guest's port")
    for family in FAMILIES:
        expect_mtu(device, address(1, 11, family), mtu, too_large=mtu + 18)


@pytest.fixture
def bridged_device(lan):
    """A device with an MTU of 1500 at an L2 gateway of n1, and VMs of 1450 on both hosts."""
    lan.build(2)
    vms = VM(lan, "near", "n1", 1, 11), VM(lan, "far", "n2", 1, 12)
    for vm in vms:
        set_mtu(lan, vm, 1450)
    device = device_on_nic(lan, "n1", 1, 99)
    settings = bridge(*vms)
    settings["ports"]["wall"] = {"host": "n1", "interface": "eth1"}
    lan.apply({"tenants": {"shop": {"bridges": {"b1": settings}}}})
    return device, vms


def test_a_bridge_reports_or_counts_what_it_cannot_deliver(lan, bridged_device):
    device, vms = bridged_device
    for vm in vms:
        for family in FAMILIES:
            wait_until(lambda to=vm.addresses[family]: ping(device, to, 1450) == "reply", "a full-size reply")
            assert ping(device, vm.addresses[family], 1500) == 1450
        before = drops(lan, vm.host)
        assert ping(device, vm.addresses[4], 1500, may_fragment=True) is None
        wait_until(lambda vm=vm, before=before: drops(lan, vm.host) > before, f"a counted drop on {vm.host}")
        assert ping(device, vm.addresses[4], 1450) == "reply"
    assert TOO_BIG in json.dumps(json.loads(lan.ask("n1", "observe", "--dropped", "--json")))


def test_a_sender_with_a_security_group_learns_that_its_fragments_are_too_large(lan):
    lan.build(2)
    client, server = VM(lan, "client", "n1", 1, 11, security="closed"), VM(lan, "server", "n2", 2, 11)
    set_mtu(lan, client, 1500)
    bridges = {"b1": bridge(client), "b2": bridge(server, subnet=subnets(2))}
    lan.apply({"tenants": {"shop": {"securityGroups": {"closed": {}}, "bridges": bridges, "routers": {"gw": {"links": list(bridges)}}}}})
    for family in FAMILIES:
        answers("server", client.place, server.addresses[family], 8080, UDP, size=4000)


@mark.long
def test_a_restarted_node_withdraws_an_mtu_that_no_longer_holds(lan):
    lan.build(2)
    client, server = VM(lan, "client", "n1", 1, 11), VM(lan, "server", "n2", 1, 12)
    set_mtu(lan, server, 1300)
    lan.apply({"tenants": {"shop": {"bridges": {"b1": bridge(client, server)}}}})
    wait_until(lambda: ping(client.place, server.addresses[4], 1450) == 1300, "an error with the MTU")
    lan.kill("n2")
    set_mtu(lan, server, 1450)
    lan.start("n2")
    wait_until(lambda: ping(client.place, server.addresses[4], 1450) == "reply", "a full-size reply", 15 * SLOWNESS)
