"""Connections through a provider's router with several uplinks, ECMP and asymmetric return."""

import signal
import socket
import struct
from itertools import product

import pytest
from cluster import SLOWNESS
from harness.lan import FAR, ask, sh, socket_at
from harness.server_pool import FAMILIES, PORT, exchange
from harness.shop import TCP, UDP, VM, subnets
from harness.uplink_site import FLOATING, UPLINKS, VIP, UplinkSite
from harness.waiting import readable, wait_until
from pytest import mark, param

pytestmark = mark.cluster
KINDS = [(family, protocol) for family in FAMILIES for protocol in (TCP, UDP) for _ in range(3)]


@mark.parametrize("exits", [pytest.param((1, 2, 3), id="ecmp"), pytest.param((3,), id="asymmetric")])
def test_connections_survive_a_change_of_uplink(lan, exits):
    site = UplinkSite(lan, exits)
    site.enter_by(1)
    inbound = [site.connect(frontend[family], protocol) for family, protocol in KINDS for frontend in (VIP, FLOATING)]
    outbound = [site.connect_out(*kind) for kind in KINDS]
    site.await_replication([one for one in inbound if one.client.getpeername()[0] in VIP.values()])
    for uplink in 2, 3, 1:
        site.enter_by(uplink)
        exchange(inbound + outbound)


@mark.long
@mark.parametrize("family", FAMILIES)
def test_a_connection_moves_to_the_uplink_of_a_closed_one_with_the_same_ports(lan, family):
    site = UplinkSite(lan)
    site.enter_by(1)
    closed = site.connect(VIP[family], TCP, source_port=30_000)
    closed.server.close()
    assert closed.client.recv(9) == b""
    closed.client.close()
    site.shop["pools"]["www"]["members"] = [{"workload": "b2/server2"}]
    site.apply()
    site.enter_by(3)
    successor = site.connect(VIP[family], TCP, source_port=30_000)
    site.await_replication([successor], "n1")
    # By the time that a later record is there, n1 has acted on this one.
    site.await_replication([later := site.connect(VIP[family], TCP)], "n1")
    site.enter_by(1)
    exchange([successor, later])


def packet_too_big(family, protocol, source, destination):
    """The ICMP error about a packet between two socket addresses. The kernel computes the checksum of ICMPv6."""
    addresses = b"".join(socket.inet_pton(FAMILIES[family], end[0]) for end in (source, destination))
    number = socket.IPPROTO_TCP if protocol == TCP else socket.IPPROTO_UDP
    ports = struct.pack("!HH4x", source[1], destination[1])
    if family == 6:
        return struct.pack("!BBHIIHBB", 2, 0, 0, 1300, 6 << 28, 1400, number, 64) + addresses + ports
    header = with_checksum(struct.pack("!BBHHHBBH", 0x45, 0, 1440, 0, 0x4000, 64, number, 0) + addresses, 10)
    return with_checksum(struct.pack("!BBHI", 3, 4, 0, 1300) + header + ports, 2)


def with_checksum(data, offset):
    checksum = -sum(struct.unpack(f"!{len(data) // 2}H", data)) % 0xFFFF
    return data[:offset] + struct.pack("!H", checksum) + data[offset + 2:]


def test_packet_too_big_reaches_the_server_by_any_uplink(lan):
    """ECMP hashes an ICMP error by its own header, so it needn't take its connection's uplink."""
    site = UplinkSite(lan)
    for family, protocol, uplink in product(FAMILIES, (TCP, UDP), UPLINKS):
        icmp = socket.IPPROTO_ICMP if family == 4 else socket.IPPROTO_ICMPV6
        for server, frontend in zip(site.servers, (VIP[family], FLOATING[family]), strict=True):
            site.enter_by(1)
            connection = site.connect(frontend, protocol)
            site.enter_by(uplink)
            with socket_at(server.place, FAMILIES[family], socket.SOCK_RAW, icmp) as receiver:
                receiver.settimeout(10 * SLOWNESS)
                with socket_at(site.client, FAMILIES[family], socket.SOCK_RAW, icmp) as sender:
                    sender.sendto(packet_too_big(family, protocol, (frontend, PORT), connection.client.getsockname()), (frontend, 0))
                quote = packet_too_big(family, protocol, (server.addresses[family], PORT), connection.seen)[-16:]
                while quote not in receiver.recv(999):
                    pass
            site.enter_by(1)
            exchange([connection])


def test_replies_find_a_route_when_their_uplink_loses_its_own(lan):
    site = UplinkSite(lan)
    site.enter_by(3)
    inbound = [site.connect(frontend[family], protocol) for family, protocol in KINDS for frontend in (VIP, FLOATING)]
    site.edge["routes"] = [route for route in site.edge["routes"] if not route["via"].startswith(("10.0.13.", "fd00:13:"))]
    site.apply()
    for connection in inbound:
        connection.reply()
    exchange(inbound)


