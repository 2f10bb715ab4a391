"""`nic` names a Linux bridge that has the host's address and guests of its own, as Proxmox's vmbr0 does."""

import subprocess
from pathlib import Path

import hosts
import pytest
from cluster import SLOWNESS
from harness.lan import ROUTER, answers, connect, host_address, say, sh
from harness.shop import UDP, VM, both, subnets
from harness.waiting import wait_until
from pytest import fixture, mark

pytestmark = mark.cluster
OWN, VIP, STATION = "192.0.2.50", "192.0.2.80", "192.0.2.81"


def add_bridge_with_guest(lan, number):
    host, guest = lan.places[f"n{number}"], hosts.Place()
    lan.places[f"guest{number}"] = guest
    guest.cable("eth0", host, "guest")
    sh(host, f"""ip link add vmbr0 up address $(ip -brief link show eth0 | awk '{{print $3}}') type bridge
        ip address flush dev eth0; ip link set eth0 master vmbr0; ip link set guest master vmbr0 up
        ip address add {host_address(number)}/24 dev vmbr0; ip route add default via {ROUTER[4]}""")
    sh(guest, f"ip address add 192.0.2.{100 + number}/24 dev eth0")
    return guest


@fixture
def site(lan):
    lan.build(2)
    guests = {f"n{number}": add_bridge_with_guest(lan, number) for number in (1, 2)}
    server, station = VM(lan, "server", "n2", 1, 11), VM(lan, "station", "n2", 2, 11, leased=True, address=f"{STATION}/24")
    sh(station.place, f"ip address add {STATION}/24 dev eth0")
    shared = {host: {"host": host, "nic": "vmbr0", "segment": "lan"} for host in guests}
    lan.apply({"tenants": {"shop": {
        "pools": {"www": {"members": [server.addresses[4]]}},
        "bridges": {"b1": {"subnet": subnets(1), "ports": {"server": server.port}}, "lan": {"ports": shared | {"station": station.port}}},
        "routers": {"gw": {"links": ["b1", {"bridge": "lan", "address": f"{OWN}/24"}], "vips": both(address=VIP, port=8080, pool="www")}},
    }}})
    return guests


def floods(lan, guest, address):
    """Whether an unrelated guest receives most of an upload to the overlay."""
    def received():
        return int(sh(guest, "awk '/eth0/ { print $3 }' /proc/net/dev"))

    before = received()
    with connect(lan.router, address, 8080, seconds=5 * SLOWNESS) as client:
        for _ in range(200):
            say(client)
    return received() - before > 100


def active_host(lan):
    claims = [host for host in lan.processes if "52:54:00:00:02:0b" in sh(lan.places[host], "bridge fdb show dev vmbr0")]
    return claims[0] if len(claims) == 1 else None


def test_other_guests_do_not_get_the_overlays_traffic(lan, site):
    for _ in range(2):
        for address, name in (VIP, "server"), (STATION, "station"):
            for client in lan.router, *site.values(), *lan.hosts:
                answers(name, client, address, 8080)
            for guest in site.values():
                wait_until(lambda guest=guest, address=address: not floods(lan, guest, address), "the end of the flooding", 5 * SLOWNESS)
        active = wait_until(lambda: active_host(lan), "FDB entries on one host")
        for enabled, port in ("true", "n2" if active == "n1" else "n1"), ("false", active):
            lan.ask("n1", "set", "port", f"shop/lan/{port}", f"enabled={enabled}", "--wait")
        wait_until(lambda active=active: active_host(lan) not in (None, active), "the move of the FDB entries")


def test_fragments_pass_a_bridge_with_br_netfilter(lan, site):
    if not Path("/proc/sys/net/bridge").exists() and subprocess.run(["modprobe", "br_netfilter"], check=False).returncode:
        pytest.skip("needs br_netfilter")
    for host in lan.hosts:
        sh(host, """sysctl -q net.bridge.bridge-nf-call-iptables=1
            nft 'table inet own { chain forward { type filter hook forward priority 0; ct state invalid drop; }; }'""")
    for address, name in (VIP, "server"), (STATION, "station"):
        sh(lan.router, f"ip route add {address} dev eth0 mtu 1450")
        answers(name, lan.router, address, 8080, UDP, size=3000)
