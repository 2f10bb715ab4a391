# SPDX-License-Identifier: Apache-2.0
"""Comparisons in alternating turns, for guests whose clock counts instructions."""
from functools import partial
from statistics import median

from harness import attempt, result, run, tcp

TURNS = 3


def compare(name, unit, turns, prefix="kernel.icount"):
    """`turns` maps each system's name to a function of the turn. Ours is first, and the first turn only warms up."""
    with attempt(name):
        rows = [[take(turn) for take in turns.values()] for turn in range(1 + TURNS)][1:]
        ours, *peers = zip(turns, map(median, zip(*rows, strict=True)), strict=True)
        ratios = [round(row[0] / row[1], 3) for row in rows]
        result(f"{prefix}.{name}", ours[1], unit, others=peers, lowest_ratio=min(ratios), highest_ratio=max(ratios))


def compare_streams(name, paths, mtu=1450, counts=(1, 8)):
    """Each path is a client, a server and the server's address."""
    def stream(path, count, _):
        return tcp(*path, 1, count)

    for client, server, _ in paths.values():
        for machine in client, server:
            run("ip", "-n", machine, "link", "set", "eth0", "mtu", str(mtu))
    for count in counts:
        compare(f"tcp.{name}.{count}", "Gbit/s", {system: partial(stream, path, count) for system, path in paths.items()})