def test_replies_keep_their_nat_while_their_gateway_stalls(lan):
    """The connections are too young to be replicated. A reply with another source would make its client reset the connection."""
    site = UplinkSite(lan)
    site.enter_by(3)
    connections = [site.connect(VIP[family], TCP) for family in FAMILIES for _ in range(3)]

    def was_sent_twice_or_received(connection):
        retransmissions = connection.server.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 8)[2]
        return retransmissions >= 2 or readable([connection.client, connection.server], 0)

    lan.processes["n2"].send_signal(signal.SIGSTOP)
    try:
        wait_until(lambda: "down" in [tunnel["state"] for tunnel in lan.get("n3", "/v1/node/tunnels")[1]], "the tunnel's failure")
        site.enter_by(1)
        for connection in connections:
            connection.server.send(b"!")
        wait_until(lambda: all(map(was_sent_twice_or_received, connections)), "the replies' retransmission")
        site.enter_by(3)
    finally:
        lan.processes["n2"].send_signal(signal.SIGCONT)
    for connection in connections:
        assert connection.client.recv(9) == b"!"
    exchange(connections)


@mark.long
@mark.parametrize("exits", [pytest.param((1, 2, 3), id="ecmp"), pytest.param((1, 2), id="asymmetric")])
def test_inbound_connections_need_no_upcalls(lan, exits):
    site = UplinkSite(lan, exits)
    site.enter_by(*UPLINKS)
    assert site.is_fast(lambda: site.connect(VIP[4], TCP))
    assert site.is_fast(lambda: site.connect(FLOATING[4], TCP))
    assert site.is_fast(lambda: site.connect(FLOATING[6], UDP))


def test_outbound_connections_need_no_upcalls_and_use_all_routes(lan):
    site = UplinkSite(lan, exits=(1, 3))
    site.enter_by(*UPLINKS)
    before = site.received()
    assert site.is_fast(lambda: site.connect_out(4, TCP))
    assert site.is_fast(lambda: site.connect_out(6, UDP))
    assert all(site.received()[uplink] > before[uplink] + 100 for uplink in (1, 3))


@mark.needs("bird")
def test_bgp_status_names_a_family_without_a_peer(lan):
    lan.build(1)
    lan.places["n1"].cable("eth1", lan.router, "up1")
    lan.router.run("ip", "link", "set", "up1", "up")
    networks = ["172.20.0.0/24", "fd00:20::/64"]

    def status_with(*peers):
        uplink = {"host": "n1", "interface": "eth1", "address": ["100.64.1.2/30", "2001:db8:64::2/64"],
                  "peers": [{"address": address, "as": 65100} for address in peers]}
        router = {"links": ["lan"], "ports": {"up": uplink}, "bgp": {"as": 65001, "announce": networks}}
        lan.apply({"tenants": {"shop": {"bridges": {"lan": {"subnet": networks}}, "routers": {"gw": router}}}})
        return wait_until(lambda: all(word in (text := lan.ask("n1", "bgp", "status")) for word in (*peers, *networks)) and text, "the peers")

    assert "add an IPv4 peer" in status_with("2001:db8:64::1")
    assert "why:" not in status_with("2001:db8:64::1", "100.64.1.1")


@mark.needs("bird")
@mark.parametrize(("daemon", "session", "has_ipv4"), [
    ("bird", 6, True),
    param("bird", 4, True, marks=mark.long), param("bird", 6, False, marks=mark.long),
    param("frr", 6, True, marks=mark.long), param("frr", 4, True, marks=mark.long),
])
def test_one_session_carries_both_families(lan, work, daemon, session, has_ipv4):
    lan.build(1)
    lan.places["n1"].cable("eth1", lan.router, "up1")
    own, upstream = {4: "100.64.1.2", 6: "2001:db8:64::2"}, {4: "100.64.1.1", 6: "2001:db8:64::1"}
    sh(lan.router, f"ip link set up1 up; ip address add {upstream[6]}/64 dev up1 nodad" + f"; ip address add {upstream[4]}/30 dev up1" * has_ipv4)
    policy = "import all; export where source = RTS_STATIC;"
    (work / "upstream.conf").write_text(f"""router id 192.0.2.254; protocol device {{}}
        protocol static {{ ipv4; route 0.0.0.0/0 blackhole; }}; protocol static {{ ipv6; route ::/0 blackhole; }}
        protocol kernel {{ ipv4 {{ export where source = RTS_BGP; }}; }}; protocol kernel {{ ipv6 {{ export where source = RTS_BGP; }}; }}
        protocol bgp {{ local as 65100; neighbor {own[session]} as 65001; connect retry time 1; error wait time 1, 2;
            ipv4 {{ {policy} extended next hop {"off" if has_ipv4 else "on"}; }}; ipv6 {{ {policy} }}; }}""")
    lan.router.run("bird", "-c", work / "upstream.conf", "-s", work / "upstream.sock")
    vm = VM(lan, "vm", "n1", 1, 11)
    uplink = {"host": "n1", "interface": "eth1", "daemon": daemon, "address": [f"{own[6]}/64", *[f"{own[4]}/30"] * has_ipv4],
              "peers": [{"address": upstream[session], "as": 65100, "bothFamilies": True, "bfd": False}]}
    router = {"links": ["b1"], "ports": {"up": uplink}, "bgp": {"as": 65001, "announce": subnets(1)}}
    lan.apply({"tenants": {"shop": {"bridges": {"b1": {"subnet": subnets(1), "ports": {"vm": vm.port}}}, "routers": {"gw": router}}}})
    for family in FAR:
        wait_until(lambda family=family: ask(lan.far, vm.addresses[family], 8080) == f"vm {FAR[family]}", f"IPv{family} routes", 40)
    assert "why:" not in lan.ask("n1", "bgp", "status")
