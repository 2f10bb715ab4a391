"""`make test-all` and `make new-seeds`, with a stand-in for the commands of their steps."""

import re
import subprocess
from pathlib import Path

import pytest

from harness.settings import ROOT

pytestmark = [pytest.mark.harness, pytest.mark.needs("make")]


def make(work: Path, failing_step: str, *arguments: str) -> tuple[int, list[str], str]:
    """Returns the exit status, the arguments of each step, and the output."""
    step = work / "step"
    step.write_text(f'#!/bin/sh\necho "${{SELVAGE_SEED:-fixed}} $*" >>{work}/steps\n[ "$1" != {failing_step} ]\n')
    step.chmod(0o755)
    done = subprocess.run(
        ["make", f"MAKE={step}", "MACHINE=x86_64", *arguments], cwd=ROOT, env={"PATH": "/usr/bin:/bin"},
        capture_output=True, text=True, check=False)
    return done.returncode, (work / "steps").read_text().splitlines(), done.stdout


@pytest.mark.parametrize("failing", ["none", "all-levels", "cluster", "parity"])
def test_all_steps_run_with_fixed_seeds_and_a_failure_counts_at_the_end(work: Path, failing: str) -> None:
    status, steps, output = make(work, failing, "test-all")
    assert [step.split()[:2] for step in steps] == [["fixed", "all-levels"], ["fixed", "cluster"], ["fixed", "parity"]]
    assert "SEED" not in " ".join(steps)
    assert bool(status) == (failing != "none")
    summary = output.partition("steps failed\n")[2]
    assert re.findall(r"(?m)^FAILED .*?/step (\S+)", summary) == ([] if failing == "none" else [failing])


def test_a_search_names_its_new_seed(work: Path) -> None:
    status, steps, output = make(work, "seeded", "new-seeds", "SHARD=2/6")
    (seed,) = {step.partition("SELVAGE_SEED=")[2].split()[0] for step in steps}
    assert status and len(steps) == 2
    assert re.search(rf"(?m)^FAILED .* seeded SELVAGE_SEED={int(seed)} SHARD=2/6$", output)
