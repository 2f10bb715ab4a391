"""The network between hosts: a listener at its switches, packets that no host sent, and a long line."""
import collections
import fcntl
import os
import queue
import socket
import struct
import threading
import time

from rig import MAC, SECRET, Shell, soon

# Offset of UDP's data in a frame with IPv4.
DATA = 42
ALL_PROTOCOLS = 3
TUNSETIFF, TUN_WITHOUT_HEADER = 0x400454CA, 0x1001


def background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def udp_port(frame):
    """The destination port of UDP in IPv4, or None."""
    return int.from_bytes(frame[36:38]) if frame[12:14] == b"\x08\x00" and frame[23] == socket.IPPROTO_UDP else None


class Listener:
    """Looks at every frame that arrives at a switch."""

    def __init__(self):
        self.socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS))
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
        self.latest = collections.deque(maxlen=5000)
        self.readable = 0
        self.marks = set()
        background(self.listen)

    def listen(self):
        mac = bytes.fromhex(MAC.replace(":", ""))
        while True:
            frame, (cable, _, kind, _, _) = self.socket.recvfrom(70_000)
            if cable == "lo":
                self.marks.add(frame[-16:])
            elif kind != socket.PACKET_OUTGOING:
                self.readable += SECRET in frame or mac in frame
                self.latest.append((cable, frame))

    def take(self):
        """The number of frames with bytes of machines since the last call."""
        mark = os.urandom(16)
        soon(lambda: send("lo", bytes(50) + mark) and mark in self.marks, "a listener that has caught up")
        count, self.readable = self.readable, 0
        return count

    def sent_by(self, host, port):
        return [frame for cable, frame in self.latest.copy() if cable == f"underlay{host.number}" and udp_port(frame) == port]


def send(cable, frame):
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as sender:
        return sender.sendto(frame, (cable, 0))


def with_data(frame, data):
    """The frame with other data in its UDP, and headers that fit."""
    header = bytearray(frame[14:34])
    header[2:4] = (28 + len(data)).to_bytes(2)
    header[10:12] = bytes(2)
    header[10:12] = (-int.from_bytes(header) % 0xFFFF).to_bytes(2)
    return frame[:14] + header + frame[34:38] + struct.pack("!HH", 8 + len(data), 0) + data


def pcap(frames):
    records = (struct.pack("<4I", 0, 0, len(frame), len(frame)) + frame for frame in frames)
    return struct.pack("<I2H4I", 0xA1B2C3D4, 2, 4, 0, 0, 70_000, 1) + b"".join(records)


def long_line(routers, seconds):
    """Gives two namespaces an interface `wan`. Packets between them take so long in each direction."""
    def read(end, line):
        while packet := os.read(end, 70_000):
            line.put((time.monotonic() + seconds, packet))

    def write(end, line):
        for due, packet in iter(line.get, None):
            time.sleep(max(0, due - time.monotonic()))
            os.write(end, packet)

    ends = [os.open("/dev/net/tun", os.O_RDWR) for _ in routers]
    for end, router in zip(ends, routers):
        fcntl.ioctl(end, TUNSETIFF, struct.pack("16sH22x", b"wan", TUN_WITHOUT_HEADER))
        Shell().run(f"ip link set wan netns {router.name} up")
    for source, destination in ends, reversed(ends):
        line = queue.SimpleQueue()
        background(read, source, line)
        background(write, destination, line)
