"""`cluster recover --lost` after a majority of the voters is gone."""

import json
import subprocess

from cluster import SLOWNESS, Refused
from harness.lan import connect, say
from harness.shop import TCP, UDP, VM, address, tenant
from harness.waiting import wait_until
from pytest import mark, raises

pytestmark = mark.cluster


def create(cluster, node, bridge):
    wait_until(lambda: cluster.request(node, "PUT", f"/v1/bridges/t/{bridge}", {})[0] < 300, f"a change by {node}", 30 * SLOWNESS)


def has(cluster, node, bridge):
    return cluster.get(node, f"/v1/bridges/t/{bridge}?stale=true")[0] == 200


def await_bridge(cluster, node, bridge):
    wait_until(lambda: has(cluster, node, bridge), f"{bridge} on {node}", 30 * SLOWNESS)


def lose(cluster, *nodes):
    for node in nodes:
        cluster.kill(node)
    for node in cluster.processes:
        wait_until(lambda node=node: not cluster.status(node).get("leader"), f"the loss of the leader on {node}", 20 * SLOWNESS)


def recover(cluster, node, lost, *options):
    return json.loads(cluster.ask(node, "cluster", "recover", "--lost", lost, "--json", *options))


def test_connections_outlast_the_loss_of_three_of_five_hosts(lan):
    lan.build(3)
    for name in "n4", "n5":
        lan.join(name, "n1", "--role", "learner")
    client, server = VM(lan, "client", "n1", 1, 11, security="plain"), VM(lan, "server", "n4", 2, 11, security="plain")
    shop = tenant([client, server])
    shop["routers"]["gw"] = {"links": ["b1", "b2"], "nat": [{"source": client.addresses[4], "outPort": "gw/b2", "action": f"snat {address(2, 200)}"}]}
    lan.apply({"tenants": {"shop": shop}})
    connections = [
        connect(client.place, destination, 8080, protocol, seconds=10 * SLOWNESS)
        for destination in server.addresses.values() for protocol in (TCP, UDP)]
    greetings = [say(connection) for connection in connections]
    before = lan.status("n1")
    for name in "n2", "n3", "n5":
        subprocess.run(["ip", "link", "set", f"to-{name}", "down"], check=True)
    lose(lan, "n2", "n3", "n5")

    done = recover(lan, "n1", "n2,n3,n5")
    assert (done["cluster"], done["voters"], done["silent"]) == (before["cluster"], ["n1"], [])
    create(lan, "n4", "after")
    assert lan.roles("n4") == {"n1": "voter", "n4": "learner"}
    assert [say(connection) for connection in connections] == greetings

    # The lost majority returns, elects a leader and makes a change of its own.
    for name in "n2", "n3", "n5":
        subprocess.run(["ip", "link", "set", f"to-{name}", "up"], check=True)
        lan.start(name)
    create(lan, "n2", "foreign")
    create(lan, "n1", "later")
    for name in "n1", "n4":
        await_bridge(lan, name, "later")
        assert not has(lan, name, "foreign") and lan.status(name)["leader"] == "n1"
    assert not has(lan, "n2", "later")
    assert [say(connection) for connection in connections] == greetings


def test_a_survivor_that_was_off_votes_again(cluster):
    cluster.up(5)
    cluster.kill("n2")
    create(cluster, "n1", "before")
    lose(cluster, "n3", "n4", "n5")
    assert recover(cluster, "n1", "n3,n4,n5", "--force")["silent"] == ["n2"]
    cluster.restart("n1")
    cluster.start("n2")
    wait_until(lambda: cluster.roles("n1") == {"n1": "voter", "n2": "voter"}, "the promotion of n2", 30 * SLOWNESS)
    create(cluster, "n2", "after")
    assert has(cluster, "n2", "before")
    # The CA is the same, and still signs.
    cluster.join("n6", "n2")
    await_bridge(cluster, "n6", "after")


def test_changes_that_only_another_survivor_has_are_discarded_only_by_force(cluster):
    cluster.up(3)
    cluster.join("n4", "n1", "--role", "learner")
    create(cluster, "n1", "shared")
    cluster.kill("n1")
    create(cluster, "n2", "newest")
    await_bridge(cluster, "n4", "newest")
    revision = cluster.status("n4")["revision"]
    lose(cluster, "n2", "n3")
    cluster.start("n1")
    with raises(Refused, match="have changes that n1 lacks: n4"):
        recover(cluster, "n1", "n2,n3")
    assert recover(cluster, "n1", "n2,n3", "--force")["rolledBack"] == ["n4"]
    wait_until(lambda: not has(cluster, "n4", "newest"), "the snapshot on n4", 30 * SLOWNESS)
    assert has(cluster, "n4", "shared") and cluster.status("n4")["revision"] > revision


def test_a_needless_or_mistaken_recovery_changes_nothing(cluster):
    def refuses(node, lost, words, *options):
        with raises(Refused, match=words):
            recover(cluster, node, lost, *options)

    cluster.up(3)
    cluster.join("n4", "n1", "--role", "learner")
    remote = cluster.remote_options("n1", "operator")
    create(cluster, "n4", "before")
    refuses("n1", "n2,n3", "has a leader", "--force")
    lose(cluster, "n2", "n3")
    refuses("n1", "n3", "these voters don't respond.*: n2")
    refuses("n1", "n2,n3,n4", "these nodes respond: n4")
    refuses("n1", "n1,n2", "n1 is this node")
    refuses("n1", "n2,n9", "no such node")
    refuses("n4", "n2,n3", "CA key")
    with raises(Refused, match="voter's own host"):
        cluster.run("cluster", "recover", "--lost", "n2,n3", *remote)
    cluster.start("n2")
    create(cluster, "n1", "after")
    assert list(cluster.roles("n1")) == ["n1", "n2", "n3", "n4"]
