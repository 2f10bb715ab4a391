"""Two tenants behind one uplink, with default settings. Neither can use up what the other needs."""

import json
import re
import socket
import struct
import time
from types import SimpleNamespace

import hosts
import pytest
from cluster import SLOWNESS
from harness.lan import answers, ask, connect, say, sh, socket_at
from harness.shop import TCP, UDP, VM, both
from harness.waiting import wait_until
from pytest import mark, param

pytestmark = mark.cluster
NUMBERS = {"game": 1, "bank": 2}
IP_PKTINFO = 8
TCP_REPAIR = 19
# Requests in flight. Socket buffers and the node's queues hold that many, so none is lost to overload.
WINDOW = 16


def floating_ip(tenant):
    return f"203.0.{NUMBERS[tenant]}.11"


def vip(tenant):
    return f"203.0.{NUMBERS[tenant]}.10"


def tenant_of(vm):
    number = NUMBERS[vm.name]
    transfer = {"address": f"100.65.{number}.2/24", "peer": f"100.65.{number}.1/24"}
    return {
        "securityGroups": {"web": {"in": both(port=[8080, 8081])}},
        "pools": {"www": {"members": [vm.addresses[4]]}},
        "bridges": {"b": {"subnet": [f"10.0.{number}.0/24", f"fd00:{number}::/64"], "ports": {"vm": vm.port}}},
        "routers": {"gw": {
            "links": ["b", {"router": "provider/edge", "name": "wan", **transfer}],
            "routes": [{"to": "0.0.0.0/0", "via": f"100.65.{number}.1"}],
            "floating": {floating_ip(vm.name): {"target": vm.addresses[4], "port": "wan"}},
            "vips": both(address=vip(vm.name), port=[8080, 8081], pool="www"),
        }},
    }


@pytest.fixture
def site(lan):
    """The uplink and game's server are on n1, and bank's server is on n2. Clients can have any address in 172.16.0.0/12."""
    lan.build(2)
    internet = lan.places["internet"] = hosts.Place()
    internet.cable("eth0", lan.places["n1"], "uplink")
    sh(lan.places["n1"], "ip link set uplink up")
    sh(internet, """ip link set eth0 up; ip address add 100.64.0.1/30 dev eth0
        ip route add default via 100.64.0.2; ip route add local 172.16.0.0/12 dev lo""")
    servers = {name: VM(lan, name, f"n{number}", number, 11, security="web") for name, number in NUMBERS.items()}
    for vm in servers.values():
        sh(lan.places[vm.host], f"ip link set {vm.interface} mtu 1450")
    tenants = {name: tenant_of(vm) for name, vm in servers.items()}
    routes = [{"to": f"203.0.{number}.0/24", "via": f"100.65.{number}.2"} for number in NUMBERS.values()]
    tenants["provider"] = {"routers": {"edge": {
        "ports": {"up": {"host": "n1", "interface": "uplink", "address": "100.64.0.2/30"}},
        "routes": [*routes, {"to": "0.0.0.0/0", "via": "100.64.0.1"}],
    }}}
    lan.apply({"tenants": tenants})
    for name in NUMBERS:
        answers(name, internet, vip(name), 8080)
    return SimpleNamespace(lan=lan, internet=internet, servers=servers, tenants=tenants)


def exchange_datagrams(site, tenant, address, count, size=1, clients=None):
    """Sends `count` requests, each from the next of `clients` addresses. A lost request or reply raises TimeoutError."""
    with socket_at(site.internet, socket.AF_INET, UDP) as client, socket_at(site.servers[tenant].place, socket.AF_INET, UDP) as server:
        server.bind(("", 8081))
        for end in client, server:
            end.settimeout(10 * SLOWNESS)
        for first in range(0, count, WINDOW):
            window = range(first, min(first + WINDOW, count))
            for number in window:
                source = struct.pack("!I", 0xAC100001 + number % (clients or count))
                client.sendmsg([bytes(size)], [(socket.SOL_IP, IP_PKTINFO, bytes(4) + source + bytes(4))], 0, (address, 8081))
            for _ in window:
                server.sendto(*server.recvfrom(9000))
            for _ in window:
                data, sender = client.recvfrom(9000)
                assert (len(data), sender) == (size, (address, 8081))


def capacity_alarms(site):
    return [alarm for host in ("n1", "n2") for alarm in site.lan.alarms(host, "capacity")]


