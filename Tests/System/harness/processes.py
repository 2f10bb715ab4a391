"""Runs a test's commands, and finds the processes that the test has left."""

import contextlib
import os
import signal
import subprocess
import tempfile
from pathlib import Path

import psutil
import pytest

from harness.settings import ROOT

# Every process of a test inherits this variable, even a daemon that leaves its process group. The value is a path:
# RUN/TEST/.
OWNER = "SELVAGE_TEST_OWNER"
# xdist kills a worker ten seconds after an interrupt.
GRACE_SECONDS = 5
SHOWN_LINES = 60
# A prefix for the commands of `background` tests. Where the scheduler groups processes by session, only the group's nice value counts.
WHEN_IDLE = ["sh", "-c", '{ echo 19 >/proc/self/autogroup; chrt --idle --pid 0 $$; } 2>/dev/null; exec nice -n 19 "$@"', "when-idle"]


def run(*command, **environment):
    """Runs a command in the repository's root and returns its output. Fails the test unless the exit status is 0."""
    __tracebackhide__ = True
    words = [str(word) for word in command]
    variables = {name: str(value) for name, value in environment.items()}
    title = " ".join([*(f"{name}={value}" for name, value in variables.items()), *words])
    # A file, because a daemon would keep a pipe open. It also shows the progress of a running test.
    descriptor, path = tempfile.mkstemp(prefix="output-", suffix=".txt", dir=os.environ["SELVAGE_TEST_LOGS"])
    os.fchmod(descriptor, 0o644)
    with open(descriptor, "w") as file:
        process = subprocess.Popen(
            words, cwd=ROOT, env=os.environ | variables, stdin=subprocess.DEVNULL, stdout=file, stderr=file,
            start_new_session=True)
    try:
        process.wait()
    finally:
        _interrupt(process)
        output = Path(path).read_text(errors="replace")
        lines = output.splitlines()
        earlier_failures = [line for line in lines[:-SHOWN_LINES] if "FAILED" in line or "✘" in line]
        print(f"$ {title}", *lines[-SHOWN_LINES:], *(f"earlier: {line[:300]}" for line in earlier_failures[:SHOWN_LINES // 2]), sep="\n")
    if process.returncode:
        pytest.fail(f"exit status {process.returncode}: {title}", pytrace=False)
    return output


def _interrupt(process):
    """Gives a command that still runs the chance to clean up, as Ctrl-C would."""
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(GRACE_SECONDS)


def owned_by(owner):
    """The processes that a test, or all tests of a run, have started."""
    return [
        process for process in psutil.process_iter(["environ", "cmdline"])
        if (process.info["environ"] or {}).get(OWNER, "").startswith(owner) and process.pid != os.getpid()
    ]


def kill(processes):
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.kill()
