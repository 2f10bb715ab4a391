"""TCP segments that belong to no socket."""

import socket
import struct

from harness.lan import socket_at

FIN, SYN, RST, ACK = 0x01, 0x02, 0x04, 0x10


def send_segment(place, source, destination, flags):
    """The ends are pairs of an address and a port."""
    family = socket.AF_INET6 if ":" in source[0] else socket.AF_INET
    segment = bytearray(struct.pack("!HH8xBBH4x", source[1], destination[1], 0x50, flags, 256))
    addresses = socket.inet_pton(family, source[0]) + socket.inet_pton(family, destination[0])
    covered = addresses + struct.pack("!HH", socket.IPPROTO_TCP, len(segment)) + segment
    segment[16:18] = (0xFFFF - int.from_bytes(covered, "big") % 0xFFFF).to_bytes(2, "big")
    with socket_at(place, family, socket.SOCK_RAW, socket.IPPROTO_TCP) as sender:
        sender.bind((source[0], 0))
        sender.sendto(segment, (destination[0], 0))
