"""A modified node: speaks the cluster protocol with the files of a real node that is stopped, and sends whatever it likes."""

import contextlib
import json
import os
import queue
import socket
import ssl
import struct
import threading
from pathlib import Path

from cluster import SLOWNESS

from harness.lan import socket_at

HELLO, WELCOME, MESSAGE, REQUEST, RESPONSE, PING, PONG = 1, 2, 3, 6, 7, 8, 9
HEARTBEAT = 8


class Unwelcome(Exception):
    pass


def text(value):
    """Only for texts whose length fits one byte."""
    return bytes([len(value)]) + value.encode()


def send(connection, kind, body=b""):
    connection.sendall(struct.pack("!IB", len(body) + 1, kind) + body)


def frames(connection):
    with connection.makefile("rb") as stream:
        while len(header := stream.read(5)) == 5:
            length, kind = struct.unpack("!IB", header)
            yield kind, stream.read(length - 1)


def identity(lan, name):
    return json.loads(Path(lan.data(name), "node.json").read_text())


def tls_context(protocol, certificate, key):
    context = ssl.SSLContext(protocol)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.load_cert_chain(certificate, key)
    return context


class Impostor(contextlib.ExitStack):
    """Poses as the node `name` toward the node `target`. `credential` replaces the node's certificate and key files."""

    def __init__(self, lan, name, target, credential=None):
        super().__init__()
        self.place, self.own, self.target = lan.places[name], identity(lan, name), identity(lan, target)
        self.credential = credential or (f"{lan.data(name)}/node.crt", f"{lan.data(name)}/node.key")
        self.ids = struct.pack("!QQ", int(self.own["node"], 16), int(self.target["node"], 16))
        self.run, self.responses = os.urandom(8), queue.Queue()

    def listen(self):
        """Nodes respond over connections that they open themselves."""
        listener = self.enter_context(socket_at(self.place))
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("", 7420))
        listener.listen()
        self.callback(listener.shutdown, socket.SHUT_RDWR)
        context = tls_context(ssl.PROTOCOL_TLS_SERVER, *self.credential)

        def receive(plain):
            with contextlib.suppress(OSError), context.wrap_socket(plain, server_side=True) as connection:
                for kind, body in frames(connection):
                    if kind == HELLO:
                        send(connection, WELCOME, text("") + self.run + text(""))
                    elif kind == RESPONSE:
                        self.responses.put(body)

        def accept():
            with contextlib.suppress(OSError):
                while True:
                    threading.Thread(target=receive, args=listener.accept()[:1], daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()

    def connect(self):
        plain = socket_at(self.place)
        plain.settimeout(10 * SLOWNESS)
        host, _, port = self.target["peerAddress"].rpartition(":")
        plain.connect((host, int(port)))
        self.connection = self.enter_context(tls_context(ssl.PROTOCOL_TLS_CLIENT, *self.credential).wrap_socket(plain))
        start, bulk_lane = bytes([100]), bytes([1])
        hello = bytes([1]) + text(self.own["cluster"]) + self.ids + start + self.run + bulk_lane + text("0.7.0") + text(self.own["peerAddress"])
        send(self.connection, HELLO, hello)
        kind, welcome = next(frames(self.connection))
        assert kind == WELCOME
        if welcome[0]:
            raise Unwelcome(welcome.decode(errors="replace"))

    def call(self, method, request=b""):
        """Returns the node's reason for a failure, or None."""
        number = os.urandom(8)
        send(self.connection, REQUEST, number + bytes([method]) + request)
        while not (response := self.responses.get(timeout=30 * SLOWNESS)).startswith(number):
            pass
        return response[9:].decode() if response[8] else None

    def claim_leadership(self, term):
        send(self.connection, MESSAGE, bytes([1, HEARTBEAT]) + self.ids + struct.pack("!QQQ", term, 0, 0))
