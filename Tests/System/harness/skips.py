"""Skips tests whose requirements are missing, lists all skips, and turns them into failures for CI."""

import functools
import importlib.util
import os
import shutil
import subprocess

import pytest

# Ordinary users lack these directories in their PATH.
ADMIN_PATH = ":/usr/sbin:/sbin"
# Root needs no user namespace, and in one it couldn't read another user's checkout.
USER_NAMESPACE = ["--user", "--map-root-user"] if os.getuid() else []


@functools.cache
def missing(requirement):
    """Why a requirement of the `needs` marker isn't met, or None."""
    if requirement == "root":
        return "needs root" if os.getuid() else None
    if requirement == "namespaces":
        probe = ["unshare", *USER_NAMESPACE, "--net", "--pid", "--fork", "--mount-proc", "true"]
        if reason := missing("unshare"):
            return reason
        done = subprocess.run(probe, capture_output=True, text=True, check=False)
        return f"needs user and network namespaces ({done.stderr.strip()})" if done.returncode else None
    if requirement.startswith("python:"):
        module = requirement.removeprefix("python:")
        return None if importlib.util.find_spec(module) else f"needs the Python module {module}"
    return None if shutil.which(requirement) else f"needs the program {requirement}"


def require(*requirements):
    if reasons := [reason for reason in map(missing, requirements) if reason]:
        pytest.skip("; ".join(reasons))


def pytest_addoption(parser):
    parser.addoption("--fail-on-skip", action="store_true", help="treat a skipped test as a failure")


def pytest_configure():
    os.environ["PATH"] += ADMIN_PATH


def pytest_runtest_setup(item):
    require(*(requirement for marker in item.iter_markers("needs") for requirement in marker.args))


@pytest.fixture
def skipped_part(record_property):
    """A function that reports a skipped part of the test, given the reason."""
    return functools.partial(record_property, "skipped")


def reasons_of(report):
    if hasattr(report, "wasxfail"):
        return []
    if report.skipped:
        return [report.longrepr[2].removeprefix("Skipped: ")]
    return [reason for kind, reason in report.user_properties if kind == "skipped" and report.when == "call"]


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    if item.config.getoption("fail_on_skip") and not report.failed and (reasons := reasons_of(report)):
        report.outcome = "failed"
        report.longrepr = "\n".join(["skipped, which --fail-on-skip forbids:", *reasons])


def pytest_terminal_summary(terminalreporter):
    reports = [report for outcome in ("skipped", "passed") for report in terminalreporter.stats.get(outcome, [])]
    lines = [f"{report.nodeid}: {reason}" for report in reports for reason in reasons_of(report)]
    if lines:
        terminalreporter.section("skipped")
        terminalreporter.line("\n".join(sorted(lines)))
