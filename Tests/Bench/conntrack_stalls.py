#!/usr/bin/python3
"""Measures for how long a node's conntrack dumps block a CPU, with a million buckets.

usage: Tests/System/Kernel/uml -c -m 8G -t 1800 Tests/Bench/conntrack_stalls.py BINARY...

It resizes the conntrack table, so run it only in the guest. That has one CPU: while the kernel blocks packets, it also keeps a
real-time process from waking. The figure is that process' longest delay in each second, as the median and the maximum.
"""

import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

BUCKETS = 1 << 20
CONNECTIONS = (0, 1000, 200_000)
SECONDS = 10
NAP = 0.0005
MANIFEST = """
tenants:
  t:
    securityGroups: { open: { in: [{ protocol: udp }] } }
    bridges: { b: { subnet: 10.0.1.0/24, ports: { a: { security: open }, b: { security: open } } } }
lab:
  hosts: [h1]
  machines:
    t/b/a: { host: h1, address: 10.0.1.11/24 }
    t/b/b: { host: h1, address: 10.0.1.12/24 }
"""
# Each datagram has other ports, and so is a connection.
SENDER = """
import socket, sys
for first in range(0, int(sys.argv[1]), 50000):
    sender = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    for port in range(min(50000, int(sys.argv[1]) - first)):
        sender.sendto(b"x", ("10.0.1.12", 10000 + port))
"""


def delays() -> str:
    os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    longest = []
    for _ in range(SECONDS):
        end, worst = time.monotonic() + 1, 0.0
        while (start := time.monotonic()) < end:
            time.sleep(NAP)
            worst = max(worst, time.monotonic() - start - NAP)
        longest.append(worst * 1000)
    os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
    return f"median {statistics.median(longest):6.2f} ms, maximum {max(longest):6.2f} ms"


def measure(binary: str, manifest: Path) -> None:
    def lab(verb: str, *arguments: str) -> str:
        return subprocess.run([binary, "lab", verb, "--lab", "stalls", *arguments], check=True, capture_output=True, text=True).stdout

    for count in CONNECTIONS:
        lab("up", str(manifest), "--no-check")
        try:
            lab("exec", "t/b/a", "--", sys.executable, "-c", SENDER, str(count))
            # The first sweep after a burst is real work, and no part of the figure.
            time.sleep(3)
            result = delays()
            entries = lab("exec", "h1", "--", "cat", "/proc/sys/net/netfilter/nf_conntrack_count").strip()
            print(f"{binary}: {count:7} connections: {result}, {entries} entries left", flush=True)
        finally:
            lab("down")


def main(binaries: list[str]) -> None:
    if "User Mode Linux" not in Path("/proc/cpuinfo").read_text() or not binaries:
        sys.exit(__doc__)
    subprocess.run(["modprobe", "nf_conntrack"], check=True)
    for name in "max", "buckets":
        Path(f"/proc/sys/net/netfilter/nf_conntrack_{name}").write_text(str(BUCKETS))
    print(f"no node: {delays()}", flush=True)
    with tempfile.TemporaryDirectory() as directory:
        manifest = Path(directory, "lab.yaml")
        manifest.write_text(MANIFEST)
        for binary in binaries:
            measure(binary, manifest)


if __name__ == "__main__":
    main(sys.argv[1:])
