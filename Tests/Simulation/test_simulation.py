"""Simulated clusters with faults. A failure prints the command that replays its seed, and for tracking a short script."""

import os
import re
import subprocess
from pathlib import Path

from harness.processes import WHEN_IDLE, run
from harness.settings import FIXED_SEED, SEED, SIMULATOR, by_depth
from pytest import fail, mark, param

pytestmark = [mark.sim, mark.background, mark.compiled]
SEEDS = int(os.environ.get("SEEDS", by_depth(500, 20_000)))
FLOW_SEEDS = int(os.environ.get("FLOW_SEEDS", by_depth(30, 1000)))
SHORT_RUNS = {"raft": 100, "flows": 4, "keys": 50, "tracking": 4}
ALL_RUNS = {"raft": SEEDS, "flows": FLOW_SEEDS, "keys": SEEDS, "tracking": by_depth(1, 2) * FLOW_SEEDS}
MUTANT_RUNS = {"raft": 20_000, "flows": 1000, "keys": 1000, "tracking": 100}
SCENARIOS = Path(__file__).with_name("Scenarios")
# Each mode's fixed seeds start at 1. A new seed searches further, because its failures block nothing.
MODE_RUNS = {"--dense": by_depth(10, 160), "--edges": by_depth(10, 125), "--stalls": by_depth(10, 100)}
# Fixed seeds that meet a defect: the scenario in KnownDefects whose comment names its cause, or else the symptom.
KNOWN_SEEDS = {
    ("--dense", 138): "after a flush, one source port at two hosts' published ports gives two UDP sessions one server tuple",
}
SHRINKING_SECONDS = 600


class DefectShown(Exception):
    pass


def simulate(model, *options):
    return run(*WHEN_IDLE, SIMULATOR, *([] if model == "raft" else [f"--{model}"]), *options)


def print_scripts(output):
    """Shrinks each tracking seed that has failed."""
    for replay in re.findall(r"(?m)selvage-sim (--tracking .*--replay \d+)$", output):
        command = [*WHEN_IDLE, "timeout", str(SHRINKING_SECONDS), SIMULATOR, *replay.split(), "--shrink"]
        done = subprocess.run(command, capture_output=True, text=True, check=False, start_new_session=True)
        script = done.stdout or done.stderr or f"shrinking takes over {SHRINKING_SECONDS} s"
        print(f"$ .build/release/selvage-sim {replay} --shrink", script, sep="\n")


def search(model, first, seeds, *options):
    """Leaves the known seeds to `test_known_seed`."""
    end = first + seeds
    known = sorted(seed for mode, seed in KNOWN_SEEDS if (mode,) == (options or (f"--{model}",)) and first <= seed < end)
    try:
        for start, stop in zip([first, *(seed + 1 for seed in known)], [*known, end]):
            if start < stop:
                simulate(model, *options, "--from", start, "--seeds", stop - start)
    except fail.Exception:
        for output in Path(os.environ["SELVAGE_TEST_LOGS"]).glob("output-*"):
            print_scripts(output.read_text())
        raise


def expect_defect(pattern, *options):
    done = subprocess.run([SIMULATOR, *options], capture_output=True, text=True, check=False)
    if done.returncode == 1 and re.search(pattern, done.stdout, re.MULTILINE):
        raise DefectShown(done.stdout[-2000:])
    assert done.returncode == 0, done.stderr


@mark.quick
@mark.seeded
@mark.parametrize("model", SHORT_RUNS)
def test_first_seeds(model):
    search(model, SEED, SHORT_RUNS[model])


@mark.seeded
@mark.parametrize("model", ALL_RUNS)
def test_further_seeds(model):
    search(model, SEED + SHORT_RUNS[model], max(1, ALL_RUNS[model] - SHORT_RUNS[model]))


@mark.seeded
@mark.parametrize("mode", MODE_RUNS)
def test_tracking_mode(mode):
    if SEED == FIXED_SEED:
        search("tracking", 1, MODE_RUNS[mode], mode)
    else:
        search("tracking", SEED, FLOW_SEEDS // 2, mode)


@mark.long
@mark.parametrize(("mode", "seed"), [
    param(*case, marks=mark.xfail(strict=True, raises=DefectShown, reason=cause)) for case, cause in KNOWN_SEEDS.items()])
def test_known_seed(mode, seed):
    expect_defect(rf"^seed {seed}: ", *dict.fromkeys(["--tracking", mode]), "--from", str(seed), "--seeds", "1")


def scenarios(directory):
    return [param(file, id=file.stem) for file in sorted(directory.glob("*.txt"))]


@mark.quick
@mark.parametrize("file", scenarios(SCENARIOS))
def test_scenario(file):
    run(SIMULATOR, "--scenario", file)


@mark.quick
@mark.xfail(strict=True, raises=DefectShown, reason="the file's comment names the cause")
@mark.parametrize("file", scenarios(SCENARIOS / "KnownDefects"))
def test_known_defect(file):
    expect_defect("^failed: ", "--scenario", file)


@mark.long
@mark.xfail(strict=True, reason="while a gateway is silent, another can give its connection's server tuple to a second one")
def test_stalls_beside_changing_edges():
    simulate("tracking", "--stalls", "--edges", "--from", FIXED_SEED, "--seeds", 200)


@mark.parametrize("model", MUTANT_RUNS)
def test_planted_bugs_are_found(model):
    simulate(model, "--mutants", "--seeds", MUTANT_RUNS[model], *by_depth([], ["--search"]))


@mark.long
@mark.seeded
def test_flows_of_64_hosts():
    simulate("flows", "--from", SEED, "--hosts", 64, "--seeds", 2)


def test_cost_of_100_hosts():
    simulate("scale", "--hosts", 100)
