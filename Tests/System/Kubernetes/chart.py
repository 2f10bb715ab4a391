"""Inspects and disturbs a cluster that the Helm chart has installed."""
import contextlib
import os
import signal
import time
from pathlib import Path

from checks import check
from cluster import Refused
from expectations import expect_open, hold
from probes import ask, expect, probes, repeating
from testbed import NODES, run, until
from workloads import INTERNET, LAN


def helm(*arguments):
    return run("helm", "-n", "kube-system", *arguments)


def in_pod(k, node, *command):
    name = next(pod["metadata"]["name"] for pod in k.testbed.selvage_pods() if pod["spec"]["nodeName"] == node)
    return run("kubectl", "-n", "kube-system", "exec", name, "--", *command)


def members(k):
    return {node["name"]: node["id"] for node in k.testbed.selvage.status("n1")["nodes"]}


def cluster_info(k):
    return k.api.get("configmaps", "selvage-cluster", "kube-system")["data"]


def network_unavailable(k, node):
    return next((c["status"] for c in k.api.get("nodes", node)["status"]["conditions"] if c["type"] == "NetworkUnavailable"), None)


def passes_probe(k, node):
    return "ready" in in_pod(k, node, "ls", "/run").split()


def settle(k, voters=NODES):
    """Makes these nodes the control plane, and waits for one whole cluster without alarms."""
    for node in NODES:
        labels = {"node-role.kubernetes.io/control-plane": "" if node in voters else None}
        until(lambda node=node, labels=labels: k.api.patch("nodes", node, {"metadata": {"labels": labels}}), f"the registration of {node}")
    roles = {node: "voter" if node in voters else "learner" for node in NODES}

    def is_settled():
        for node in NODES:
            status = k.testbed.selvage.status(node)
            if k.testbed.selvage.roles(node) != roles or status["alarms"] or not status.get("leader"):
                raise Refused(1, f"{node}: {k.testbed.selvage.roles(node)} {status['alarms']}")
            if status["cluster"] != cluster_info(k)["cluster"] or network_unavailable(k, node) != "False":
                return False
        return True
    until(is_settled, f"a healthy cluster with the voters {voters}", 180)
    k.testbed.wait_rolled_out()


def expect_network(k, what, pods=None):
    a, b, d = pods or k.pods("abd")
    expect(what, probes([a, b, *k.nodes()], [k.service([d])], 8000, [d]))


@contextlib.contextmanager
def undisturbed(k, what, pods, seconds):
    """Checks that the block breaks no connection, idle or busy, and delays no new one by `seconds`."""
    a, b, d = pods
    service = k.service([d], type="NodePort")
    paths = [(a, service, 8000, d), (k.node("n2"), service, 8000, d), (LAN, k.node("n2"), service.node_port, d),
             (d, b, 80, b), (b, INTERNET, 80, INTERNET)]
    expect(f"all paths work before {what}", [p for client, target, port, server in paths for p in probes([client], [target], port, [server])])
    idle = {server: [c for *way, end in paths if end is server for c in hold(k, *way)] for server in (b, d, INTERNET)}
    busy = [connection for *way, _ in paths for connection in hold(k, *way)]
    longest = {"open": 0, "new": 0}

    def use():
        for connection in busy:
            start = time.monotonic()
            assert (reply := ask(connection)).server, f"{what} broke {connection}: {reply}"
            longest["open"] = max(longest["open"], time.monotonic() - start)

    def connect():
        start = time.monotonic()
        with a.connect(service.addresses[4], 8000, seconds=seconds + 10) as connection:
            assert (reply := ask(connection)).server, f"a new connection failed during {what}: {reply}"
        longest["new"] = max(longest["new"], time.monotonic() - start)

    with repeating(use, 0.1), repeating(connect, 0.1):
        yield
    for server, connections in idle.items():
        expect_open(f"idle connections to {server} survive {what}", connections, server)
    summary = f"{what} delays open connections by {longest['open']:.2f} s, and new ones by {longest['new']:.2f} s"
    assert longest["new"] < seconds, summary
    check(summary)


def node_events(k, node):
    return " ".join(event["message"] for event in k.api.list("events", fields=f"type=Warning,involvedObject.kind=Node,involvedObject.name={node}"))


def node_process(k, node):
    for pid in k.testbed.processes(node):
        try:
            if Path(f"/proc/{pid}/cmdline").read_bytes().startswith(b"selvage\0node\0"):
                return pid
        except OSError:
            continue
    return None


def crash_gaps(k, count):
    """Kills n3's node again and again. Returns the seconds until its pod has traffic again."""
    (a, d), gaps = k.pods("ad"), []
    expect("pods reach each other", probes([a], [d], 80, [d]))
    for _ in range(count):
        crashed, start = node_process(k, "n3"), time.monotonic()
        os.kill(crashed, signal.SIGKILL)
        until(lambda crashed=crashed: node_process(k, "n3") not in (None, crashed), "a new node process", 10)
        with a.connect(d.addresses[4], 80, "UDP", seconds=0.1) as flow:
            until(lambda flow=flow: ask(flow).server, "traffic", 30)
        gaps.append(round(time.monotonic() - start, 1))
        until(lambda: k.testbed.selvage.status("n3").get("leader"), "the node's return")
    return gaps
