"""Turns stand-alone shell and Python scripts into pytest cases."""

import re
import sys

import pytest

from harness.processes import run
from harness.settings import BINARY, SEED, SYSTEM, by_depth

INTERPRETERS = {".sh": ["bash"], ".py": [sys.executable]}
USES_TIGHT_BOUNDS = re.compile(r"\$\(bound |strict_timing|from timing import")
# All scripts that test modules have declared. test_inventory.py looks for the others.
declared = set()


class Script:
    """A script with its arguments and environment. The path is relative to Tests/System."""

    def __init__(self, path, *arguments, **environment):
        self.path = (SYSTEM / path).resolve()
        self.arguments, self.environment = arguments, environment
        declared.add(self.path)

    def run(self, *more, prefix=(), binary=True, **environment):
        """Runs `PREFIX SCRIPT BINARY ARGUMENTS MORE`. A script that prints `skipped: REASON` skips the test."""
        __tracebackhide__ = True
        command = [*prefix, *INTERPRETERS.get(self.path.suffix, []), self.path, *([BINARY] if binary else [])]
        defaults = {"SELVAGE_SEED": SEED, "DEPTH": by_depth("", "full")}
        output = run(*command, *self.arguments, *more, **(defaults | self.environment | environment))
        if skipped := re.search(r"^skipped: (.*)", output, re.MULTILINE):
            pytest.skip(skipped[1])
        return output


def case(path, *arguments, name=None, marks=(), **environment):
    """A script as a parameter of `scripts`. Its name defaults to that of the file."""
    script = Script(path, *arguments, **environment)
    timing = [pytest.mark.timing] if USES_TIGHT_BOUNDS.search(script.path.read_text()) else []
    return pytest.param(script, id=name or script.path.stem, marks=[*marks, *timing])


def scripts(*cases):
    """Runs the decorated test once for each case, which it gets as `script`."""
    return pytest.mark.parametrize("script", cases)


def released_binary(version):
    """The binary of a release, which is built from the history on first use."""
    return run(SYSTEM / "Cluster/build-release", version).splitlines()[-1]
