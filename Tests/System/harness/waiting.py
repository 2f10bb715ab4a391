"""The wait helper for tests."""

from cluster import wait_for


def wait_until(condition, what, seconds=60, pause=0.02):
    """Polls `condition` and returns its first true value. A refused command or connection counts as false."""
    return wait_for(condition, seconds, what, pause)
