"""Router SNAT for a busy workload, which borrows ports so that flows translate its connections."""

import socket
from itertools import product

from cluster import SLOWNESS
from harness.lan import sh, socket_at
from harness.server_pool import FAMILIES, PORT, Connection, exchange
from harness.shop import TCP, UDP, restart
from harness.uplink_site import CLIENT, SNAT, UPLINKS, UplinkSite
from pytest import fixture, mark, raises

pytestmark = mark.cluster


@fixture
def site(lan):
    site = UplinkSite(lan, exits=(1, 3))
    site.enter_by(*UPLINKS)
    return site


def open_with_loans(site, family):
    """Returns connections whose ports are lent."""
    assert site.is_fast(lambda: site.connect_out(family, TCP, SNAT))
    connections = [site.connect_out(family, TCP, SNAT) for _ in range(40)]
    lent = [one for one in connections if one.seen[1] >= 32768]
    assert len(lent) >= 10
    return lent


@mark.parametrize("family", [4, 6])
def test_connections_survive_uplink_changes_a_restart_and_a_migration(lan, site, family):
    quiet = [site.connect_out(family, TCP, SNAT) for _ in range(5)]
    connections = quiet + open_with_loans(site, family)
    for uplink in UPLINKS:
        site.enter_by(uplink)
        exchange(connections)
    restart(lan, "n3")
    exchange(connections)
    site.servers[0].migrate(lan, "shop/b2/server1", "n2")
    for connection in connections:
        connection.reply()
    connections += open_with_loans(site, family)
    exchange(connections)


@mark.parametrize("family", [4, 6])
def test_privileged_source_ports_stay_privileged(site, family):
    open_with_loans(site, family)
    for protocol, port in product((TCP, UDP), (123, 700, 1023)):
        with socket_at(site.servers[0].place, FAMILIES[family], protocol) as client:
            client.settimeout(10 * SLOWNESS)
            client.bind(("", port))
            client.connect((CLIENT[family], PORT))
            client.send(b"?")
            listener = site.outside[family, protocol]
            server, seen = listener.accept() if protocol == TCP else (listener, listener.recvfrom(9)[1])
            assert seen[0] == SNAT[family] and seen[1] < 1024
            Connection(client, server, seen).reply()


def test_a_reply_to_a_privileged_port_passes_a_forward_of_all_ports(site):
    router = site.shop["routers"]["gw"]
    router["floating"] = {}
    router["nat"].insert(0, {"destination": SNAT[4], "action": f"dnat {site.servers[1].addresses[4]}"})
    site.shop["securityGroups"]["web"]["in"].append({"protocol": "udp"})
    site.apply()
    with socket_at(site.servers[0].place, FAMILIES[4], UDP) as client:
        client.settimeout(10 * SLOWNESS)
        client.bind(("", 123))
        client.connect((CLIENT[4], PORT))
        client.send(b"?")
        server = site.outside[4, UDP]
        Connection(client, server, server.recvfrom(9)[1]).reply()


def test_connections_keep_their_address_when_another_rule_takes_over(site):
    connections = open_with_loans(site, 4)
    site.await_replication(connections)
    rules = site.shop["routers"]["gw"]["nat"]
    rules.insert(0, {**rules[0], "action": "snat 10.0.8.6"})
    site.apply()
    exchange(connections)
    site.connect_out(4, TCP, {4: "10.0.8.6"})


def test_path_mtu_discovery_reaches_the_client(site):
    connection = open_with_loans(site, 4)[0]
    # The peer reports that large segments don't fit, as a router on the path would.
    sh(site.client, """nft 'table ip t { chain in { type filter hook input priority 0; tcp dport 9000 ip length > 1200 drop; }; }'""")
    sniffer = socket_at(site.client, socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x0800))
    sniffer.settimeout(10 * SLOWNESS)
    connection.client.sendall(bytes(1300))
    while len(packet := sniffer.recv(2000)) < 1300:
        pass
    error = bytearray(b"\x03\x04\0\0\0\0" + (1200).to_bytes(2, "big") + packet[:48])
    error[2:4] = (0xFFFF - int.from_bytes(error, "big") % 0xFFFF).to_bytes(2, "big")
    socket_at(site.client, socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP).sendto(error, (SNAT[4], 0))
    received = 0
    while received < 1300:
        received += len(connection.server.recv(2000))


def test_a_lent_port_admits_only_replies(site):
    connection = open_with_loans(site, 4)[0]
    sniffer = socket_at(site.servers[0].place, socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP)
    sniffer.settimeout(SLOWNESS)
    sender = socket_at(site.client, socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP)
    sender.bind((CLIENT[4], 0))

    def send(source_port, flags):
        segment = bytearray(source_port.to_bytes(2, "big") + connection.seen[1].to_bytes(2, "big") + bytes(8) + bytes([0x50, flags, 1]) + bytes(5))
        pseudo_header = socket.inet_aton(CLIENT[4]) + socket.inet_aton(SNAT[4]) + bytes([0, 6, 0, 20])
        segment[16:18] = (0xFFFF - int.from_bytes(pseudo_header + segment, "big") % 0xFFFF).to_bytes(2, "big")
        sender.sendto(segment, (SNAT[4], 0))

    def next_source_port():
        return int.from_bytes(sniffer.recv(2000)[20:22], "big")

    for flags in 0x02, 0x12, 0x10, 0x04:
        send(PORT + 1, flags)
    with raises(TimeoutError):
        while next_source_port() == PORT:
            pass
    connection.reply()
    assert next_source_port() == PORT
