"""Divides a run among several computers. They must use the same seed, because the seed names some tests."""

import argparse
import re

import pytest


def shard(text):
    match = re.fullmatch(r"(\d+)/(\d+)", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise argparse.ArgumentTypeError(f"'{text}' is no shard: use 1/N to N/N")
    return int(match[1]), int(match[2])


def pytest_addoption(parser):
    parser.addoption("--shard", type=shard, metavar="K/N", help="run only the K-th of N parts of the tests")


# First, so that a test's shard doesn't depend on other selections, such as --rerun.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    if not config.getoption("shard"):
        return
    number, count = config.getoption("shard")
    # The cases of one function take similar times, so dealing them out in turn balances the shards.
    chosen = set(sorted(items, key=lambda item: item.nodeid)[number - 1::count])
    config.hook.pytest_deselected(items=[item for item in items if item not in chosen])
    items[:] = [item for item in items if item in chosen]


def pytest_sessionfinish(session, exitstatus):
    if session.config.getoption("shard") and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK
