"""Loads the harness in System/harness. README.md explains how to add a test."""

import pytest

pytest.register_assert_rewrite("harness")
pytest_plugins = [
    "harness.cleanup",
    "harness.compiling",
    "harness.fixtures",
    "harness.progress",
    "harness.scheduling",
    "harness.sharding",
    "harness.skips",
]
