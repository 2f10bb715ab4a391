"""The tests of this directory need the cluster that ../run.py starts. ../test_real_cluster.py calls that."""
import os

import pytest
from networks import running_testbed
from workloads import Workloads

collect_ignore_glob = [] if "TESTBED" in os.environ else ["test_*.py"]


def pytest_collection_modifyitems(config, items):
    if "TESTBED" in os.environ:
        mode = running_testbed().mode
        others = [item for item in items if any(mode not in marker.args for marker in item.iter_markers("modes"))]
        config.hook.pytest_deselected(items=others)
        items[:] = [item for item in items if item not in others]


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    if report.failed and "k" in getattr(item, "funcargs", {}):
        report.sections.append(("Events and logs", "\n".join(line[:300] for line in item.funcargs["k"].testbed.diagnosis())))


@pytest.fixture
def k():
    """The workloads of one test. A crash of Selvage fails it."""
    testbed = running_testbed()
    with Workloads(testbed) as workloads:
        yield workloads
    testbed.assert_no_crash()
