"""Divides a run among several computers. They must select the same tests, and use the same seed, which names some tests."""

import argparse
import re

import pytest

from harness.durations import without_group
from harness.scheduling import seconds_of, slots_of


def shard(text):
    match = re.fullmatch(r"(\d+)/(\d+)", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise argparse.ArgumentTypeError(f"'{text}' is no shard: use 1/N to N/N")
    return int(match[1]), int(match[2])


def pytest_addoption(parser):
    parser.addoption("--shard", type=shard, metavar="K/N", help="run only the K-th of N parts of the tests")


def cost_of(item):
    """A background test takes no slot, but about as much CPU time as a test that does."""
    return max(seconds_of(item), 0.1) * max(slots_of(item), 1)


# After -m and -k, so that only tests that will run count. --rerun applies later still, and so moves no test to another shard.
@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    if not config.getoption("shard"):
        return
    number, count = config.getoption("shard")
    loads, chosen = [0.0] * count, set()
    for item in sorted(items, key=lambda item: (-cost_of(item), without_group(item.nodeid))):
        lightest = loads.index(min(loads))
        loads[lightest] += cost_of(item)
        if lightest == number - 1:
            chosen.add(item)
    config.hook.pytest_deselected(items=[item for item in items if item not in chosen])
    items[:] = [item for item in items if item in chosen]


def pytest_sessionfinish(session, exitstatus):
    if session.config.getoption("shard") and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK
