"""Router SNAT for a workload that borrows a block of ports, so that the datapath translates its connections."""

import json
import os
import signal
import socket
import struct
import time
from itertools import product

from cluster import SLOWNESS
from harness.lan import sh, socket_at
from harness.segments import ACK, RST, SYN, send_segment
from harness.server_pool import FAMILIES, PORT, Connection, exchange
from harness.shop import PROTOCOLS, TCP, UDP, restart
from harness.uplink_site import CLIENT, SNAT, UPLINKS, UplinkSite
from harness.waiting import wait_until
from pytest import fixture, mark, param, raises

pytestmark = mark.cluster
TCP_CLOSE, TCP_REPAIR = 7, 19


@fixture
def site(lan):
    site = UplinkSite(lan, exits=(1, 3))
    site.enter_by(*UPLINKS)
    return site


@mark.parametrize("protocol", [TCP, UDP], ids=PROTOCOLS.get)
@mark.parametrize("family", [4, 6])
def test_connections_survive_uplink_changes_a_restart_and_a_migration(lan, site, family, protocol):
    # Rows translate the first connections, which must keep their ports when the workload gets a block.
    early = [site.connect_by_snat(family, protocol) for _ in range(5)]
    connections = early + site.open_with_lent_ports(family, protocol)
    for uplink in UPLINKS:
        site.enter_by(uplink)
        exchange(connections)
    restart(lan, "n3")
    await_path(site, family)
    exchange(connections)
    site.servers[0].migrate(lan, "shop/b2/server1", "n2")
    await_path(site, family)
    for connection in connections:
        connection.reply()
    connections += site.open_with_lent_ports(family, protocol)
    exchange(connections)


def test_young_connections_survive_a_restart(lan, site):
    """Only a crash of the userspace datapath takes their entries away before they have records."""
    await_block(site, 4)
    connections = [site.connect_by_snat(4, TCP) for _ in range(20)]
    if os.environ.get("DATAPATH") == "kernel":
        lan.processes["n3"].kill()
    restart(lan, "n3")
    exchange(connections)


def await_path(site, family):
    """UDP doesn't retransmit what a restart or a migration drops."""
    site.connect_by_snat(family, TCP)


def await_block(site, family):
    wait_until(lambda: site.connect_by_snat(family, TCP).seen[1] >= 33280, "a lent block", 20 * SLOWNESS)


@mark.parametrize("family", [4, 6])
def test_a_full_block_loses_no_syn(site, family):
    await_block(site, family)
    site.outside[family, TCP].listen(1000)
    before = repeated_syns(site.servers[0].place)
    connections = [site.connect_by_snat(family, TCP) for _ in range(400)]
    assert repeated_syns(site.servers[0].place) == before
    assert sum(one.seen[1] >= 33280 for one in connections) > 128
    exchange(connections)


@mark.parametrize("family", [4, 6])
def test_a_reconnect_keeps_the_port_that_its_server_has_in_time_wait(site, family):
    """The server could reject the SYN of another source port that got it."""
    def connect_all():
        connections = [site.connect_out(family, TCP, SNAT, source_port=port) for port in range(30_000, 30_012)]
        for connection in connections:
            connection.close_by_server()
        return [connection.seen for connection in connections]

    await_block(site, family)
    first = connect_all()
    # The kernel datapath's entries keep their ports once a sweep has found them idle.
    time.sleep(3 * SLOWNESS)
    assert connect_all() == first


@mark.long
def test_a_very_busy_client_gets_loans_and_repeats_no_syn(lan, site):
    sh(site.servers[0].place, "sysctl -q net.ipv4.ip_local_port_range='32768 60999'")
    await_block(site, 4)
    before = repeated_syns(site.servers[0].place)
    connections = site.open_with_loans(4)
    for _ in range(4000):
        site.connect_by_snat(4, TCP).close_by_server()
    assert repeated_syns(site.servers[0].place) == before
    site.servers[0].migrate(lan, "shop/b2/server1", "n2")
    exchange(connections)


def repeated_syns(place):
    names, values = (line.split() for line in sh(place, "cat /proc/net/netstat").splitlines()[:2])
    return int(values[names.index("TCPSynRetrans")])


def test_rows_serve_when_no_larger_block_is_free(lan):
    site = UplinkSite(lan, snat_ports="30720-34815")
    # The sockets stay open, so each session has its own source port.
    sessions = [site.connect_by_snat(4, UDP) for _ in range(1400)]
    assert len({one.seen for one in sessions}) == 1400
    assert sum(one.seen[1] >= 32768 for one in sessions) > 800
    assert any(one.seen[1] < 32768 for one in sessions[-100:])
    exchange(sessions[::10])


@mark.parametrize("family", [4, 6])
def test_dns_queries_take_the_fast_path(site, family):
    assert site.is_fast(lambda: site.connect_out(family, UDP, SNAT, 53))


def test_trace_names_the_path_and_the_owner(lan, site):
    def trace(protocol, source_port, port):
        packet = f"{protocol} {site.servers[0].addresses[4]}:{source_port} > {CLIENT[4]}:{port}"
        return lan.ask("n3", "trace", "shop/b2/server1", packet)

    session = site.open_with_lent_ports(4, UDP)[0]
    assert "fast path" in trace("udp", 50_000, 443) and "one of the lent block" in trace("udp", 50_000, 443)
    assert "slow path" in trace("udp", 50_000, PORT)

    def has_owner():
        exchange([session])
        return "a conntrack entry owns the connection" in trace("udp", session.client.getsockname()[1], 443)

    wait_until(has_owner, "the session's record", 20 * SLOWNESS)


