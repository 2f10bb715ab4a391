#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A machine of frames.sh. It sends a frame for each line of its input, and prints the words in the frames it gets.

Usage: frames.py [UDP_PORT | all]...     all: also frames that this machine's stack doesn't accept
"""

import argparse
import ipaddress
import os
import re
import select
import socket
import struct
import sys

GRE, UDP, ICMPV6 = 47, 17, 58
ALL_TYPES = 3


def checksum(data):
    data += bytes(len(data) % 2)
    total = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return struct.pack("!H", ~total & 0xFFFF)


def packed(address):
    return ipaddress.ip_address(address).packed


def ip_packet(source, destination, protocol, payload):
    """The EtherType and the packet."""
    ends = packed(source) + packed(destination)
    if ":" in source:
        return b"\x86\xdd" + struct.pack("!IHBB", 6 << 28, len(payload), protocol, 255) + ends + payload
    head = struct.pack("!BBHIBB", 0x45, 0, 20 + len(payload), 0, 64, protocol)
    return b"\x08\x00" + head + checksum(head + ends) + ends + payload


def summed(source, destination, protocol, message, offset):
    """The message with its checksum filled in."""
    pseudo = packed(source) + packed(destination) + struct.pack("!HH", protocol, len(message))
    return message[:offset] + checksum(pseudo + message) + message[offset + 2 :]


def send(options):
    """Sends one frame past this machine's own stack."""
    link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    link.bind(("eth0", 0))
    own = link.getsockname()[4]
    source, destination, word = options.source, options.destination, f"<{options.word}>".encode()
    if options.advertise:
        message = b"\x88\0\0\0\xa0\0\0\0" + packed(options.advertise) + b"\x02\x01" + own
        packet = ip_packet(source, destination, ICMPV6, summed(source, destination, ICMPV6, message, 2))
    elif options.gre:
        packet = ip_packet(source, destination, GRE, b"\x20\x00\x65\x58\0\0\0\x10" + word)
    else:
        message = struct.pack("!HHHH", *options.ports, 8 + len(word), 0) + word
        packet = ip_packet(source, destination, UDP, summed(source, destination, UDP, message, 6))
    link.send(bytes.fromhex(options.mac.replace(":", "")) + own + bytes.fromhex(options.tags) + packet)


def parse(line):
    parser = argparse.ArgumentParser()
    for name in ("word", "mac", "source", "destination"):
        parser.add_argument(name)
    parser.add_argument("--ports", type=int, nargs=2, default=[4000, 7000])
    parser.add_argument("--tags", default="", help="VLAN tags, as hexadecimal bytes")
    parser.add_argument("--gre", action="store_true")
    parser.add_argument("--advertise", metavar="ADDRESS", help="a neighbor advertisement")
    return parser.parse_args(line.split())


def receiver(port):
    if port == "all":
        return socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_TYPES))
    end = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    end.bind(("::", int(port)))
    return end


def receive(end):
    data, sender = end.recvfrom(2048)
    if end.family == socket.AF_PACKET and sender[2] == socket.PACKET_OUTGOING:
        return
    origin = "on the wire" if end.family == socket.AF_PACKET else f"from port {sender[1]}"
    for word in re.findall(rb"<[a-z0-9-]+>", data):
        print(word.decode(), origin, flush=True)


def main():
    ends = [receiver(port) for port in sys.argv[1:]]
    print("ready", flush=True)
    while True:
        for end in select.select([sys.stdin, *ends], [], [])[0]:
            if end is not sys.stdin:
                receive(end)
                continue
            # The script waits for each answer, so there is one line at most.
            line = os.read(sys.stdin.fileno(), 4096).decode()
            if not line:
                return
            number, frame = line.split(maxsplit=1)
            send(parse(frame))
            print("sent", number, flush=True)


main()
