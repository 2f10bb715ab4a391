"""The hosted workflows, as far as they can be checked without their host."""

import re

import yaml
from harness.processes import run
from harness.settings import ROOT
from pytest import mark

pytestmark = mark.package
WORKFLOWS = sorted(ROOT.glob(".github/workflows/*.yml"))


@mark.needs("micromamba", "shellcheck")
def test_actionlint():
    run(".ci/conda", "actionlint=1.7.12", "actionlint", *WORKFLOWS)


@mark.parametrize("workflow", WORKFLOWS, ids=lambda file: file.stem)
def test_make_knows_the_targets(workflow):
    jobs = yaml.safe_load(workflow.read_text())["jobs"].values()
    scripts = "\n".join(step.get("run", "") for job in jobs for step in job["steps"])
    commands = re.findall(r"(?m)(?:^|&& )make ([^&\n]*)", re.sub(r"\$\{\{.*?\}\}", "", scripts))
    targets = {word for command in commands for word in re.sub(r"\w+=('.*?'|\S*)", "", command).split()}
    assert targets
    run("make", "--dry-run", "MAKE=true", *sorted(targets))
