"""A DNS server and a client for tests. Both are sockets of this process in other namespaces."""
import contextlib
import ipaddress
import socket
import struct
import threading

from harness.lan import connect, socket_at

A, CNAME, AAAA = 1, 5, 28
TYPES = {4: A, 6: AAAA}
SERVFAIL, NXDOMAIN = 2, 3


def encode(name):
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


def decode(message, at):
    """An uncompressed name, and the offset after it."""
    labels = []
    while size := message[at]:
        labels.append(message[at + 1:at + 1 + size].decode())
        at += size + 1
    return ".".join(labels), at + 1


def read_framed(connection):
    size = connection.recv(2, socket.MSG_WAITALL)
    message = b""
    while size and len(message) < int.from_bytes(size) and (part := connection.recv(int.from_bytes(size) - len(message))):
        message += part
    return message


class Resolver:
    """Serves `zone` at port 53. A name has a list of addresses, or the name that it is an alias of."""

    def __init__(self, place, address, zone):
        self.reset(zone)
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        for kind, serve in (socket.SOCK_DGRAM, self._serve_datagrams), (socket.SOCK_STREAM, self._serve_streams):
            server = socket_at(place, family, kind)
            server.bind((address, 53))
            if kind == socket.SOCK_STREAM:
                server.listen()
            threading.Thread(target=serve, args=[server], daemon=True).start()

    def reset(self, zone):
        self.zone, self.ttl, self.queries = zone, 60, []

    def _reply(self, query, limit):
        name, end = decode(query, 12)
        name, kind = name.lower(), int.from_bytes(query[end:end + 2])
        self.queries.append(name)
        code, owner, records = 0 if name in self.zone else NXDOMAIN, b"\xc0\x0c", []

        def add(record_type, data):
            records.append(owner + struct.pack("!HHIH", record_type, 1, self.ttl, len(data)) + data)

        while isinstance(self.zone.get(name), str):
            name = self.zone[name]
            add(CNAME, encode(name))
            owner = encode(name)
        for address in map(ipaddress.ip_address, self.zone.get(name, [])):
            if TYPES[address.version] == kind:
                add(kind, address.packed)
        is_truncated = end + 4 + sum(map(len, records)) > limit
        records = [] if is_truncated else records
        header = struct.pack("!HHHHH", 0x8180 | is_truncated << 9 | code, 1, len(records), 0, 0)
        return query[:2] + header + query[12:end + 4] + b"".join(records)

    def _serve_datagrams(self, server):
        with server, contextlib.suppress(OSError):
            while True:
                query, client = server.recvfrom(2048)
                server.sendto(self._reply(query, 512), client)

    def _serve_streams(self, server):
        while True:
            with server.accept()[0] as connection, contextlib.suppress(OSError):
                if query := read_framed(connection):
                    reply = self._reply(query, 65535)
                    connection.sendall(len(reply).to_bytes(2) + reply)


def lookup(place, server, name, family=4, kind=socket.SOCK_DGRAM, seconds=20):
    """The addresses of a name, or the reply's code if that is an error."""
    query = struct.pack("!6H", 7, 0x0100, 1, 0, 0, 0) + encode(name) + struct.pack("!HH", TYPES[family], 1)
    with connect(place, server, 53, kind, seconds=seconds) as client:
        client.sendall(query if kind == socket.SOCK_DGRAM else len(query).to_bytes(2) + query)
        reply = client.recv(2048) if kind == socket.SOCK_DGRAM else read_framed(client)
    if code := reply[3] & 15:
        return code
    at, addresses = len(query), []
    for _ in range(int.from_bytes(reply[6:8])):
        at = at + 2 if reply[at] >= 0xC0 else decode(reply, at)[1]
        record_type, _, _, size = struct.unpack_from("!HHIH", reply, at)
        at += 10 + size
        if record_type in TYPES.values():
            addresses.append(str(ipaddress.ip_address(reply[at - size:at])))
    return addresses
