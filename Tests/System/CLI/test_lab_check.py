"""`selvage lab check` beside other traffic."""

import subprocess
import sys

from harness.settings import BINARY
from harness.waiting import wait_until
from pytest import mark

pytestmark = [mark.examples, mark.needs("root", "namespaces")]

MANIFEST = """
tenants:
  acme:
    bridges:
      web: { subnet: [10.0.1.0/24, "fd00:1::/64"], ports: [server, client, other] }
lab:
  hosts: [h1, h2]
  workloads:
    acme/web/server: { host: h1, address: [10.0.1.11/24, "fd00:1::11/64"] }
    acme/web/other: { host: h1, address: [10.0.1.12/24, "fd00:1::12/64"] }
    acme/web/client: { host: h2, address: [10.0.1.13/24, "fd00:1::13/64"] }
  expect:
    - acme/web/client reaches acme/web/server tcp 80 as 10.0.1.13
    - acme/web/client reaches acme/web/server udp 80 as 10.0.1.13
    - acme/web/client reaches acme/web/server tcp 80 ipv6 as fd00:1::13
    - acme/web/client reaches acme/web/server udp 80 ipv6 as fd00:1::13
    - acme/web/client reaches acme/web/server tcp 81 as 10.0.1.12
"""
OTHER_CLIENT = """
import socket, time
print(flush=True)
while True:
    for family, address in (socket.AF_INET, "10.0.1.11"), (socket.AF_INET6, "fd00:1::11"):
        with socket.socket(family, socket.SOCK_STREAM) as stream, socket.socket(family, socket.SOCK_DGRAM) as datagrams:
            stream.settimeout(0.05)
            stream.connect_ex((address, 80))
            datagrams.sendto(b"?", (address, 80))
    time.sleep(0.002)
"""


def test_the_source_address_is_that_of_the_probe_and_not_of_another_client(lab):
    def check():
        return lab.run("lab", "check", check=False)

    lab.up(MANIFEST, "--no-check")
    wait_until(lambda: "4 of 5 as expected" in check(), "connectivity")
    command = [BINARY, "lab", "exec", "--lab", lab.name, "acme/web/other", "--", sys.executable, "-c", OTHER_CLIENT]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as other:
        try:
            other.stdout.readline()
            for _ in range(10):
                output = check()
                assert "4 of 5 as expected" in output and "seen as 10.0.1.13" in output, output
            assert other.poll() is None
        finally:
            other.terminate()
