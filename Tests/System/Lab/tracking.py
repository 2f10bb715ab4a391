"""The machines of tracking.sh: tracking.py FUNCTION ARGUMENT..."""

import random
import selectors
import socket
import struct
import sys
import time
from pathlib import Path

PORT, HELD_PORT = 80, 20000
SYN, ACK = 0x02, 0x10


def serve():
    """Repeats each byte, and closes after a full stop."""
    listener = socket.create_server(("::", PORT), family=socket.AF_INET6, dualstack_ipv6=True, backlog=4096)
    selector = selectors.DefaultSelector()
    selector.register(listener, selectors.EVENT_READ)
    print("ready", flush=True)
    while True:
        for key, _ in selector.select():
            if key.fileobj is listener:
                selector.register(listener.accept()[0], selectors.EVENT_READ)
                continue
            byte = key.fileobj.recv(1)
            key.fileobj.send(byte)
            if byte in b".":
                selector.unregister(key.fileobj)
                key.fileobj.close()


def connect(address, own_port=0):
    connection = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    connection.settimeout(30)
    if own_port:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        connection.bind(("", own_port))
    connection.connect((address, PORT))
    return connection


def say(connection, byte):
    connection.send(byte)
    assert connection.recv(1) == byte


def many(address, count):
    for _ in range(int(count)):
        with connect(address) as connection:
            say(connection, b".")
            assert connection.recv(1) == b""


def hold(address, own_port, signal):
    """Keeps a connection silent until a file exists."""
    with connect(address, int(own_port)) as connection:
        say(connection, b"a")
        print("open", flush=True)
        while not Path(signal).exists():
            time.sleep(0.05)
        say(connection, b".")


def from_one_port(own_port, *addresses):
    connections = [connect(address, int(own_port)) for address in addresses]
    for byte in b"a", b".":
        for connection in connections:
            say(connection, byte)


def send(raw, source, destination, ports, flags):
    segment = struct.pack("!HHIIBBH", *ports, 1, 1, 0x50, flags, 1000)
    covered = socket.inet_aton(source) + socket.inet_aton(destination) + struct.pack("!HH", 6, 20) + segment
    checksum = 0xFFFF - sum(struct.unpack("!14H", covered)) % 0xFFFF
    raw.sendto(segment + struct.pack("!HH", checksum, 0), (destination, 0))


def scan(source, destination, kind, count):
    raw = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP)
    datagrams = socket.socket(type=socket.SOCK_DGRAM)
    for number, port in enumerate(random.Random(1).sample(range(100, 65536), int(count))):
        if kind == "udp":
            datagrams.sendto(b"", (destination, port))
        else:
            send(raw, source, destination, (PORT, port), SYN if kind == "syn" else ACK)
        if number % 10 == 0:
            time.sleep(0.001)


def answer(source, destination):
    """Sends a segment of the held connection."""
    send(socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP), source, destination, (PORT, HELD_PORT), ACK)


def counter(*names):
    """The sum of some of the kernel's counters."""
    lines = [line.split() for file in ("snmp", "netstat") for line in Path("/proc/net", file).read_text().splitlines()]
    pairs = (pair for heads, values in zip(lines[::2], lines[1::2]) for pair in zip(heads, values))
    print(sum(int(value) for name, value in pairs if name in names))


globals()[sys.argv[1]](*sys.argv[2:])
