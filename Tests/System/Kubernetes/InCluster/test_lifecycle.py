"""The life cycle of the Helm chart: membership, updates, recovery and cleanup."""
import filecmp
import socket
import subprocess

import timing
from api import path
from chart import (
    cluster_info,
    expect_network,
    helm,
    in_pod,
    members,
    network_unavailable,
    passes_probe,
    settle,
    undisturbed,
)
from checks import check
from cluster import Refused
from networks import CHART
from probes import expect, probes
from pytest import mark
from testbed import NODES, run, until
from workloads import INTERNET

pytestmark = mark.modes("helm")


def refusal(action):
    try:
        action()
    except Refused as error:
        return str(error)
    raise AssertionError("the command wasn't refused")


def test_admission(k):
    for voters in ["n2"], ["n1", "n2"]:
        settle(k, voters)
    check("the voters follow the control-plane label")
    run("kubectl", "cordon", "n2")
    until(lambda: k.testbed.selvage.roles("n1")["n2"] == "learner", "the demotion of n2", 60)
    check("one of two voters stops voting when it is cordoned")
    run("kubectl", "uncordon", "n2")
    settle(k)
    before = cluster_info(k)
    k.api.delete("configmaps", "selvage-cluster", "kube-system")
    until(lambda: cluster_info(k)["cluster"] == before["cluster"], "the return of the ConfigMap")
    check("the leader restores a deleted ConfigMap")
    # A node that has just been promoted admits nobody until then.
    until(lambda: any(k.testbed.file("n2", "/var/lib/selvage").glob("authority-*.key")), "the CA's key on n2")
    pod = next(pod for pod in k.testbed.selvage_pods() if pod["spec"]["nodeName"] == "n3")
    bound = {"apiVersion": "v1", "kind": "Pod", "name": pod["metadata"]["name"]}
    for spec, name, reason in [({"audiences": []}, "n3", "audience"), ({"boundObjectRef": None}, "n3", "isn't bound"),
                               ({}, "n4", "bound to Node n3"), ({}, "n3", "is still running")]:
        request = {"spec": {"audiences": ["selvage"], "boundObjectRef": bound} | spec}
        secret = k.api.request("POST", path("serviceaccounts", "kube-system", "selvage/token"), request)["status"]["token"]
        token = f"selvage-join.kubernetes.{secret.encode().hex()}.{before['authority']}@192.0.2.2:7421"
        join = ["selvage", "cluster", "join", token, "--name", name, "--address", "192.0.2.3", "--data", "/run/second-node"]
        message = refusal(lambda join=join: k.testbed.on("n3", *join)).partition("/run/second-node")[2]
        assert reason in message, message
    check("a token admits only its own Node, and replaces no running member")


def test_rolling_update(k):
    settle(k)
    pods, before = k.pods("abd"), members(k)
    k.servers.add(INTERNET, 80)

    def guards():
        # The table gets a new handle if its socket closes.
        tables = [line for node in NODES for line in k.testbed.on(node, "nft", "--handle", "list", "ruleset").splitlines()]
        return [line for line in tables if line.startswith("table inet selvage_guard")]
    handles = [line.partition("handle")[2].split()[0] for line in guards()]
    with undisturbed(k, "helm upgrade", pods, timing.bound(2, 20)):
        k.testbed.helm_upgrade("resources.requests.memory=65Mi")
    with undisturbed(k, "helm rollback", pods, timing.bound(2, 20)):
        helm("rollback", "selvage")
        k.testbed.wait_rolled_out()
    assert members(k) == before
    assert handles and handles == [line.partition("handle")[2].split()[0] for line in guards()], (handles, guards())
    check("the descriptors of helper processes pass from pod to pod")