# Each of game's clients takes two conntrack entries on n1, so 600,000 overflow the table.
@mark.heavy
@mark.parametrize(("frontend", "count"), [
    param(floating_ip, 70_000, id="floating-ip"),
    param(vip, 200_000, id="vip", marks=[mark.long, mark.alone]),
    param(floating_ip, 600_000, id="overflow", marks=[mark.long, mark.alone]),
])
def test_many_clients_of_one_tenant_leave_room_for_another(site, frontend, count):
    doors = [(address, 8080, TCP) for address in (vip("bank"), floating_ip("bank"))] * 10
    held = [connect(site.internet, *door) for door in doors]
    assert all(say(client).startswith("bank") for client in held)
    exchange_datagrams(site, "game", frontend("game"), count)
    assert all(say(client).startswith("bank") for client in held)
    assert all(ask(site.internet, *door).startswith("bank") for door in doors)
    assert capacity_alarms(site) == []


@mark.long
@mark.alone
def test_many_open_connections_of_one_tenant_leave_room_for_another(site):
    kept = []
    with socket_at(site.servers["game"].place, socket.AF_INET, TCP) as listener:
        listener.bind(("", 8081))
        listener.listen()
        for number in range(200_000):
            client = socket_at(site.internet, socket.AF_INET, TCP)
            client.settimeout(10 * SLOWNESS)
            client.bind((socket.inet_ntoa(struct.pack("!I", 0xAC100001 + number)), 0))
            client.connect((vip("game"), 8081))
            ends = client, listener.accept()[0]
            if number % 100 == 0:
                kept.append(ends)
                continue
            # In repair mode a socket closes without a packet, so the connection stays open for the network.
            for end in ends:
                end.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)
                end.close()
    for client, server in kept:
        server.send(b"!")
        assert client.recv(1) == b"!"
    assert ask(site.internet, vip("bank"), 8080).startswith("bank")
    assert capacity_alarms(site) == []


@mark.heavy
@mark.parametrize("count", [10_000, param(500_000, marks=[mark.long, mark.alone])])
def test_fragments_pass_for_as_long_as_they_are_sent(site, count):
    exchange_datagrams(site, "bank", vip("bank"), count, size=2000, clients=10)
    assert answers("game", site.internet, vip("game"), 8080, UDP, size=2000)


@mark.long
@mark.alone
def test_fragments_keep_their_next_hop_resolved(site):
    """An unused neighbor expires within 45 seconds, and only a few packets can wait for it then."""

    def parked():
        return re.findall(r"parked +\d+", site.lan.ask("n2", "datapath", "--host", "n2"))

    # The peer's own ARP requests would refresh its entry, at random times.
    sh(site.internet, "ip neighbor change 100.64.0.2 dev eth0 nud permanent")
    before, end = parked(), time.monotonic() + 55
    while time.monotonic() < end:
        exchange_datagrams(site, "bank", vip("bank"), 160, size=6000, clients=1)
        time.sleep(0.2)
    assert parked() == before


def test_a_quota_is_a_hard_limit_with_an_alarm(site):
    site.tenants["game"]["limits"] = {"natMappings": 20}
    site.lan.apply({"tenants": site.tenants})
    held = []
    with pytest.raises(TimeoutError):
        while len(held) <= 20:
            held.append(connect(site.internet, vip("game"), 8080))
    assert held and all(say(client).startswith("game") for client in held)
    assert ask(site.internet, vip("bank"), 8080).startswith("bank")
    wait_until(lambda: capacity_alarms(site), "the alarm")
    assert "tenant game has reached its quota `natMappings`" in json.dumps(capacity_alarms(site))
    trace = site.lan.ask("n1", "trace", "provider/edge/up", f"tcp from 172.16.0.1 to {vip('game')}:8080")
    assert "its quota `natMappings`" in trace


def test_a_full_packet_queue_shows_in_an_alarm_and_in_a_trace(site):
    """A later fragment waits for its first one, which has the ports that NAT needs."""
    addresses = socket.inet_aton("172.16.0.1") + socket.inet_aton(vip("game"))

    def flood():
        for identification in range(1, 300):
            header = struct.pack("!BBHHHBBH", 0x45, 0, 0, identification, 100, 64, socket.IPPROTO_UDP, 0) + addresses
            sender.sendto(header + bytes(64), (vip("game"), 0))
        return capacity_alarms(site)

    with socket_at(site.internet, socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as sender:
        alarms = wait_until(flood, "the alarm", pause=0.3)
    assert "tenant provider has reached the limit of packets that wait" in json.dumps(alarms)
    assert "the limit of packets that wait" in site.lan.ask("n1", "trace", "provider/edge/up", f"udp from 172.16.0.1 to {vip('game')}:8080")
    assert "limit of" not in site.lan.ask("n1", "trace", "game/b/vm", "icmp to 10.0.1.1")
    assert ask(site.internet, vip("bank"), 8080).startswith("bank")
