"""The main job from end to end: forwarding, consensus and the API. These tests also show how to use the fixtures."""

import os
import stat

import pytest
from harness.settings import EXAMPLES
from harness.waiting import wait_until

pytestmark = pytest.mark.quick


@pytest.mark.examples
@pytest.mark.heavy
@pytest.mark.parametrize("example", ["two-tenants", "nat", "security-groups", "load-balancer", "encrypted"])
def test_traffic_is_forwarded_as_the_example_expects(lab, example):
    lab.up(EXAMPLES / f"{example}.yaml", "--no-check")
    wait_until(lambda: lab.run("lab", "check"), "the expected connectivity")


@pytest.mark.examples
@pytest.mark.needs("ping")
def test_traffic_resumes_after_a_node_is_killed(lab):
    def ping():
        return lab.at("acme/web/vm1", "ping", "-c", "1", "-W", "1", "10.0.1.12")

    lab.up(EXAMPLES / "hello.yaml", "--no-check")
    wait_until(ping, "a reply")
    lab.run("lab", "kill", "h1")
    lab.run("lab", "start", "h1")
    wait_until(ping, "a reply after the restart")


@pytest.mark.cluster
def test_writes_survive_the_loss_of_the_leader(cluster):
    def write(node, bridge):
        wait_until(lambda: cluster.request(node, "PUT", f"/v1/bridges/{bridge}", {})[0] in (200, 201), "a write")

    def bridges(node):
        return {item["name"] for item in cluster.get(node, "/v1/bridges")[1].get("items", [])}

    nodes = cluster.up(3)
    leader = wait_until(cluster.leader, "an election")
    write(leader, "acme/before")
    cluster.kill(leader)
    write(next(node for node in nodes if node != leader), "acme/after")
    cluster.start(leader)
    wait_until(lambda: all(bridges(node) == {"acme/before", "acme/after"} for node in nodes), "replication")


@pytest.mark.cluster
def test_api_creates_validates_and_deletes_objects(cluster):
    def status(method, path, body=None):
        return cluster.request("n1", method, f"/v1/{path}", body, timeout=60)[0]

    cluster.up()
    port = {"addresses": ["10.0.1.11/24"]}
    assert status("PUT", "bridges/acme/web", {}) == 201
    assert status("POST", "bridges", {"name": "acme/web"}) == 409
    assert status("PUT", "ports/acme/web/vm1", port) == 201
    assert status("PUT", "ports/acme/web/duplicate", port) == 422
    assert cluster.get("n1", "/v1/ports/acme/web/vm1")[1]["addresses"] == port["addresses"]
    cluster.ask("n1", "delete", "bridge", "acme/web", "--cascade")
    assert status("GET", "ports/acme/web/vm1") == 404


@pytest.mark.cluster
def test_the_socket_is_not_world_writable_whatever_the_umask(cluster, work):
    previous = os.umask(0)
    try:
        cluster.up()
    finally:
        os.umask(previous)
    assert {path.stat().st_mode & stat.S_IWOTH for path in work.rglob("*") if path.is_socket()} == {0}
