"""Waits for conditions. Deadlines are multiplied by SLOWNESS, which emulated guests set."""

import select

from cluster import wait_for


def wait_until(condition, what, seconds=60, pause=0.02):
    """Polls `condition` and returns its first true value. A refused command or connection counts as false."""
    return wait_for(condition, seconds, what, pause)


def comes_true(condition, seconds):
    """Whether `wait_until` succeeds, for scripts that report a failure themselves."""
    try:
        wait_until(condition, "the condition", seconds, pause=0.1)
    except AssertionError:
        return False
    return True


def readable(sockets, timeout):
    """The sockets that have data within `timeout` seconds, which SLOWNESS doesn't multiply.

    Echo servers of earlier tests keep their sockets, so a worker's descriptors can exceed the limit of `select.select`.
    """
    poller = select.poll()
    for each in sockets:
        poller.register(each, select.POLLIN)
    ready = dict(poller.poll(timeout * 1000))
    return [each for each in sockets if each.fileno() in ready]
