"""Forwarded DNS queries at the rates of a busy application."""

import subprocess
import sys

from harness.settings import BINARY
from harness.waiting import wait_until
from pytest import fixture, mark

pytestmark = [mark.examples, mark.needs("root", "dnsmasq")]

MANIFEST = """
tenants:
  acme:
    bridges:
      web: { subnet: 10.0.1.0/24, dns: { forward: 192.0.2.1 }, ports: [vm] }
    routers:
      gw: { links: web }
lab:
  hosts: [h1]
  machines:
    acme/web/vm: { host: h1, address: 10.0.1.11/24 }
"""
# Sends all queries at once, and prints the number of replies.
BURST = """
import socket, sys
count = int(sys.argv[1])
client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
client.settimeout(5)
for number in range(count):
    client.sendto(number.to_bytes(2) + bytes.fromhex("01000001000000000000") + b"\\7example\\3org\\0\\0\\1\\0\\1", ("10.0.1.1", 53))
replies = 0
try:
    while replies < count and client.recv(512).endswith(socket.inet_aton("203.0.113.5")):
        replies += 1
except TimeoutError:
    pass
print(replies)
"""


@fixture
def burst(lab):
    lab.up(MANIFEST, "--no-check")
    dnsmasq = "dnsmasq -k -C /dev/null -u root -g root --pid-file -h -R -z -a 192.0.2.1 -A /example.org/203.0.113.5 -T 600"
    with subprocess.Popen([BINARY, "lab", "exec", "--lab", lab.name, "h1", "--", *dnsmasq.split()]) as server:
        yield lambda count: int(lab.at("acme/web/vm", sys.executable, "-c", BURST, str(count)))
        server.terminate()


def test_a_burst_of_queries_is_answered(burst):
    wait_until(lambda: burst(1) == 1, "a cached answer")
    assert burst(150) == 150
