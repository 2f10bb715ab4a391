"""Makes a node crash at a known source line, by writing a trap instruction into a copy of its binary."""

import json
import platform
import re
import subprocess

from harness.waiting import wait_until

TRAP = {"x86_64": bytes.fromhex("0f0b"), "aarch64": bytes.fromhex("200020d4")}
# The mangled name of `PacketThread.upcall`, which a packet thread calls for each packet without a flow.
UPCALL_HANDLER = re.compile(r"^(\w+) [tT] \$s5Agent12PacketThreadC6upcall\w+F$", re.MULTILINE)


def source_lines(symbols, addresses):
    """Resolves addresses as the manual says, to a list of FILE:LINE."""
    output = subprocess.check_output(["addr2line", "--inlines", "--basenames", "--exe", symbols, *addresses], text=True)
    return re.findall(r"^\S+\.swift:[1-9]\d*", output, re.MULTILINE)


def plant_trap(binary, symbols):
    """Returns the FILE:LINE of the trap."""
    (address,) = UPCALL_HANDLER.findall(subprocess.check_output(["nm", symbols], text=True))
    headers = subprocess.check_output(["readelf", "--wide", "--sections", binary], text=True)
    text_address, text_offset = re.search(r" \.text +PROGBITS +(\w+) (\w+)", headers).groups()
    with open(binary, "r+b") as file:
        file.seek(int(address, 16) - int(text_address, 16) + int(text_offset, 16))
        file.write(TRAP[platform.machine()])
    return source_lines(symbols, [address])[0]


def run_into_trap(cluster):
    """Starts a node, sends it a packet, and returns the fields of its crash report."""
    cluster.up(flags=["--log-format", "json"])
    cluster.execute("sh", "-ec", "ip link add tap0 type veth peer name vm0; ip address add 10.0.1.11/24 dev vm0")
    for path in "/v1/bridges/acme/web", "/v1/ports/acme/web/vm":
        wait_until(lambda path=path: cluster.request("n1", "PUT", path, {})[0] in (200, 201), "a write")
    cluster.ask("n1", "bind", "acme/web/vm", "n1", "tap0", "--wait")
    node = cluster.processes.pop("n1")
    cluster.execute("ip", "link", "set", "vm0", "up")

    def has_crashed():
        cluster.execute("bash", "-c", "echo >/dev/udp/10.0.1.12/9 || true")
        return node.poll()

    wait_until(has_crashed, "the crash", pause=0.2)
    (report,) = [json.loads(line) for line in cluster.log("n1").splitlines() if "the node crashed" in line and '"stack"' in line]
    return report
