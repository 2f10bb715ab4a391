"""Ends what a test has left running, and keeps its logs if it failed. This also holds after a timeout or a signal."""

import os
import re
import shlex
import shutil
import signal
import uuid
from pathlib import Path

import pytest
from cluster import DATAPATH
from logs import keep_logs

from harness import processes
from harness.settings import FIXED_SEED, RESULTS, SEED

FAILED = pytest.StashKey[bool]()
RUN = pytest.StashKey[str]()


def log_directory(item):
    return RESULTS / "logs" / re.sub(r"[^\w.]+", "-", f"{item.path.stem}.{item.name}").strip("-")


def repeating_command(item):
    target = "parity DATAPATH=kernel" if DATAPATH == "kernel" else "seeded"
    return f"make {target} SELVAGE_SEED={SEED} ONLY={shlex.quote(f'{item.path.name} and {item.name}')}"


def end_leftovers(owner):
    leftovers = processes.owned_by(owner)
    commands = [process.info["cmdline"] or [] for process in leftovers]
    labs = {Path(words[4]) for words in commands if words[1:4] == ["lab", "supervise", "--directory"]}
    processes.kill(leftovers)
    for directory in labs:
        keep_logs(directory)
        shutil.rmtree(directory, ignore_errors=True)


class QuietWorkerStart:
    """Keeps tests on the workers' main threads, where signal handlers and timeouts work.

    With --verbose, xdist first asks each worker for its Python version. If the main thread hasn't finished that request when the
    tests arrive, execnet before 2.1 runs them on another thread.
    """

    def __init__(self, options):
        self.options = options

    @pytest.hookimpl(hookwrapper=True)
    def pytest_xdist_newgateway(self):
        verbose, self.options.verbose = self.options.verbose, 0
        yield
        self.options.verbose = verbose


def pytest_configure(config):
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, signal.default_int_handler)
    # Under nohup a hangup stays ignored.
    if signal.getsignal(signal.SIGHUP) == signal.SIG_DFL:
        signal.signal(signal.SIGHUP, signal.default_int_handler)
    # Workers inherit the prefix, so the main process cleans up after a worker that was killed.
    config.stash[RUN] = os.environ[processes.OWNER] = f"{os.environ.get(processes.OWNER, '')}{uuid.uuid4().hex}/"


def pytest_xdist_setupnodes(config):
    config.pluginmanager.register(QuietWorkerStart(config.option))


def pytest_unconfigure(config):
    end_leftovers(config.stash[RUN])


def pytest_report_header():
    return f"seed: {SEED}; results and logs: {RESULTS}"


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    if report.failed:
        item.stash[FAILED] = True
        report.sections.append(("logs", f"{log_directory(item)} (seed {SEED})"))
        if SEED != FIXED_SEED and item.get_closest_marker("seeded"):
            report.sections.append(("to repeat", repeating_command(item)))
    elif report.when == "teardown" and FAILED not in item.stash:
        shutil.rmtree(log_directory(item), ignore_errors=True)


@pytest.fixture(autouse=True)
def logs(request, monkeypatch):
    """A directory that is kept if the test fails. Scripts find it in SELVAGE_TEST_LOGS."""
    directory = log_directory(request.node)
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    owner = f"{request.config.stash[RUN]}{uuid.uuid4().hex}/"
    monkeypatch.setenv("SELVAGE_TEST_LOGS", str(directory))
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    monkeypatch.setenv(processes.OWNER, owner)
    yield directory
    end_leftovers(owner)
