"""The hosted workflows, as far as they can be checked without their host."""

import re
import shlex

import yaml
from harness.processes import run
from harness.settings import ROOT
from pytest import mark

pytestmark = mark.package
WORKFLOWS = sorted(ROOT.glob(".github/workflows/*.yml"))


@mark.needs("micromamba", "shellcheck")
def test_actionlint():
    run(".ci/conda", "actionlint=1.7.12", "actionlint", *WORKFLOWS)


def make_calls(workflow):
    """The arguments of each `make` in a workflow, and in the workflows that it calls."""
    lines = []
    for job in yaml.safe_load(workflow.read_text())["jobs"].values():
        scripts = [step.get("run", "") for step in job.get("steps", [])]
        if "uses" in job:
            lines += make_calls(ROOT / job["uses"])
            scripts.append("make " + job.get("with", {}).get("make", ""))
        for entry in job.get("strategy", {}).get("matrix", {}).get("include", [{}]):
            text = re.sub(r"\$\{\{.*?\}\}", "", "\n".join(scripts).replace("${{ matrix.make }}", entry.get("make", "")))
            lines += map(shlex.split, re.findall(r"(?m)(?:^|&& )make ([^&\n]+)", text))
    return lines


@mark.parametrize("workflow", [file for file in WORKFLOWS if file.stem != "suite"], ids=lambda file: file.stem)
def test_make_knows_the_targets(workflow):
    calls = {tuple(words) for words in make_calls(workflow)}
    assert calls
    for words in calls:
        run("make", "--dry-run", "MAKE=true", *words)


@mark.parametrize(("workflow", "call"), [
    ("ci", "parity DATAPATH=kernel"), ("nightly", "test-all"), ("nightly", "timing"), ("nightly", "examples DATAPATH=kernel"),
    ("nightly", "kubernetes DATAPATH=kernel"), ("new-seeds", "new-seeds"),
])
def test_a_workflow_runs_each_long_suite(workflow, call):
    assert any(set(call.split()) <= set(words) for words in make_calls(ROOT / f".github/workflows/{workflow}.yml"))