def test_failed_update(k):
    settle(k)
    pods, before = k.pods("abd"), {pod["metadata"]["name"] for pod in k.testbed.selvage_pods()}
    k.servers.add(INTERNET, 80)
    template = k.api.get("daemonsets", "selvage", "kube-system")["spec"]["template"]
    container = template["spec"]["containers"][0]
    broken = {"spec": {"containers": [container | {"args": ["--underlay=/missing"]}]}}
    with undisturbed(k, "an update whose node fails", pods, 30):
        k.api.patch("daemonsets", "selvage", {"spec": {"template": broken}}, "kube-system")
        until(lambda: any("resuming" in k.api.get("pods", f"{name}/log", "kube-system") for name in before), "the old pod resuming")
        k.api.patch("daemonsets", "selvage", {"spec": {"template": template}}, "kube-system")
        settle(k)
    assert {pod["metadata"]["name"] for pod in k.testbed.selvage_pods()} == before
    check("the old pods stay")


def test_changed_values(k):
    settle(k)
    helm("upgrade", "selvage", CHART, "--reuse-values", "--set=podNetworks={10.1.0.0/16}", "--set=encrypt=true")
    until(lambda: any("podNetworks" in str(k.testbed.selvage.status(node)["alarms"]) for node in NODES), "an alarm about podNetworks")
    until(lambda: k.testbed.selvage.get("n1", "/v1/zones/default")[1]["encryption"] == "on", "encryption")
    expect_network(k, "encryption takes effect, and another pod network only raises an alarm")
    helm("rollback", "selvage")
    k.testbed.helm_upgrade("encrypt=false")
    settle(k)


def test_power_loss(k):
    settle(k)
    before = members(k)
    k.pods("abd")
    k.testbed.power_off()
    k.testbed.boot()
    expect_network(k, "the cluster returns after all hosts have lost power")
    settle(k)
    assert members(k) == before


