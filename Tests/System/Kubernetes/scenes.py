"""Finds and plays the scenes of the files scenes_GROUP.py."""
import importlib
import sys
import textwrap
import time
import traceback

from testbed import HERE
from workloads import Workloads

SCENES = {}
SELVAGE = ("helm", "tenant")


def scene(*modes):
    """Registers a function of `Workloads` for these modes, or for all."""
    def register(function):
        assert function.__name__ not in SCENES, f"two scenes are named {function.__name__}"
        function.modes, function.group = modes, function.__module__.removeprefix("scenes_")
        SCENES[function.__name__] = function
        return function
    return register


def select(mode, names):
    """The scenes with these names or in these groups. The group `all` has every scene of the mode."""
    for file in sorted(HERE.glob("scenes_*.py")):
        importlib.import_module(file.stem)
    possible = [one for one in SCENES.values() if not one.modes or mode in one.modes]
    chosen = []
    for name in names:
        if not (found := [one for one in possible if name in (one.__name__, one.group, "all")]):
            groups = {one.group: " ".join(other.__name__ for other in possible if other.group == one.group) for one in possible}
            sys.exit("\n  ".join([f"mode {mode} has no scene or group {name}. It has:", *map(": ".join, groups.items())]))
        chosen += found
    return chosen


def attempt(testbed, name, action):
    """Reports a failure instead of raising it. Returns whether the action passed."""
    print(f"== {name}")
    start = time.monotonic()
    try:
        action()
    except Exception as error:  # noqa: BLE001
        frames = [frame for frame in traceback.extract_tb(error.__traceback__) if "/scenes_" in frame.filename]
        if isinstance(error, AssertionError):
            details = [*(f"at {frame.filename}:{frame.lineno}" for frame in frames), str(error.__cause__ or "")]
        else:
            details = [traceback.format_exc()]
        lines = [str(error), *filter(None, details), *(line[:300] for line in testbed.diagnosis())]
        print(f"FAILED  {name}:", textwrap.indent("\n".join(lines), " " * 8).lstrip())
        return False
    print(f"        {time.monotonic() - start:.0f} s")
    return True


def play(testbed, chosen):
    """Returns the exit status."""
    def perform(one):
        with Workloads(testbed) as workloads:
            one(workloads)
        testbed.assert_no_crash()

    failed = [one.__name__ for one in chosen if not attempt(testbed, one.__name__, lambda one=one: perform(one))]
    print(f"{len(chosen) - len(failed)} scenes passed, {len(failed)} failed", *failed)
    return int(bool(failed))
