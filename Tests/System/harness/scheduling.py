"""Assigns levels and timeouts, and decides which tests run at the same time.

Most tests wait most of the time, so there are two slots per CPU. A test takes one slot, a `heavy` test two, and a test
marked `alone` all. `background` tests take none: one more worker runs them in turn, on CPU time that is left over.
Slots are file locks that the xdist workers share. Among tests of one size the longest start first, so that all workers
finish together.
"""

import contextlib
import fcntl
import os
import tempfile
import time
from collections import Counter
from pathlib import Path

import pytest
from cluster import DATAPATH, SLOWNESS

from harness import durations
from harness.compiling import await_compiler, needs_compiler
from harness.settings import by_depth

SLOTS = min(2 * len(os.sched_getaffinity(0)), 8)
LOCKS = pytest.StashKey[tempfile.TemporaryDirectory]()


def slots_of(item):
    if item.get_closest_marker("background"):
        return 0
    if item.get_closest_marker("alone"):
        return SLOTS
    return 2 if item.get_closest_marker("heavy") else 1


def seconds_of(item):
    return durations.seconds_of(item.config.rootpath, item.nodeid)


def group_of(item):
    """The tests of a group run in turn on one worker."""
    if item.get_closest_marker("background"):
        return "background"
    return item.path.stem if "shared_lan" in item.fixturenames else None


def in_order(items):
    groups = Counter()
    for item in items:
        groups[group_of(item)] += seconds_of(item)

    def rank(item):
        group = group_of(item)
        if group == "background":
            return -1, needs_compiler(item), -seconds_of(item)
        # Slots stay empty while a larger test waits for them, so tests of one size run together. The largest leave the most
        # CPU time to the compiler and to background tests, so they come first.
        return needs_compiler(item), -slots_of(item), -groups[group] if group else -seconds_of(item), group or ""

    return sorted(items, key=rank)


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
        if is_long and item.get_closest_marker("quick"):
            raise pytest.UsageError(f"{item.nodeid} is marked both quick and long, so make test would run it: remove one marker")
        if not is_long and not item.get_closest_marker("quick"):
            item.add_marker("system")
        if group := group_of(item):
            item.add_marker(pytest.mark.xdist_group(group))
        if not item.get_closest_marker("timeout"):
            seconds = 7200 if is_long or group == "background" else by_depth(600, 7200)
            item.add_marker(pytest.mark.timeout(seconds * SLOWNESS, func_only=True))
    items[:] = in_order(items)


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
    if needs_compiler(item):
        await_compiler()
    with contextlib.ExitStack() as held:
        if worker := getattr(item.config, "workerinput", None):
            directory = Path(worker["locks"])
            for name in sorted({marker.args[0] for marker in item.iter_markers("exclusive")}):
                held.enter_context(locked(directory / f"name-{name}"))
            if count := slots_of(item):
                take_slots(directory, count, held)
        yield
