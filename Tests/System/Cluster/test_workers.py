"""`restrictWorkers`: a learner runs its own workloads, changes nothing else, and still finds each new leader."""

import json

from cluster import SLOWNESS, Refused
from harness.lan import answers
from harness.shop import VM, tenant
from harness.waiting import wait_until
from pytest import mark, raises

pytestmark = mark.cluster
UUID = "7f7e8a30-1111-4222-8333-000000000001"


def join_worker(nodes, name):
    nodes.join(name, "n1", "--role", "learner")
    wait_until(lambda: nodes.get(name, "/readyz")[0] == 200, f"readiness of {name}")


def receives_changes(cluster, node, voter):
    bridge = f"/v1/bridges/t/after-{cluster.status(voter)['term']}"
    wait_until(lambda: cluster.request(voter, "PUT", bridge, {})[0] < 300, f"a change by {voter}", 30 * SLOWNESS)
    wait_until(lambda: cluster.get(node, f"{bridge}?stale=true")[0] == 200, f"the change on {node}", 30 * SLOWNESS)


def test_a_worker_runs_the_workloads_of_its_tenants(lan):
    lan.build(1)
    join_worker(lan, "n2")
    server, learning = VM(lan, "server", "n1", 1, 11, uuid=UUID), VM(lan, "learning", "n2", 1, 12)
    del learning.port["mac"]
    lan.apply({"restrictWorkers": True, "tenants": {"shop": tenant([server, learning])}})
    # A manifest without the key leaves the setting alone.
    lan.apply({"tenants": {"other": {"bridges": {"b": {"subnet": "10.7.0.0/24"}}}}})

    answers("server", learning.place, server.addresses[4], 8080)
    wait_until(lambda: lan.get("n1", "/v1/ports/shop/b1/learning")[1]["mac"] == learning.mac, "the learned MAC")
    with raises(Refused, match="selvage add host n2 tenants shop"):
        lan.cni("ADD", "n2", "web", "shop/b2")
    lan.ask("n1", "add", "host", "n2", "tenants", "shop")
    container = lan.container("n2", "web", "shop/b2")
    answers("server", container, server.addresses[6], 8080)
    assert "node n2" in lan.ask("n1", "history", "--all")
    lan.ask("n2", "attach", "shop/b2")
    lan.cni("DEL", "n2", "web", "shop/b2")

    for command in (["attach", "other/b"], ["delete", "port", "shop/b1/server"], ["unbind", "shop/b1/server"], ["add", "host", "n2", "tenants", "other"],
                    ["set", "cluster-setting", "default", "restrictWorkers=false"], ["cluster", "promote", "n2"], ["cluster", "token"],
                    ["log-level", "debug", "--host", "n1"], ["capture", "shop/b1/server", "--seconds", "1"]):
        with raises(Refused, match="only voters"):
            lan.ask("n2", *command)
    assert "n1" in lan.ask("n2", "status", "--host", "n1")

    # A live migration to the worker, as the hooks of libvirt report it.
    assert lan.request("n2", "PUT", f"/v1/interfaces/{server.interface}", {"port": UUID, "migrates": True})[0] == 200
    lan.places["n1"].run("ip", "link", "set", server.interface, "netns", str(lan.places["n2"].process.pid), "up")
    assert lan.request("n1", "DELETE", f"/v1/interfaces/{server.interface}")[0] == 204
    answers("server", learning.place, server.addresses[4], 8080)


@mark.parametrize("has_started", [True, False], ids=["killed", "never-started"])
def test_a_worker_that_was_off_finds_a_leader_that_it_has_never_heard_of(cluster, has_started):
    cluster.found("n1", "--restrict-workers")
    cluster.wait_until_ready("n1")
    assert cluster.status("n1")["restrictsWorkers"]
    if has_started:
        join_worker(cluster, "n2")
        cluster.kill("n2")
    else:
        # Such a node has no stored state, like one that crashes just after its first start.
        cluster.run("cluster", "join", cluster.ask("n1", "cluster", "token", "--role", "learner"), *cluster.place("n2"))
    join_worker(cluster, "n3")
    cluster.ask("n1", "cluster", "promote", "n3")
    wait_until(lambda: cluster.ask("n3", "cluster", "token") and cluster.ask("n3", "cluster", "remove", "n1", "--yes"), "the removal of n1")
    cluster.kill("n1")
    cluster.start("n2")
    receives_changes(cluster, "n2", "n3")


def test_a_demoted_voter_keeps_no_way_back(cluster):
    cluster.up(2)
    cluster.ask("n1", "create", "cluster-setting", "default", "restrictWorkers=true")
    token = cluster.ask("n2", "cluster", "token", "--role", "voter")
    cluster.ask("n2", "cluster", "keys", "create", "admin", "--role", "operator")
    cluster.ask("n1", "cluster", "demote", "n2")
    with raises(Refused, match="doesn't belong to this cluster"):
        cluster.run("cluster", "join", token, *cluster.place("n3"))
    assert "access keys: admin" in cluster.ask("n1", "cluster", "revoke", "n2", "--yes")


def test_a_node_that_was_off_accepts_voters_that_joined_after_the_ca_was_exposed(cluster):
    cluster.up(2)
    join_worker(cluster, "n3")
    cluster.ask("n1", "cluster", "demote", "n2")
    receives_changes(cluster, "n3", "n1")
    cluster.restart("n3")
    cluster.kill("n3")
    cluster.join("n4", "n1", "--role", "voter")
    wait_until(lambda: json.loads(cluster.ask("n1", "cluster", "transfer", "n4", "--json"))["leader"] == "n4", "the leadership of n4")
    cluster.start("n3")
    receives_changes(cluster, "n3", "n4")
