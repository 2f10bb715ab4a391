"""Compiles the simulator and the unit tests during the run, on CPU time that other tests leave over.

Tests with the marker `compiled` wait for that, and fail if it does.
"""

import fcntl
import subprocess

import pytest

from harness.processes import SHOWN_LINES, WHEN_IDLE
from harness.settings import RESULTS

# The command holds a lock on its output for as long as it runs.
OUTPUT = RESULTS / "compiler.txt"
SUCCESS = RESULTS / "compiled"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--compile", metavar="COMMAND", help="run this shell command at idle priority; tests marked `compiled` wait for it")


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    config = session.config
    if not (command := config.getoption("compile")) or hasattr(config, "workerinput") or config.getoption("collectonly"):
        return
    SUCCESS.unlink(missing_ok=True)
    with OUTPUT.open("w") as output:
        fcntl.flock(output, fcntl.LOCK_EX)
        subprocess.Popen(
            [*WHEN_IDLE, "sh", "-c", 'sh -c "$0" && touch "$1"', command, SUCCESS],
            stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)


def needs_compiler(item: pytest.Item) -> bool:
    return bool(item.config.getoption("compile") and item.get_closest_marker("compiled"))


def await_compiler() -> None:
    with OUTPUT.open() as output:
        fcntl.flock(output, fcntl.LOCK_SH)


def pytest_runtest_setup(item: pytest.Item) -> None:
    if needs_compiler(item) and not SUCCESS.exists():
        lines = OUTPUT.read_text(errors="replace").splitlines()
        shown = [line for line in lines if "error:" in line] or lines
        pytest.fail("\n".join([f"compiling failed; {OUTPUT} has all output", *shown[-SHOWN_LINES:]]), pytrace=False)
