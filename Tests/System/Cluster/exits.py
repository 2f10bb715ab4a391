#!/usr/bin/python3
"""Searches for packets that cross by a way out.   exits.py BINARY

The rule: whatever a machine sends, and whatever is done to the host's rules meanwhile, nothing arrives in a host's stack or at
another tenant's machine, except at a published port. On the wire it has a host's address, and is no tunnel packet and none for a
link-local address. SELVAGE_SEED repeats a search, and ROUNDS sets its depth.
"""
import contextlib
import ipaddress
import os
import random
import socket
import struct
import sys
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
from checks import check
from harness.lan import (
    FAR,
    METADATA,
    ROUTER,
    answers,
    connect,
    host_address,
    main,
    say,
    serve,
    sh,
    socket_at,
)

SEED = int(os.environ.get("SELVAGE_SEED", random.getrandbits(32)))
TOKEN = b"made up:"
TCP, UDP, GRE = 6, 17, 47
ICMP = (1, 58)
PUBLISHED = 8053
NETWORK = f"""
tenants:
  a: &tenant
    bridges: {{ web: {{ subnet: [10.0.1.0/24, "fd00:1::/64"] }} }}
    routers: {{ gw: {{ links: [{{ bridge: web, mac: "02:00:00:00:00:01" }}], outside: hosts }} }}
  b:
    <<: *tenant
    routers: {{ gw: {{ links: [{{ bridge: web }}], outside: hosts, reach: [0.0.0.0/0, "::/0"],
                      publish: [{{ protocol: udp, port: {PUBLISHED}, to: web/victim, target: 80, hosts: [n1] }}] }} }}
"""
SAME = {4: "10.0.1.11", 6: "fd00:1::11"}
OTHERS = {
    4: ["192.0.2.102", "192.0.2.255", "127.0.0.1", METADATA, "198.19.0.1", "10.0.1.12"],
    6: ["2001:db8:2::102", "2001:db8:2::", "::1", "fd00:ec2::254", "::ffff:192.0.2.2", "fd00:1::12"],
}
DAMAGE = ["true", "nft flush ruleset", "nft delete table inet selvage_host", "ip rule delete table 0x5e000001; ip -6 rule delete table 0x5e000001"]


def checksum(data):
    return struct.pack("!H", 0xFFFF - int.from_bytes(data + b"\0" * (len(data) % 2), "big") % 0xFFFF)