@mark.parametrize("family", [4, 6])
def test_state_names_the_workload_behind_the_port_of_a_closed_connection(lan, site, family):
    def borrowers(port):
        end = f"{SNAT[4]}:{port}" if family == 4 else f"[{SNAT[6]}]:{port}"
        answer = json.loads(lan.ask("n1", "state", end, "--host", "n1", "--json"))
        return [lent["client"] for lent in answer["n1"]["lent"]]

    await_block(site, family)
    connection = site.connect_by_snat(family, TCP)
    connection.close_by_server()
    wait_until(lambda: borrowers(connection.seen[1]) == [site.servers[0].addresses[family]], "the block's row", 10 * SLOWNESS)
    assert borrowers(60_000) == []


def test_a_block_avoids_the_ports_of_vips_and_forwards(site):
    router = site.shop["routers"]["gw"]
    router["vips"].append({"address": SNAT[4], "protocol": "tcp", "port": "33290-33420", "pool": "www"})
    router["nat"].insert(0, {"destination": SNAT[4], "protocol": "tcp", "destinationPort": "33500-33600", "action": "dnat 10.0.2.11-10.0.2.12"})
    site.apply()
    await_block(site, 4)
    ports = [site.connect_by_snat(4, TCP).seen[1] for _ in range(200)]
    assert sum(port > 33600 for port in ports) > 20


def test_a_busy_workload_keeps_one_udp_port_toward_all_high_ports(site):
    stun = site.connect_out(4, UDP, SNAT)
    site.open_with_lent_ports(4, UDP)
    peer = site.listen(site.client, 4, UDP, CLIENT[4], 41641)
    stun.client.sendto(b"?", peer.getsockname())
    assert peer.recvfrom(9)[1] == stun.seen


@mark.parametrize("family", [4, 6])
def test_fragments_pass_a_session_with_a_lent_port(site, family):
    replied, requested = site.open_with_lent_ports(family, UDP)[:2]
    replied.server.sendto(bytes(4000), replied.seen)
    assert len(replied.client.recv(5000)) == 4000
    requested.client.send(bytes(4000))
    assert requested.server.recvfrom(5000) == (bytes(4000), requested.seen)
    exchange([replied, requested])


@mark.parametrize("family", [4, 6])
@mark.parametrize("fill", [UplinkSite.open_with_lent_ports, param(UplinkSite.open_with_loans, marks=mark.long)], ids=["block", "loan"])
def test_a_client_reconnects_from_one_port_while_its_node_restarts(lan, family, fill):
    """The SYN and the ACK must get the same external port, although rows have one connection and an entry has the next."""
    site = UplinkSite(lan, exits=(1,))
    site.enter_by(1)

    def connect():
        client = socket_at(site.servers[0].place, FAMILIES[family], TCP)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.settimeout(30 * SLOWNESS)
        client.bind(("", 41_000))
        client.connect((CLIENT[family], PORT))
        connection = Connection(client, *site.outside[family, TCP].accept())
        connection.server.settimeout(30 * SLOWNESS)
        exchange([connection])
        return connection

    def close(connection):
        connection.server.close()
        assert connection.client.recv(9) == b""
        connection.client.shutdown(socket.SHUT_WR)
        wait_until(lambda: connection.client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0] == TCP_CLOSE, "the close", 30 * SLOWNESS)
        connection.client.close()

    close(connect())
    fill(site, family)
    # Conntrack's entry and the rows of the first connection may still take the next one.
    connection = connect()
    site.await_replication([connection])
    lan.processes["n3"].terminate()
    lan.processes["n3"].wait()
    # The client forgets the connection, as at a reboot. The server closes its end unheard.
    for end in connection.client, connection.server:
        end.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)
        end.close()
    # A silent host keeps the restarted node's zones closed for a second.
    lan.processes["n2"].send_signal(signal.SIGSTOP)
    try:
        lan.start("n3")
        connect()
    finally:
        lan.processes["n2"].send_signal(signal.SIGCONT)


@mark.parametrize("family", [4, 6])
def test_privileged_source_ports_stay_privileged(site, family):
    site.open_with_lent_ports(family)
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
    connections = site.open_with_lent_ports(4)
    site.await_replication(connections)
    rules = site.shop["routers"]["gw"]["nat"]
    rules.insert(0, {**rules[0], "action": "snat 10.0.8.6"})
    site.apply()
    exchange(connections)
    site.connect_out(4, TCP, {4: "10.0.8.6"})


def test_path_mtu_discovery_reaches_the_client(site):
    connection = site.open_with_lent_ports(4)[0]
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
    connection = site.open_with_lent_ports(4)[0]
    sniffer = socket_at(site.servers[0].place, socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP)
    sniffer.settimeout(SLOWNESS)

    def next_source_port():
        return int.from_bytes(sniffer.recv(2000)[20:22], "big")

    for flags in SYN, SYN | ACK, ACK, RST:
        send_segment(site.client, (CLIENT[4], PORT + 1), connection.seen, flags)
    with raises(TimeoutError):
        while next_source_port() == PORT:
            pass
    connection.reply()
    assert next_source_port() == PORT
