"""Three hosts, a pool of two servers on n3, and connections whose both ends a test controls."""

import resource
import socket
import sqlite3
from contextlib import closing
from dataclasses import dataclass
from itertools import count, product

from cluster import SLOWNESS

from harness.lan import socket_at
from harness.shop import TCP, UDP, VM, both, tenant
from harness.waiting import readable, wait_until

PORT = 9000
FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}


@dataclass
class Connection:
    client: socket.socket
    server: socket.socket
    # The client's address as the server sees it.
    seen: tuple

    def request(self):
        self.client.send(b"?")
        data, sender = self.server.recvfrom(9)
        assert data == b"?" and sender in (None, self.seen)

    def reply(self):
        self.server.sendto(b"!", self.seen)
        assert self.client.recv(9) == b"!"

    def close_by_server(self):
        """The server keeps TIME-WAIT, so the client can use its port again at once."""
        self.server.close()
        assert self.client.recv(9) == b""
        self.client.close()


def exchange(connections):
    for connection in connections:
        connection.request()
        connection.reply()


class ServerPool:
    """A subclass sets `client`, and applies the tenant `shop`."""

    def __init__(self, lan):
        # Tests keep over a thousand connections open.
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        lan.build(3)
        self.lan, self.servers = lan, [VM(lan, f"server{n}", "n3", 2, 10 + n, security="web") for n in (1, 2)]
        self.source_ports = count(20_000)
        self.shop = tenant(self.servers)
        self.shop["securityGroups"]["web"]["in"] += both(port=PORT)
        self.listeners = [self.listen(server.place, *key) for server in self.servers for key in product(FAMILIES, (TCP, UDP))]

    def listen(self, place, family, protocol, address="", port=PORT):
        listener = socket_at(place, FAMILIES[family], protocol)
        if family == 6:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listener.settimeout(10 * SLOWNESS)
        listener.bind((address, port))
        if protocol == TCP:
            listener.listen()
        return listener

    def connect(self, destination, protocol, source_port=None, port=PORT):
        client = socket_at(self.client, FAMILIES[6 if ":" in destination else 4], protocol)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        client.settimeout(10 * SLOWNESS)
        client.bind(("", source_port or next(self.source_ports)))
        client.connect((destination, port))
        if protocol == UDP:
            client.send(b"?")
        [listener] = readable(self.listeners, 10 * SLOWNESS)
        server, seen = listener.accept() if protocol == TCP else (listener, listener.recvfrom(9)[1])
        server.settimeout(10 * SLOWNESS)
        connection = Connection(client, server, seen)
        connection.reply()
        return connection

    def await_replication(self, connections, host="n2"):
        def are_replicated():
            listed = self.lan.ask(host, "state", "--host", host, "-o", "wide")
            return all(f":{connection.client.getsockname()[1]} " in listed for connection in connections)

        wait_until(are_replicated, f"the connections' records on {host}", 20 * SLOWNESS, pause=0.2)

    def await_journal(self, connections, host):
        """Waits until a crash would leave the connections on a host's disk."""
        ports = {connection.client.getsockname()[1] for connection in connections}

        def are_saved():
            with closing(sqlite3.connect(f"file:{self.lan.data(host)}/flowstate.db?mode=ro", uri=True)) as journal:
                return ports <= {port for port, in journal.execute("select sourcePort from rows")}

        wait_until(are_saved, f"the connections in the journal of {host}", 20 * SLOWNESS, pause=0.2)
