"""The chart is no less available than Kubernetes itself."""
import os
import signal

import timing
from chart import (
    cluster_info,
    crash_gaps,
    expect_network,
    members,
    node_events,
    node_process,
    passes_probe,
    settle,
)
from expectations import hold
from probes import ask, expect, probes
from pytest import mark
from testbed import run, until

pytestmark = mark.modes("helm")


def test_crashes_restart_the_node_inside_its_pod(k):
    def restarts():
        return [pod["status"]["containerStatuses"][0]["restartCount"] for pod in k.testbed.selvage_pods()]

    settle(k)
    before, gaps = restarts(), crash_gaps(k, 5)
    print("seconds without traffic:", gaps)
    assert max(gaps) < timing.bound(2, 20)
    settle(k)
    assert restarts() == before


def test_encrypted_tunnels_outlive_a_crash_and_a_failed_update(k):
    """Only the kernel datapath forwards without a node."""
    settle(k)
    k.testbed.helm_upgrade("encrypt=true")
    k.callback(k.testbed.helm_upgrade, "encrypt=false")
    until(lambda: k.testbed.selvage.get("n1", "/v1/zones/default")[1]["encryption"] == "on", "encryption")
    a, b, d = k.pods("abd")
    connections = {pod.node: hold(k, a, pod, 80) for pod in (b, d)}

    def tunnel_interfaces():
        return [[line.partition(":")[0] for line in k.testbed.on(node, "ip", "-oneline", "link").splitlines() if " sel-esp" in line]
                for node in ("n1", "n2", "n3")]

    before = tunnel_interfaces()
    assert all(before) == (os.environ.get("DATAPATH") == "kernel")
    os.kill(node_process(k, "n2"), signal.SIGKILL)
    settle(k)
    template = k.api.get("daemonsets", "selvage", "kube-system")["spec"]["template"]
    old = [pod["metadata"]["name"] for pod in k.testbed.selvage_pods()]
    broken = {"spec": {"containers": [template["spec"]["containers"][0] | {"args": ["--underlay=/missing"]}]}}
    k.api.patch("daemonsets", "selvage", {"spec": {"template": broken}}, "kube-system")
    until(lambda: any("resuming" in k.api.get("pods", f"{name}/log", "kube-system") for name in old), "the old pod resuming")
    k.api.patch("daemonsets", "selvage", {"spec": {"template": template}}, "kube-system")
    settle(k)
    assert tunnel_interfaces() == before
    assert all(ask(connection).server for group in connections.values() for connection in group)


def test_a_pod_is_ready_after_a_boot_without_quorum(k):
    settle(k, ["n3"])
    k.testbed.power_off("n2", "n3")
    k.testbed.boot("n2")
    until(lambda: passes_probe(k, "n2"), "the readiness of n2's pod")
    k.testbed.boot("n3")
    settle(k)


def restart_etcd(k, script):
    for program in "kube-apiserver", "etcd":
        k.testbed.stop("n1", program)
    k.testbed.on_control_plane(script)
    k.testbed.start("n1", "etcd", "--data-dir", k.testbed.work / "etcd")
    k.testbed.start_api_server()


def test_deleting_one_of_two_voters_restores_quorum(k):
    """The other voter is only cut off. Afterwards, a restored etcd lists it as a member again."""
    settle(k, ["n1", "n2"])
    before, former = members(k), cluster_info(k)["cluster"]
    a, d = k.pods("ad")
    restart_etcd(k, "cp -a etcd etcd-backup")
    run("ip", "link", "set", "n2", "nomaster")
    k.api.delete("nodes", "n2")
    until(lambda: "n2" not in members(k), "the recovery")
    assert members(k) == {name: member for name, member in before.items() if name != "n2"}
    expect("old and new pods work", probes([a, k.pod("n3")], [k.service([d])], 8000, [d]))
    restart_etcd(k, "rm -r etcd/member; cp -a etcd-backup/member etcd")
    # Like an operator after a restore, restart what has cached the lost revisions.
    for program in "kube-controller-manager", "kube-scheduler", "coredns":
        k.testbed.stop("n1", program)
    k.testbed.start_controllers()
    run("ip", "link", "set", "n2", "master", "lan")
    for node in k.testbed.powered():
        k.testbed.stop(node, "kubelet")
        k.testbed.start_kubelet(node)
    until(lambda: "n2" in members(k), "the return of n2", 180)
    settle(k, ["n1", "n2"])
    assert cluster_info(k)["cluster"] == former and members(k)["n2"] != before["n2"]
    k.api.delete("pods", "b", gracePeriodSeconds=0)
    expect_network(k, "the other voter has joined the survivor", [a, *k.pods("b"), d])


TAKE_HEALTH_PORT = """
import signal, socket, time
while True:
    try:
        listener = socket.create_server(("", 10256))
        signal.pause()
    except OSError:
        time.sleep(0.005)
"""


def test_a_taken_health_port_is_reported(k):
    settle(k)
    k.testbed.start("n3", "python3", "-c", TAKE_HEALTH_PORT)
    k.callback(k.testbed.stop, "n3", "python3")

    def is_taken():
        if "python3" in k.testbed.on("n3", "ss", "-Hltnp", "sport = 10256"):
            return True
        os.kill(node_process(k, "n3"), signal.SIGKILL)
        settle(k)
        return False

    until(is_taken, "the other program's listener")
    until(lambda: "TCP port 10256" in node_events(k, "n3"), "an Event of the Node")
