#!/usr/bin/python3
"""Searches for mishaps that break Selvage's three rules, with real nodes and clients in labs.

A mishap of the control plane doesn't stop packets. When the cause is gone, the node comes back by itself and has lost
nothing. Green means working. A seed repeats the cluster and its schedule; a run takes about a minute.
"""

import argparse
import os
import shlex
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / directory) for directory in (".", "Cluster")]
from run import Run

# Sentences of one run that are printed, at most.
MOST_SHOWN = 10


def plan(options, seed):
    encrypts = seed % 5 < 2 if options.encrypt == "some" else options.encrypt == "yes"
    binary = os.path.abspath(options.binary)
    return Run(binary, seed, options.slowness, options.ways == "yes", encrypts, options.most_hosts)


def live(options, seed):
    run = plan(options, seed)
    try:
        broken = run.live(options.engine)
        print("\n".join([f"{'FAILED' if broken else 'ok':8}{run.story[0]}", *run.story[1:], *broken[:MOST_SHOWN]]))
        if broken:
            print(f"logs: {run.keep_evidence()}; again: {shlex.join([sys.executable, *sys.argv])}")
        return not broken
    finally:
        run.stop()


def live_apart(options, seed):
    """In a process of its own, so that runs don't wait for one interpreter."""
    command = [sys.executable, "-B", __file__, options.binary, str(seed), f"--slowness={options.slowness}"]
    command += [f"--engine={options.engine}", f"--ways={options.ways}", f"--encrypt={options.encrypt}"]
    command += [f"--most-hosts={options.most_hosts}"]
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    print(done.stdout, end="", flush=True)
    return done.returncode == 0


def show_schedule(options, seed):
    run = plan(options, seed)
    print(run.story[0], *(" + ".join(str(mishap) for _, _, mishap in part) for part in run.episodes), sep="\n    ")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("seeds", nargs="+", type=int)
    parser.add_argument("--at-once", type=int, default=3, help="runs beside each other")
    parser.add_argument("--slowness", type=int, default=1, help="stretches all times, for a slow computer")
    parser.add_argument("--most-hosts", type=int, choices=[3, 4, 5], default=5, help="fewer, for a slow computer")
    parser.add_argument("--engine", default="", help="the engine that the lab must have chosen")
    parser.add_argument("--ways", choices=["yes", "no"], default="yes", help="no: the kernel has no NAT by nftables")
    parser.add_argument("--encrypt", choices=["yes", "no", "some"], default="some", help="some: two of five seeds")
    parser.add_argument("--list", action="store_true", help="print the schedules, and run nothing")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))
    if options.list:
        for seed in options.seeds:
            show_schedule(options, seed)
        return 0
    if len(options.seeds) == 1:
        return not live(options, options.seeds[0])
    with ThreadPoolExecutor(options.at_once) as pool:
        results = list(pool.map(lambda seed: live_apart(options, seed), options.seeds))
    print(f"{sum(results)} of {len(results)} seeds passed")
    return not all(results)


if __name__ == "__main__":
    sys.exit(main())
