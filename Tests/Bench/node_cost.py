#!/usr/bin/python3
"""Compares binaries in alternating turns: the CPU time of an idle node, and the rate of new TCP connections.

usage: Tests/System/Kernel/uml -c -m 8G -t 1800 Tests/Bench/node_cost.py BINARY...

Outside the guest it measures the userspace datapath. Each figure is the median of the turns, with their range.
"""

import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import psutil

TURNS = 5
IDLE_SECONDS, CONNECT_SECONDS = 10, 4
MANIFEST = """
tenants:
  t:
    securityGroups: { open: { in: [{ protocol: tcp }] } }
    bridges: { b: { subnet: 10.0.1.0/24, ports: { a: { security: open }, b: { security: open } } } }
lab:
  hosts: [h1, h2, h3]
  machines:
    t/b/a: { host: h1, address: 10.0.1.11/24 }
    t/b/b: { host: h2, address: 10.0.1.12/24 }
"""
SERVER = """
import socket
listener = socket.create_server(("", 9000), backlog=1024)
print(flush=True)
while True:
    with listener.accept()[0] as connection:
        if connection.recv(1) == b"q":
            break
"""
CLIENT = f"""
import socket, time
def send(data):
    with socket.create_connection(("10.0.1.12", 9000), 20) as connection:
        connection.send(data)
        connection.recv(1)
count, end = 0, time.monotonic() + {CONNECT_SECONDS}
while time.monotonic() < end:
    send(b"x")
    count += 1
send(b"q")
print(count / {CONNECT_SECONDS})
"""


def cpu_seconds(nodes: list[psutil.Process]) -> float:
    """Reads each process' CPU clock (clock_getcpuclockid(3)), which is finer than the ticks in /proc."""
    return sum(time.clock_gettime(~node.pid << 3 | 2) for node in nodes)


def measure(binary: str, manifest: Path) -> tuple[float, float]:
    """Returns an idle node's share of a CPU in percent, and connections per second."""
    def lab(verb: str, *arguments: str) -> list[str]:
        return [binary, "lab", verb, "--lab", "node-cost", *arguments]

    subprocess.run(lab("up", str(manifest), "--no-check"), check=True, capture_output=True)
    try:
        nodes = [
            process for process in psutil.process_iter(["cmdline"])
            if process.info["cmdline"][1:2] == ["node"] and "node-cost" in " ".join(process.info["cmdline"])]
        # New nodes are still busy with their first election, snapshots and announcements.
        time.sleep(IDLE_SECONDS)
        before = cpu_seconds(nodes)
        time.sleep(IDLE_SECONDS)
        idle = (cpu_seconds(nodes) - before) / len(nodes) / IDLE_SECONDS * 100
        with subprocess.Popen(lab("exec", "t/b/b", "--", sys.executable, "-c", SERVER), stdout=subprocess.PIPE) as server:
            assert server.stdout and server.stdout.readline()
            return idle, float(subprocess.check_output(lab("exec", "t/b/a", "--", sys.executable, "-c", CLIENT)))
    finally:
        subprocess.run(lab("down"), check=True, capture_output=True)


def summary(values: tuple[float, ...], digits: int) -> str:
    return f"{statistics.median(values):.{digits}f} ({min(values):.{digits}f} to {max(values):.{digits}f})"


def main(binaries: list[str]) -> None:
    if not binaries:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as directory:
        manifest = Path(directory, "lab.yaml")
        manifest.write_text(MANIFEST)
        turns = [[measure(binary, manifest) for binary in binaries] for _ in range(TURNS)]
    for binary, results in zip(binaries, zip(*turns)):
        idle, rates = zip(*results)
        print(f"{binary}: idle {summary(idle, 2)}% of a CPU, {summary(rates, 0)} connections per second")


if __name__ == "__main__":
    main(sys.argv[1:])
