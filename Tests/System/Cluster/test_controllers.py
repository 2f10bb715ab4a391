"""The controller runtime on real nodes."""

import re

import pytest
from harness.waiting import wait_until

pytestmark = pytest.mark.cluster


def test_leader_only_controllers_follow_the_raft_leader(cluster):
    def passes(node):
        metrics = cluster.get(node, "/metrics")[1].decode()
        return int(re.search(r'selvage_controller_passes_total{controller="expectations"} (\d+)', metrics)[1])

    def runs_only_on(leader, follower):
        before = {node: passes(node) for node in (leader, follower)}
        wait_until(lambda: passes(leader) >= before[leader] + 2, f"two passes on {leader}")
        return passes(follower) == before[follower]

    nodes = cluster.up(2)
    old = wait_until(cluster.leader, "an election")
    new = next(node for node in nodes if node != old)
    assert runs_only_on(old, new)
    cluster.ask(old, "cluster", "transfer", new)
    wait_until(lambda: runs_only_on(new, old), "the former leader's last pass", seconds=20)
