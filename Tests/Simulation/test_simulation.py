"""Simulated clusters with faults. A failure prints the command that replays its seed."""

import os
import subprocess
from pathlib import Path

from harness.processes import WHEN_IDLE, run
from harness.settings import SEED, SIMULATOR, by_depth
from pytest import mark, param

pytestmark = [mark.sim, mark.background, mark.compiled]
SEEDS = int(os.environ.get("SEEDS", by_depth(500, 20_000)))
FLOW_SEEDS = int(os.environ.get("FLOW_SEEDS", by_depth(30, 1000)))
SHORT_RUNS = {"raft": 100, "flows": 4, "keys": 50, "tracking": 4}
ALL_RUNS = {"raft": SEEDS, "flows": FLOW_SEEDS, "keys": SEEDS, "tracking": by_depth(1, 2) * FLOW_SEEDS}
MUTANT_RUNS = {"raft": 20_000, "flows": 1000, "keys": 1000, "tracking": 100}
SCENARIOS = Path(__file__).with_name("Scenarios")


class DefectShown(Exception):
    pass


def simulate(model, *options):
    return run(*WHEN_IDLE, SIMULATOR, *([] if model == "raft" else [f"--{model}"]), *options)


def search(model, first, seeds):
    simulate(model, "--from", first, "--seeds", seeds)


@mark.quick
@mark.parametrize("model", SHORT_RUNS)
def test_first_seeds(model):
    search(model, SEED, SHORT_RUNS[model])


@mark.parametrize("model", ALL_RUNS)
def test_further_seeds(model):
    search(model, SEED + SHORT_RUNS[model], max(1, ALL_RUNS[model] - SHORT_RUNS[model]))


@mark.parametrize("mode", ["--dense", "--edges", "--stalls"])
def test_tracking_mode(mode):
    simulate("tracking", mode, "--from", by_depth(1, SEED), "--seeds", by_depth(10, FLOW_SEEDS // 2))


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
    done = subprocess.run([SIMULATOR, "--scenario", file], capture_output=True, text=True, check=False)
    if "\nfailed: " in done.stdout:
        raise DefectShown(done.stdout)
    assert done.returncode == 0, done.stderr


@mark.long
@mark.xfail(strict=True, reason="while a gateway is silent, another can give its connection's server tuple to a second one")
def test_stalls_beside_changing_edges():
    simulate("tracking", "--stalls", "--edges", "--from", SEED, "--seeds", 200)


@mark.parametrize("model", MUTANT_RUNS)
def test_planted_bugs_are_found(model):
    simulate(model, "--mutants", "--seeds", MUTANT_RUNS[model], *by_depth([], ["--search"]))


@mark.long
def test_flows_of_64_hosts():
    simulate("flows", "--from", SEED, "--hosts", 64, "--seeds", 2)


def test_cost_of_100_hosts():
    simulate("scale", "--hosts", 100)
