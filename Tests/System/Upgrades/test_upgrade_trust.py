"""A cluster of 0.6.0 is too old for a rolling upgrade. If all its nodes stop first, it keeps its restricted workers and its clients."""

from cluster import SLOWNESS, Refused
from harness.scripts import released_binary
from harness.settings import BINARY
from harness.waiting import wait_until
from pytest import mark, raises

pytestmark = [mark.upgrade, mark.long]
RESTRICTED = """
tenants:
  k8s:
    kubernetes: { kubeconfig: /missing.conf, serviceNetworks: 10.96.0.0/16, dedicatedHosts: true, restrictLearners: true }
    bridges: { pods: { subnet: 10.244.0.0/16 } }
    routers: { gw: { links: [{ bridge: pods }], outside: hosts } }
"""


def replace_all(cluster, names):
    """Stops the running nodes, and starts those with the given names as this version."""
    for process in cluster.processes.values():
        process.terminate()
    for name in list(cluster.processes):
        assert cluster.processes.pop(name).wait(60 * SLOWNESS) == 0
    cluster.use_binary(BINARY)
    for name in names:
        cluster.start(name)


def await_migration(cluster):
    for name in cluster.processes:
        wait_until(lambda name=name: cluster.status(name)["format"] == 16, f"format 16 on {name}")


def is_restricted(cluster, node):
    cluster.wait_until_ready(node)
    status, reply = cluster.request(node, "PUT", "/v1/bridges/t/refused", {})
    return status == 409 and "only voters" in reply["detail"]


def test_a_node_refuses_older_peers_and_names_the_remedy(cluster):
    old = released_binary("0.6.0")
    cluster.use_binary(old)
    cluster.up(3)
    cluster.use_binary(BINARY)
    version = cluster.run("--version")
    refusal = f"version 0.6.0 is too old to work with version {version}"
    remedy = f"install version {version}"
    cluster.restart("n3")
    wait_until(lambda: any(refusal in line and remedy in line for line in cluster.status("n3")["refusals"]), "the refusal")
    wait_until(lambda: all(f"{refusal}: {remedy}" in cluster.log(name) for name in ("n1", "n2")), "the remedy in the old nodes' logs")
    assert not cluster.status("n3").get("leader")
    advice = "n1, n2 last ran a version that is too old"
    wait_until(lambda: advice in cluster.log("n3"), "the reason why n3 has no leader")
    assert "cluster recover" not in cluster.log("n3") and "n3 runs version" not in cluster.log("n3")

    replace_all(cluster, ["n1", "n2", "n3"])
    await_migration(cluster)
    token = cluster.ask("n1", "cluster", "token")
    cluster.use_binary(old)
    with raises(Refused, match=f"(?s){refusal}.*{remedy}"):
        cluster.run("cluster", "join", token, *cluster.place("n4"))
    cluster.use_binary(BINARY)
    cluster.run("cluster", "join", token, *cluster.place("n5"))


def test_restricted_workers_keep_their_leader(cluster):
    cluster.use_binary(released_binary("0.6.0"))
    cluster.up(1)
    for name in "n2", "n3", "n4":
        cluster.join(name, "n1", "--role", "learner")
    assert cluster.request("n1", "POST", "/v1/apply", RESTRICTED)[0] == 200
    assert all(is_restricted(cluster, name) for name in ("n2", "n3", "n4"))

    # n4 misses the promotion of the next leader. The migration waits for n4, so the restriction must hold in both formats.
    cluster.restart("n4")
    cluster.kill("n4")
    cluster.ask("n1", "cluster", "promote", "n2")
    wait_until(lambda: cluster.ask("n1", "cluster", "transfer", "n2"), "the leadership of n2")
    replace_all(cluster, ["n1", "n2", "n3"])
    assert is_restricted(cluster, "n3") and cluster.status("n3")["format"] == 15
    before = cluster.status("n3")["term"]
    cluster.start("n4")
    assert is_restricted(cluster, "n4")

    await_migration(cluster)
    wait_until(lambda: cluster.ask("n1", "cluster", "certs", "--require-records"), "the keys of all nodes", 20 * SLOWNESS)
    assert is_restricted(cluster, "n3") and is_restricted(cluster, "n4") and cluster.status("n3")["term"] == before


def test_older_client_certificates_work_until_the_operator_requires_records(cluster, work):
    cluster.use_binary(released_binary("0.6.0"))
    cluster.up(3)
    cluster.ask("n1", "cluster", "certs", "create", "ann", "--out", str(work))
    cluster.ask("n3", "cluster", "keys", "create", "old")
    token = cluster.ask("n3", "cluster", "token")
    replace_all(cluster, ["n1", "n2", "n3"])
    await_migration(cluster)

    def as_ann():
        server = "--server", f"127.0.0.1:{cluster.ports['n1'][1]}", "--ca", work / "authorities.pem"
        return cluster.run("get", "hosts", *server, "--cert", work / "ann.crt", "--key", work / "ann.key")

    output = cluster.ask("n1", "cluster", "remove", "n3", "--yes")
    assert "grants operator access" in output and "access keys old" in output and token.split(".")[1] in output
    assert "n1" in as_ann()

    def refusal():
        with raises(Refused) as refused:
            cluster.ask("n1", "cluster", "certs", "--require-records")
        return refused.value.text

    wait_until(lambda: "demoted: ann" in refusal(), "the list of clients")
    cluster.ask("n1", "cluster", "certs", "--require-records", "--force")
    with raises(Refused, match="no record"):
        as_ann()
    assert cluster.request("n2", "PUT", "/v1/bridges/t/b", {})[0] == 201
