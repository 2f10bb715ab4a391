"""Fragmented replies to a workload whose security group admits only replies."""

import sys

from pytest import fixture, mark

pytestmark = [mark.examples]

MANIFEST = """
tenants:
  acme:
    securityGroups: { closed: {} }
    bridges:
      web: { subnet: [10.0.1.0/24, "fd00:1::/64"], ports: { server: {}, near: { security: closed }, far: { security: closed } } }
lab:
  hosts: [h1, h2]
  machines:
    acme/web/server: { host: h1, address: [10.0.1.11/24, "fd00:1::11/64"] }
    acme/web/near: { host: h1, address: [10.0.1.12/24, "fd00:1::12/64"] }
    acme/web/far: { host: h2, address: [10.0.1.13/24, "fd00:1::13/64"] }
"""
# Holds a socket of each workload, so that the request can follow the refused datagram closely.
EXCHANGE = """
import ctypes, os, socket, sys, time
server_pid, server_address, client_address, client_port = sys.argv[1:]
family = socket.AF_INET6 if ":" in server_address else socket.AF_INET
client = socket.socket(family, socket.SOCK_DGRAM)
client.bind((client_address, int(client_port)))
assert ctypes.CDLL(None).setns(os.open(f"/proc/{server_pid}/ns/net", os.O_RDONLY), 0) == 0
server = socket.socket(family, socket.SOCK_DGRAM)
server.bind((server_address, 500))
for end in client, server:
    end.settimeout(20)
server.sendto(b"u" * 4000, (client_address, 500))
# No outcome depends on this gap. It only lets the node refuse the datagram first, which no socket can observe.
time.sleep(0.1)
client.sendto(b"request", (server_address, 500))
server.sendto(b"r" * 4000, server.recvfrom(100)[1])
while client.recv(9000) != b"r" * 4000:
    pass
"""


@fixture
def server_pid(lab):
    lab.up(MANIFEST, "--no-check")
    return lab.at("acme/web/server", "sh", "-c", "setsid sleep 600 >/dev/null 2>&1 & echo $!").strip()


@mark.parametrize("client_port", [500, 4500], ids=["same-port", "other-port"])
def test_a_refused_datagram_does_not_block_the_next_reply(lab, server_pid, client_port):
    for client, suffix in ("near", 12), ("far", 13):
        for prefix in "10.0.1.", "fd00:1::":
            addresses = f"{prefix}11", f"{prefix}{suffix}"
            lab.at(f"acme/web/{client}", sys.executable, "-c", EXCHANGE, server_pid, *addresses, str(client_port))
