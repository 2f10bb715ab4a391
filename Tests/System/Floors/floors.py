#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Compares what a simulated packet costs, and what memory a node at rest has, with the committed figures.

Usage: floors.py SELVAGE SELVAGE_SIM [--write]

Other load on the machine changes none of them. Instructions and allocations are counted under valgrind; each is the difference of
two runs of different length, so that start-up doesn't count. The exit status is 1 when a figure grew by more than a twentieth.
Then make it smaller, or run with --write and say in figures.txt why it grew.
"""
import argparse, os, re, subprocess, sys, tempfile, time
from concurrent.futures import ThreadPoolExecutor

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "../Cluster"))
from cluster import Cluster, wait_for  # noqa: E402

FIGURES = os.path.join(HERE, "figures.txt")
KINDS = ["bridge", "routers", "stateful"]
SHORT, LONG = 1000, 3000
# A node trims its heap every ten seconds. Until the trim that follows its start, it may or may not hold 2 MB that it has freed.
TRIM_SECONDS = 10
ALLOCATORS = {"malloc", "calloc", "realloc", "aligned_alloc", "posix_memalign"}
# The C library copies memory with the widest registers that the CPU has. These settings make all CPUs copy alike.
ENVIRONMENT = {
    "SWIFT_DETERMINISTIC_HASHING": "1",
    "GLIBC_TUNABLES": "glibc.cpu.hwcaps=-AVX_Fast_Unaligned_Load,-SSSE3,-ERMS,-FSRM",
}


def count(binary, kind, packets, work):
    """Instructions and allocations of one run."""
    profile = os.path.join(work, f"{kind}.{packets}")
    command = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={profile}", binary, "--packets", kind, "--count", str(packets)]
    done = subprocess.run(command, env={**os.environ, **ENVIRONMENT}, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    if done.returncode:
        sys.exit(f"{' '.join(command)}: {done.stderr[-2000:]}")
    return read(profile)


def read(profile):
    """The sum of a profile, and its calls of allocators. A name is written once; later lines have its number alone."""
    names, callee, instructions, allocations = {}, None, 0, 0
    with open(profile) as lines:
        for line in lines:
            if line.startswith(("cfn=", "fn=")):
                number, name = re.match(r"c?fn=\((\d+)\)(?: (.*))?", line).groups()
                callee = names.setdefault(number, name)
            elif line.startswith("calls=") and callee in ALLOCATORS:
                allocations += int(line[6:].split()[0])
            elif line.startswith("totals:"):
                instructions = int(line.split()[1])
    return instructions, allocations


def packets(binary, work):
    """Figures of each kind of packet."""
    # Valgrind reads no debug information of this compiler, and gives up.
    plain = os.path.join(work, "selvage-sim")
    subprocess.run(["objcopy", "--strip-debug", binary, plain], check=True)
    runs = [(kind, length) for kind in KINDS for length in (SHORT, LONG)]
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        counted = dict(zip(runs, pool.map(lambda run: count(plain, *run, work), runs)))
    figures = {}
    for kind in KINDS:
        for name, before, after in zip(["instructions", "allocations"], counted[kind, SHORT], counted[kind, LONG]):
            figures[f"{kind}.{name}"] = max(0, after - before) / (LONG - SHORT)
    return figures


def memory(binary, work):
    """Memory that a node of its own has for itself, MB, once it has trimmed its heap and is steady for two seconds."""
    cluster = Cluster(binary, work)
    try:
        cluster.found("n1")
        process, seen = cluster.processes["n1"].pid, []

        def rests():
            text = open(f"/proc/{process}/status").read()
            seen.append((time.monotonic(), int(re.search(r"RssAnon:\s+(\d+)", text)[1])))
            recent = [size for when, size in seen if when > seen[-1][0] - 2]
            return seen[-1][0] - seen[0][0] > TRIM_SECONDS + 2 and max(recent) < 1.01 * min(recent)

        wait_for(rests, 60, "a node at rest")
        return {"node.memory": seen[-1][1] / 1024}
    finally:
        cluster.stop()


def committed():
    """Lines of the file: a name, a value, and what follows '#'."""
    with open(FIGURES) as lines:
        fields = [line.split("#")[0].split() for line in lines]
    return {line[0]: float(line[1]) for line in fields if line}


def shown(value):
    return f"{value:.0f}" if value >= 1000 else f"{value:.4g}"


def write(figures):
    """Changes the values and keeps the comments."""
    with open(FIGURES) as file:
        text = file.read()
    for name, value in figures.items():
        text = re.sub(rf"(?m)^({re.escape(name)} +)[0-9.]+", lambda found: found[1] + shown(value), text)
    with open(FIGURES, "w") as file:
        file.write(text)


def main():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("selvage")
    parser.add_argument("simulator")
    parser.add_argument("--write", action="store_true", help="commit to the figures of this run")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as work:
        figures = {**memory(os.path.abspath(options.selvage), work), **packets(os.path.abspath(options.simulator), work)}
    if options.write:
        write(figures)
    before, failed = committed(), False
    for name, value in figures.items():
        # A table grows now and then: a hundredth of an allocation is none.
        grew = value > before[name] * 1.05 + (0.01 if name.endswith("allocations") else 0)
        shrank = value < before[name] * 0.95
        failed |= grew
        print(f"{name:24} {shown(value):>10}  committed {shown(before[name])}"
              + (": GREW BY MORE THAN A TWENTIETH" if grew else ": shrank, --write keeps that" if shrank else ""))
    sys.exit(failed)


if __name__ == "__main__":
    main()
