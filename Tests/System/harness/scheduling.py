"""Assigns levels and timeouts, and decides which tests run at the same time.

Most tests wait most of the time, so there are two slots per CPU. A test takes one slot, a `heavy` test two, and a test
marked `alone` all. `background` tests take none: one more worker runs them in turn, on CPU time that is left over.
Slots are file locks that the xdist workers share.
"""

import contextlib
import fcntl
import os
import tempfile
import time
from pathlib import Path

import pytest
from cluster import DATAPATH, SLOWNESS

from harness.settings import by_depth

SLOTS = min(2 * len(os.sched_getaffinity(0)), 8)
LOCKS = pytest.StashKey[tempfile.TemporaryDirectory]()


def slots_of(item):
    if item.get_closest_marker("background"):
        return 0
    if item.get_closest_marker("alone"):
        return SLOTS
    return 2 if item.get_closest_marker("heavy") else 1


def pytest_xdist_auto_num_workers():
    return SLOTS + 1


def pytest_configure_node(node):
    config = node.config
    if LOCKS not in config.stash:
        config.stash[LOCKS] = tempfile.TemporaryDirectory(prefix="selvage-locks-")
        config.add_cleanup(config.stash[LOCKS].cleanup)
    node.workerinput["locks"] = config.stash[LOCKS].name


def needs_userspace(item):
    """The nodes of the `cluster` fixture share a network namespace, which can hold only one kernel datapath."""
    return bool(item.get_closest_marker("userspace")) or "cluster" in item.fixturenames


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    if DATAPATH == "kernel":
        config.hook.pytest_deselected(items=[item for item in items if needs_userspace(item)])
        items[:] = [item for item in items if not needs_userspace(item)]
    for item in items:
        is_long = item.get_closest_marker("long")
        if not is_long and not item.get_closest_marker("quick"):
            item.add_marker("system")
        if is_background := item.get_closest_marker("background"):
            item.add_marker(pytest.mark.xdist_group("background"))
        if not item.get_closest_marker("timeout"):
            seconds = 7200 if is_long or is_background else by_depth(600, 7200)
            item.add_marker(pytest.mark.timeout(seconds * SLOWNESS, func_only=True))
    # Slots stay empty while a larger test waits for them, so tests of one size run together.
    items.sort(key=slots_of)


@contextlib.contextmanager
def locked(path, flags=0):
    with open(path, "w") as file:
        fcntl.flock(file, fcntl.LOCK_EX | flags)
        yield


def take_slots(directory, count, held):
    # One worker collects slots at a time. Otherwise two could each hold half of what they need.
    with locked(directory / "queue"):
        while True:
            for slot in range(SLOTS):
                with contextlib.suppress(BlockingIOError):
                    held.enter_context(locked(directory / f"slot-{slot}", fcntl.LOCK_NB))
                    count -= 1
                if count == 0:
                    return
            time.sleep(0.1)


@pytest.hookimpl(hookwrapper=True, tryfirst=True)
def pytest_runtest_protocol(item):
    with contextlib.ExitStack() as held:
        if worker := getattr(item.config, "workerinput", None):
            directory = Path(worker["locks"])
            for name in sorted({marker.args[0] for marker in item.iter_markers("exclusive")}):
                held.enter_context(locked(directory / f"name-{name}"))
            if count := slots_of(item):
                take_slots(directory, count, held)
        yield
