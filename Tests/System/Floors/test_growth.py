"""A search for expensive input: ten times the input costs at most fifteen times the work, or little in all.

The simulator derives the cases from the field declarations. CPU time only selects the suspects; their instructions
decide, so a busy computer can't fail the test.
"""

import itertools
import os
import re
import subprocess

from harness.settings import SIMULATOR, SYSTEM
from pytest import mark

SAMPLES = SYSTEM.parent / "Compatibility/Fixtures/objects.yaml"
SIZES = 40, 400, 4000
PHASES = "validate", "compile", "preview", "view", "impact", "simulate", "analyze"
NEGLIGIBLE_INSTRUCTIONS = 100_000_000
NEGLIGIBLE_NANOSECONDS = 8_000_000
CAPS = "prlimit", f"--data={2 << 30}", "--cpu=30"


def simulator(program, *arguments, wrapper=CAPS):
    environment = {**os.environ, "SWIFT_DETERMINISTIC_HASHING": "1", "SWIFT_BACKTRACE": "enable=no"}
    return subprocess.run(
        [*wrapper, program, "--grow", SAMPLES, *arguments],
        env=environment, capture_output=True, text=True, check=True)


def figures(program, case, size):
    lines = simulator(program, "--case", case, "--count", str(size)).stdout.splitlines()
    return {name: int(value) for name, value in map(str.split, lines)}


def instructions(program, case, size, phase):
    callgrind = "valgrind", "--tool=callgrind", "--callgrind-out-file=/dev/null", "--toggle-collect=*countInstructions*"
    report = simulator(program, "--case", case, "--count", str(size), "--phase", phase, wrapper=callgrind).stderr
    count = int(re.search(r"Collected : (\d+)", report)[1])
    assert count > 0, "callgrind counted nothing"
    return count


def violations(program, case):
    try:
        runs = {size: figures(program, case, size) for size in SIZES}
    except subprocess.CalledProcessError as error:
        yield f"{case}: crashed, or exceeded the caps on memory and time: {error}"
        return
    print(case, "accepted up to", max((size for size in SIZES if "compile" in runs[size]), default=0))
    for size, run in runs.items():
        if run.get("stored", 0) > run.get("charged", 0) + 4096:
            yield f"{case}: {size} items take {run['stored']} bytes, which count against no quota"
    for (small, large), phase in itertools.product(itertools.pairwise(SIZES), PHASES):
        if runs[large].get(phase, 0) > max(NEGLIGIBLE_NANOSECONDS, 15 * runs[small].get(phase, float("inf"))):
            before, after = (instructions(program, case, size, phase) for size in (small, large))
            if after > max(NEGLIGIBLE_INSTRUCTIONS, 15 * before):
                yield f"{case}: to {phase} takes {before:,} instructions for {small} items, and {after:,} for {large}"


@mark.floors
@mark.long
@mark.heavy
@mark.compiled
@mark.needs("valgrind", "prlimit")
def test_work_grows_in_proportion_to_the_input(tmp_path):
    # Valgrind can't read this compiler's debug information.
    program = tmp_path / SIMULATOR.name
    subprocess.run(["objcopy", "--strip-debug", SIMULATOR, program], check=True)
    cases = [case for case in simulator(program).stdout.split() if re.search(os.environ.get("SELVAGE_FILTER", ""), case)]
    assert cases
    found = [violation for case in cases for violation in violations(program, case)]
    assert not found, "\n".join(found)