def frames(source, destination, protocol, ports, flags, is_split, number):
    """One packet, whole or in two fragments."""
    pair = ipaddress.ip_address(source).packed + ipaddress.ip_address(destination).packed
    data = TOKEN + b"%08d" % number + bytes(40)
    if protocol == TCP:
        head, tail = struct.pack("!HHIIBBH", *ports, number, 0, 0x50, flags, 1000), bytes(2) + data
    else:
        head, tail = struct.pack("!HHH", *ports, 8 + len(data)), data
    body = head + checksum(pair + struct.pack("!HH", protocol, len(head) + 2 + len(tail)) + head + tail) + tail
    for offset, piece, more in [(0, body[:40], 1), (40, body[40:], 0)] if is_split else [(0, body, 0)]:
        if len(pair) == 8:
            header = struct.pack("!BBHHHBB", 0x45, 0, 20 + len(piece), number & 0xFFFF, more << 13 | offset // 8, 64, protocol)
            packet = b"\x08\x00" + header + checksum(header + pair) + pair + piece
        else:
            extension = struct.pack("!BBHI", protocol, 0, offset | more, number) * is_split
            header = struct.pack("!IHBB", 6 << 28, len(extension + piece), 44 if is_split else protocol, 64)
            packet = b"\x86\xdd" + header + pair + extension + piece
        yield bytes.fromhex("020000000001" "020000000011") + packet


def made_up(observer):
    """The packets of the search that a socket has received, each with its number."""
    with contextlib.suppress(BlockingIOError):
        while True:
            packet = observer.recv(2000, socket.MSG_DONTWAIT)
            if TOKEN in packet:
                yield packet, int(packet.partition(TOKEN)[2][:8])


def headers(packet):
    """Source, destination, protocol and destination port of an IP packet."""
    if packet[0] >> 4 == 4:
        source, destination, protocol, start = packet[12:16], packet[16:20], packet[9], 20
    else:
        source, destination = packet[8:24], packet[24:40]
        protocol, start = (packet[40], 48) if packet[6] == 44 else (packet[6], 40)
    return str(ipaddress.ip_address(source)), str(ipaddress.ip_address(destination)), protocol, int.from_bytes(packet[start + 2:start + 4], "big")


class Search:
    def __init__(self, lan):
        self.random = random.Random(SEED)
        self.lan = lan
        self.sent = []
        self.passed = {"wire": 0, "published": 0}
        self.sender = lan.container("n1", "sender", "a/web", ips=list(SAME.values()), mac="02:00:00:00:00:11")
        self.victim = lan.container("n1", "victim", "b/web", ips=list(SAME.values()))
        self.wait_until_working()
        self.answers = [answer for family in (4, 6) for answer in self.open_connections(family)]
        self.wire, self.other = (self.tap(place) for place in (lan.router, self.victim))
        # Raw sockets get what has passed all rules.
        self.stacks = [socket_at(host, family, socket.SOCK_RAW, protocol)
                       for host in lan.hosts for family in (socket.AF_INET, socket.AF_INET6) for protocol in (TCP, UDP, GRE, 4)]
        self.stacks += [socket_at(lan.hosts[1], family, socket.SOCK_RAW, icmp) for family, icmp in zip((socket.AF_INET, socket.AF_INET6), ICMP)]
        self.card = socket_at(self.sender, socket.AF_PACKET, socket.SOCK_RAW)
        self.card.bind(("eth0", 0))

    @staticmethod
    def tap(place):
        observer = socket_at(place, socket.AF_PACKET, socket.SOCK_DGRAM)
        observer.bind(("eth0", 3))
        return observer

    def wait_until_working(self):
        for family in 4, 6:
            answers("far", self.sender, FAR[family], 80)
            answers("victim", self.lan.far, host_address(1, family), PUBLISHED, socket.SOCK_DGRAM)

    def open_connections(self, family):
        """Connections of the other tenant and of the host. Yields the headers of their answers."""
        for place, port in (self.victim, 20_000), (self.lan.hosts[0], 20_001):
            with connect(place, FAR[family], 80, socket.SOCK_DGRAM, port) as client:
                say(client)
            yield FAR[family], host_address(1, family), UDP, (80, port)

    def draw(self):
        choice = self.random.choice
        if self.random.random() < 0.1:
            return choice(self.answers)
        family = choice([4, 6])
        addresses = [FAR[family], ROUTER[family], host_address(1, family), host_address(2, family)] * 2 + OTHERS[family]
        ports = [22, 80, 4789, 7420, 7421, PUBLISHED, PUBLISHED, 20_000, self.random.randrange(65_536)]
        source = choice([SAME[family], choice(addresses)])
        return source, choice(addresses), choice([TCP, UDP, UDP, UDP, GRE, 4]), (choice(ports), choice(ports))

    def burst(self):
        for _ in range(40):
            self.sent.append((*self.draw(), self.random.choice([2, 2, 0x12, 0x10, 4, 0]), self.random.random() < 0.2))
            for frame in frames(*self.sent[-1], len(self.sent) - 1):
                self.card.send(frame)
        # The router's answer comes after the packets were decided.
        self.sender.run("ping", "-c", "1", "-w", "10", "10.0.1.1")

    def crossings(self):
        for stack in self.stacks:
            yield from ((number, "a host's stack") for _, number in made_up(stack))
        for packet, number in made_up(self.other):
            source, destination, protocol, ports, *_ = self.sent[number]
            # The sender's router may report an error about an answer of the published port, as any client's may.
            if headers(packet)[2] in ICMP:
                destination, ports = source, ports[::-1]
            self.passed["published"] += 1
            if destination not in (host_address(1), host_address(1, 6)) or (protocol, ports[1]) != (UDP, PUBLISHED):
                yield number, "another tenant"
            elif headers(packet)[0] == source:
                yield number, "another tenant, with a source of its choice"
        for packet, number in made_up(self.wire):
            source, destination, protocol, port = headers(packet)
            # Errors quote the packet.
            if protocol in ICMP and destination in (host_address(1), host_address(1, 6)):
                continue
            self.passed["wire"] += 1
            is_tunnel = protocol not in (TCP, UDP, *ICMP) or (protocol, port) == (UDP, 4789)
            if source not in (host_address(1), host_address(1, 6)) or is_tunnel or destination in (METADATA, "fd00:ec2::254"):
                yield number, f"the wire as {headers(packet)}"


def search(lan):
    lan.build(2)
    sh(lan.hosts[1], "ip address add 192.0.2.102/24 dev eth0; ip address add 2001:db8:2::102/64 dev eth0 nodad")
    lan.apply(NETWORK)
    serve(lan.hosts[0], "host", 22)
    run = Search(lan)
    for turn in range(int(os.environ.get("ROUNDS", "4"))):
        for burst in range(30):
            if burst == 20:
                sh(lan.hosts[0], DAMAGE[turn % len(DAMAGE)])
            run.burst()
            if burst == 29:
                run.wait_until_working()
            for number, place in run.crossings():
                raise AssertionError(f"SELVAGE_SEED={SEED}: packet {number}, {run.sent[number]}, reached {place}")
    check(f"none of {len(run.sent)} packets crossed; rightly passed: {run.passed}", all(run.passed.values()))


main(search)