def test_unfit_host(k):
    settle(k)
    k.testbed.power_off("n3")
    k.testbed.boot("n3")
    k.testbed.stop("n3", "kubelet")
    with subprocess.Popen(["on", "n3", "nft", "-i"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, bufsize=0) as owner:
        owner.stdin.write(b"add table inet selvage_host { flags owner; }\n")
        until(lambda: "owner" in k.testbed.on("n3", "nft", "list", "ruleset"), "a table that Selvage can't replace", 30)
        with socket.create_server(str(k.testbed.file("n3", "/run/selvage.sock")), family=socket.AF_UNIX):
            k.testbed.start_kubelet("n3")
            until(lambda: "already runs a Selvage node" in str(k.testbed.selvage_pods()), "the pod's refusal")
        check("a pod refuses a host with a packaged node")
        until(lambda: "not permitted" in str(k.testbed.selvage.status("n3")["alarms"]), "an alarm about the rules")
        k.pod("n3")
        check("a pod isn't ready while its host's rules fail", not passes_probe(k, "n3"))
    until(lambda: passes_probe(k, "n3"), "the pod's readiness")
    settle(k)


def test_reimaged_node(k):
    settle(k)
    before, authority = members(k), cluster_info(k)["authority"]
    k.testbed.power_off("n3")
    k.testbed.wipe("n3")
    k.testbed.boot("n3")
    loopback = k.testbed.file("n3", "/opt/cni/bin/loopback")
    loopback.unlink()
    expect_network(k, "a reimaged node joins again")
    assert filecmp.cmp(loopback, loopback.with_name("selvage"), shallow=False)
    settle(k)
    assert members(k)["n3"] != before["n3"] and cluster_info(k)["authority"] != authority
    check("the CA whose key was on the old disk is replaced")


def test_deleted_node(k):
    settle(k)
    before = members(k)
    k.pods("d")
    k.testbed.power_off("n3")
    k.api.delete("nodes", "n3")
    until(lambda: k.testbed.selvage.get("n1", "/v1/hosts/n3")[0] == 404, "the deletion of the host")
    assert "n3" not in members(k)
    check("a deleted Node loses its member, host and ports")
    # Kubernetes' garbage collector would take a minute for this.
    for pod in k.api.list("pods", fields="spec.nodeName=n3"):
        k.api.delete("pods", pod["metadata"]["name"], pod["metadata"]["namespace"], gracePeriodSeconds=0)
    k.testbed.boot("n3")
    settle(k)
    assert members(k)["n3"] != before["n3"] and k.testbed.file("n3", "/var/lib/selvage/former/node.json").exists()
    expect_network(k, "it returns with its old disk, and joins again")


def test_lost_majority(k):
    settle(k, ["n3"])
    a, b, _ = k.pods("abd")
    service = k.service([b])
    expect("a Service works", probes([a], [service], 8000, [b]))
    recover = ["selvage", "kubernetes", "recover", "--cluster", cluster_info(k)["cluster"]]
    assert "a majority is alive" in refusal(lambda: in_pod(k, "n1", *recover))
    settle(k, ["n3"])
    k.testbed.power_off("n3")
    until(lambda: network_unavailable(k, "n2") == "True", "NetworkUnavailable")
    check("pods stay ready without a leader", passes_probe(k, "n2"))
    expect("it works without a leader", probes([a], [service], 8000, [b]))
    in_pod(k, "n1", *recover)
    until(lambda: network_unavailable(k, "n2") == "False", "the join of the other survivor")
    expect("after the recovery, old and new pods work", probes([a, k.pod("n2")], [service], 8000, [b]))
    k.testbed.boot("n3")
    settle(k)
    expect_network(k, "the lost voter returns, and joins the new cluster", [a, b, *k.pods("d")])


def test_stale_data(k):
    """The hosts' data is from other Kubernetes clusters and Nodes, as after `kubeadm reset`."""
    settle(k)
    before = cluster_info(k)["cluster"]
    helm("uninstall", "selvage")
    until(lambda: not k.testbed.selvage_pods(), "the end of the pods")
    for pod in k.api.list("pods"):
        k.api.delete("pods", pod["metadata"]["name"], pod["metadata"]["namespace"], gracePeriodSeconds=0)
    k.api.delete("configmaps", "selvage-cluster", "kube-system")
    run("kubectl", "annotate", "nodes", "--all", "selvage/cluster-")
    uid = k.api.get("namespaces", "kube-system")["metadata"]["uid"]
    for node, recorded in zip(NODES, [uid, uid, "n3"], strict=True):
        file = k.testbed.file(node, "/var/lib/selvage/enrollment")
        file.write_text(file.read_text().replace(recorded, "other"))
    k.testbed.helm_install()
    settle(k)
    assert cluster_info(k)["cluster"] != before
    assert all(before in k.testbed.file(node, "/var/lib/selvage/former/node.json").read_text() for node in NODES)
    expect_network(k, "hosts set stale data aside, and form a new cluster")


def test_cleanup(k):
    settle(k)
    before = cluster_info(k)["cluster"]
    k.pods("abd")
    k.testbed.helm_upgrade("cleanup=true")
    helm("uninstall", "selvage")
    until(lambda: not k.testbed.selvage_pods(), "the end of the pods")
    for node in NODES:
        left = k.testbed.on(node, "sh", "-c", """
            find /var/lib/selvage /etc/cni/net.d /opt/cni/bin -mindepth 1 ! -name loopback
            nft list tables | grep selvage
            ip -brief link show up | grep -vE '^(lo|eth0)'
            { ip -4 rule; ip -6 rule; } | grep -vE '^(0|32766|32767):' || true""")
        assert not left, f"{node} still has: {left}"
        assert network_unavailable(k, node) is None
    check("a cleanup leaves no files, rules or links")
    for pod in k.api.list("pods"):
        k.api.delete("pods", pod["metadata"]["name"], pod["metadata"]["namespace"], gracePeriodSeconds=0)
    k.testbed.helm_install()
    settle(k)
    assert cluster_info(k)["cluster"] != before
    expect_network(k, "three control-plane nodes race to bootstrap one new cluster")
