"""The node's log as an operator reads it."""

import json

import pytest
from cluster import Refused
from harness.waiting import wait_until

pytestmark = [pytest.mark.quick, pytest.mark.cluster]


def logged(cluster, node, **fields):
    entries = [json.loads(line) for line in cluster.log(node).split("\n")[:-1]]
    assert all({"time", "level", "component", "message"} <= entry.keys() for entry in entries)
    return any(fields.items() <= entry.items() for entry in entries)


@pytest.mark.userspace
def test_debug_log_shows_a_join_a_change_and_a_binding(cluster):
    cluster.up(2, flags=["--log-format", "json", "--log-level", "debug"])
    assert logged(cluster, "n1", message="join requested", peer="n2")
    cluster.execute("ip", "link", "add", "tap0", "type", "veth", "peer", "name", "vm0")
    for path in "/v1/bridges/acme/web", "/v1/ports/acme/web/vm":
        wait_until(lambda path=path: cluster.request("n1", "PUT", path, {})[0] in (200, 201), "a write")
    cluster.ask("n1", "bind", "acme/web/vm", "n2", "tap0")
    wait_until(lambda: logged(cluster, "n2", message="port bound", port="acme/web/vm", tenant="acme"), "the binding")
    assert logged(cluster, "n2", message="object created", object="acme/web", tenant="acme")


def test_log_level_changes_on_one_running_node(cluster):
    cluster.up(2, flags=["--log-format", "json"])
    wait_until(lambda: cluster.ask("n1", "log-level", "debug", "--host", "n2"), "the new level")
    assert json.loads(cluster.ask("n2", "log-level", "--json")) == {"n2": {"level": "debug"}}
    assert logged(cluster, "n2", level="debug", path="/v1/node/log-level")
    assert not logged(cluster, "n1", level="debug")
    cluster.ask("n2", "log-level", "error")
    assert logged(cluster, "n2", component="audit")


def test_only_operators_change_the_log_level(cluster):
    cluster.up()
    for role in "viewer", "tenant:acme":
        with pytest.raises(Refused, match="is for operators|sees only tenant"):
            cluster.run("log-level", "debug", *cluster.remote_options("n1", role))
    assert "info" in cluster.run("log-level", *cluster.remote_options("n1", "operator"))
