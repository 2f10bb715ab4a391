"""Bounds on time, rate and loss. Lab/verdicts.sh has the same for shell scripts."""

import os


def bound(tight, generous):
    """The tight bound under `make timing`, which needs an idle computer. Otherwise the generous one."""
    return tight if os.environ.get("SELVAGE_TIMING") == "strict" else generous
