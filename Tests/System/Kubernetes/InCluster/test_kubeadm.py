"""A kubeadm cluster that was installed by the guide: its own DNS pods, and the guide's remaining steps."""
import urllib.request

import guide
from expectations import Application, expect_dns
from harness.markdown import first_missing_line
from networks import BALANCER_RANGES
from probes import family_of
from pytest import mark
from testbed import run, until
from workloads import Workloads

pytestmark = mark.modes("kubeadm", "kubeadm-ipv6")
# kubelet would pull an image without a tag.
BUSYBOX = "localhost/tiny:1"


def test_selvage_replaces_kube_proxy_in_the_primary_family(k: Workloads) -> None:
    assert [item["metadata"]["name"] for item in k.api.list("daemonsets")] == ["selvage"]
    [a] = k.pods("a")
    orders = {"pod": [entry["ip"] for entry in k.api.get("pods", "a")["status"]["podIPs"]], "Service": k.service([a]).spec["clusterIPs"]}
    for what, addresses in orders.items():
        assert tuple(map(family_of, addresses)) == k.testbed.families, f"a {what} has {addresses}"


def test_dns(k: Workloads) -> None:
    """CoreDNS runs in the pod network, and reaches the API server through its Service."""
    a, b = k.pods("ab")
    server = k.api.get("services", "kube-dns", "kube-system")["spec"]["clusterIP"]
    service, headless = k.service([b]), k.service([b], clusterIP="None")
    for client in a, b, k.node("n3"):
        expect_dns(client, service.name, service, server)
    expect_dns(a, headless.name, b, server)


def test_network_policy(k: Workloads) -> None:
    Application(k).expect_progress("pods that the policy doesn't select stay reachable")


def test_the_guide(k: Workloads) -> None:
    for node in k.testbed.powered():
        k.testbed.on(node, "ctr", "--namespace=k8s.io", "images", "tag", "--force", "localhost/tiny:latest", BUSYBOX)
    k.callback(run, "kubectl", "delete", "--ignore-not-found", "--now", "deployment/web", "service/web", "pod/client", "networkpolicy/only-frontends")

    output = guide.follow("kubectl create deployment", {"--image busybox": f"--image {BUSYBOX}"})
    pods = {pod["metadata"]["name"] for pod in k.api.list("pods", "default", labels="app=web")}
    assert pods & set(output.splitlines()), "wget didn't print the name of a pod"
    assert k.api.get("services", "web")["spec"]["clusterIP"] in output, "`selvage get vips` lacks the ClusterIP"

    assert first_missing_line(guide.block("denied:").splitlines(), guide.follow("kind: NetworkPolicy")) is None

    guide.follow("helm upgrade", {BALANCER_RANGES[0]: k.testbed.in_family_order(BALANCER_RANGES)[0]})
    [ingress] = until(lambda: k.api.get("services", "web")["status"]["loadBalancer"].get("ingress"), "the assignment of an address", 300)
    host = ingress["ip"] if family_of(ingress["ip"]) == 4 else f"[{ingress['ip']}]"
    assert until(lambda: urllib.request.urlopen(f"http://{host}", timeout=5).read().decode().strip(), f"a reply from {host}") in pods
    k.testbed.wait_rolled_out()
