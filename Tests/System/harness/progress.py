"""Records each result at once, so that a long run can resume even after a power cut.

pytest's own --last-failed is written only at the end of a run, and --stepwise doesn't work with xdist.
"""

import pytest

from harness.settings import RESULTS

JOURNAL = RESULTS / "progress.txt"
# pytest prints failures only at the end of a run.
FAILURES = RESULTS / "failures.txt"


def pytest_addoption(parser):
    parser.addoption(
        "--rerun", choices=["unfinished", "failed"],
        help="continue the last run with all tests that haven't passed, or only with those that failed")


class Recorder:
    def __init__(self):
        self.outcomes = {}

    def pytest_runtest_logreport(self, report):
        if not report.passed:
            self.outcomes[report.nodeid] = report.outcome
        if report.failed:
            with FAILURES.open("a") as failures:
                print(report.nodeid, report.longreprtext, *(text for _, text in report.sections), sep="\n", end="\n\n", file=failures)
        if report.failed or report.when == "teardown":
            with JOURNAL.open("a") as journal:
                print(self.outcomes.get(report.nodeid, "passed"), report.nodeid, file=journal)


def pytest_configure(config):
    if config.getoption("rerun") and not JOURNAL.exists():
        raise pytest.UsageError(f"there is no run to continue: {JOURNAL} is missing")
    if hasattr(config, "workerinput") or config.getoption("collectonly"):
        return
    if not config.getoption("rerun"):
        RESULTS.mkdir(parents=True, exist_ok=True)
        JOURNAL.write_text("")
        FAILURES.unlink(missing_ok=True)
    config.pluginmanager.register(Recorder())


@pytest.hookimpl(hookwrapper=True)
def pytest_collection_modifyitems(config, items):
    yield
    if not (mode := config.getoption("rerun")):
        return
    outcomes = {test: outcome for outcome, _, test in (line.partition(" ") for line in JOURNAL.read_text().splitlines())}
    wanted = {"failed"} if mode == "failed" else {"failed", "skipped", None}
    config.hook.pytest_deselected(items=[item for item in items if outcomes.get(item.nodeid) not in wanted])
    items[:] = [item for item in items if outcomes.get(item.nodeid) in wanted]


def pytest_sessionfinish(session, exitstatus):
    if session.config.getoption("rerun") and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK
