"""The chart's values, and what its pods may do."""
import json
import time
import urllib.request
from datetime import datetime

from api import API, path
from chart import helm, in_pod, node_events, settle
from cluster import Refused
from probes import BLOCKED, expect, probes
from pytest import mark, raises
from testbed import run, until
from workloads import at

pytestmark = mark.modes("helm")


def api_of_pod(k, node):
    """The API server as root on a node can use it."""
    pod = next(pod["metadata"]["name"] for pod in k.testbed.selvage_pods() if pod["spec"]["nodeName"] == node)
    request = {"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod}}}
    return API(k.testbed.work / "crt", k.api.request("POST", path("serviceaccounts", "kube-system", "selvage/token"), request)["status"]["token"])


def test_a_worker_changes_only_its_own_node(k):
    worker, note = api_of_pod(k, "n3"), {"metadata": {"annotations": {"example": "x"}}}
    worker.patch("nodes", "n3/status", note)
    with raises(Refused, match="only its own Node"):
        worker.patch("nodes", "n2/status", note)
    with raises(Refused, match="not change the labels"):
        worker.patch("nodes", "n3/status", {"metadata": {"labels": {"node-role.kubernetes.io/master": ""}}})
    with raises(Refused, match="not change the addresses"):
        worker.patch("nodes", "n3/status", {"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.99"}]}})
    with raises(Refused, match="only the ConfigMap selvage-cluster"):
        worker.create("configmaps", {"metadata": {"name": "other"}}, "kube-system")


def test_restricted_workers(k):
    settle(k, ["n1"])
    k.testbed.helm_upgrade("restrictWorkers=true")
    k.callback(k.testbed.helm_upgrade, "restrictWorkers=false")
    [a] = k.pods("a")
    service, worker = k.service([a]), api_of_pod(k, "n3")

    def refusal(action):
        try:
            action()
        except Refused as error:
            return str(error)
        return ""

    info = path("configmaps", "kube-system", "selvage-cluster")
    until(lambda: "of voters" in refusal(lambda: worker.patch("services", f"{service.name}/status", {"status": {"conditions": []}})), "the policy")
    assert "of voters" in refusal(lambda: worker.request("PUT", info, worker.request("GET", info)))
    assert "only voters" in refusal(lambda: in_pod(k, "n3", "selvage", "create", "bridge", "kubernetes/other"))
    expect("a worker's pods start", probes([k.pod("n3")], [service], 8000, [a]))
    settle(k, ["n2"])


def test_external_ips_can_be_turned_off(k):
    (a, b), external = k.pods("ab"), at("203.0.113.4")
    service = k.service([b], externalIPs=[external.addresses[4]])
    expect("they are on by default", probes([a], [external], 8000, [b]))
    k.testbed.helm_upgrade("externalIPs=false")
    k.callback(k.testbed.helm_upgrade, "externalIPs=true")
    assert "the chart's value externalIPs" in k.warning(service.name)
    expect("and then off", probes([a], [external], 8000, BLOCKED) + probes([a], [service], 8000, [b]))


def test_alarms_are_events(k):
    settle(k, ["n1"])
    k.testbed.helm_upgrade("loadBalancer.addresses={typo}")
    k.callback(helm, "rollback", "selvage")
    until(lambda: "can't apply the chart's values" in node_events(k, "n1"), "an Event of the leader's Node")


def test_nodes_reply_to_kube_proxys_health_check(k):
    def health():
        with urllib.request.urlopen("http://192.0.2.3:10256/healthz", timeout=20) as response:
            return json.load(response)

    until(lambda: health()["healthy"], "a healthy node")
    reply = health()
    updated, now = (datetime.fromisoformat(reply[key]).timestamp() for key in ("lastUpdated", "currentTime"))
    assert time.time() - 60 < updated <= now <= time.time(), reply
    assert {family: state["healthy"] for family, state in reply["status"].items()} == {"IPv4": True, "IPv6": True}
    until(lambda: health()["lastUpdated"] > reply["lastUpdated"], "a later lastUpdated")


def test_an_update_keeps_chained_plugins_and_can_change_the_tunnel_port(k):
    conflist = k.testbed.file("n3", "/etc/cni/net.d/05-selvage.conflist")
    original = conflist.read_text()
    k.callback(conflist.write_text, original)
    chained = json.loads(original)
    chained["plugins"].append({"type": "tuning", "sysctl": {"net.core.somaxconn": "77"}})
    run("cp", "/usr/lib/cni/tuning", k.testbed.file("n3", "/opt/cni/bin"))
    k.callback(k.testbed.file("n3", "/opt/cni/bin/tuning").unlink)
    conflist.write_text(json.dumps(chained, indent=2))
    k.testbed.helm_upgrade("metrics.port=9742", "podAnnotations.example=x", "tunnelPort=8472", "bfdInterval=200")
    assert json.loads(conflist.read_text()) == chained
    [a], pod = k.pods("a"), k.pod("n3")
    assert run("nsenter", f"--net={pod.netns}", "sysctl", "-n", "net.core.somaxconn") == "77"
    assert ":8472" in k.testbed.on("n3", "ss", "-Hnua")
    expect("pods work", probes([a], [pod], 80, [pod]))
    with urllib.request.urlopen("http://192.0.2.3:9742/metrics", timeout=20) as response:
        metrics = response.read().decode()
    assert "selvage_alarms" in metrics
    detection_times = [float(line.split()[-1]) for line in metrics.splitlines() if line.startswith("selvage_tunnel_detection_seconds")]
    assert len(detection_times) == 2 and min(detection_times) >= 0.6
    with raises(OSError, match="403"):
        urllib.request.urlopen("http://192.0.2.3:9742/metrics?host=n1", timeout=20)
    with raises(OSError, match="404"):
        urllib.request.urlopen("http://192.0.2.3:9742/v1/ports", timeout=20)
