"""Loads the harness in System/harness. CONTRIBUTING.md explains how to run and add tests."""

import pytest

pytest.register_assert_rewrite("harness")
pytest_plugins = [
    "harness.cleanup",
    "harness.fixtures",
    "harness.progress",
    "harness.scheduling",
    "harness.skips",
]
