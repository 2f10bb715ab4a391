"""Saves nodes' logs before their directory is removed. The test runner keeps them if the test fails."""

import contextlib
import os
import shutil
from pathlib import Path


def keep_logs(directory):
    if not (kept := os.environ.get("SELVAGE_TEST_LOGS")):
        return
    target = Path(kept, Path(directory).name)
    for log in Path(directory).glob("*.log"):
        # In a user namespace the target may not be writable, which is no reason to fail a test.
        with contextlib.suppress(OSError):
            target.mkdir(exist_ok=True)
            shutil.copyfile(log, target / log.name)


def lab_directory(name):
    """Where a lab of the current user has its logs and sockets."""
    runtime = "/run" if os.getuid() == 0 else os.environ.get("XDG_RUNTIME_DIR")
    return Path(f"{runtime}/selvage-labs" if runtime else f"/tmp/selvage-labs-{os.getuid()}", name)
