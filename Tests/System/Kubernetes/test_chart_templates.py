"""What Helm renders from the chart."""

import json
import subprocess

import pytest
import yaml
from harness.settings import ROOT
from pytest import mark

pytestmark = mark.kubernetes
CHART = ROOT / "Packaging/helm/selvage"


@pytest.fixture(scope="module")
def render():
    programs = subprocess.check_output([ROOT / "Tests/System/Kubernetes/programs"], text=True).strip()

    def template(*options, version="1.34.0"):
        command = [f"{programs}/helm", "template", "selvage", CHART, "--namespace=kube-system", f"--kube-version={version}", *options]
        result = subprocess.run(command, text=True, capture_output=True, check=False)
        if result.returncode:
            raise ValueError(result.stderr)
        return result.stdout

    return template


@mark.parametrize("name", ["k0s", "k3s", "kind", "microk8s", "rke2", "talos"])
def test_values_of_a_distribution(render, name):
    assert "kind: DaemonSet" in render(f"--values={CHART}/distributions/{name}.yaml", "--set=apiServer=https://192.0.2.1:6443", version="1.32.0")


def test_an_old_kubernetes_needs_the_service_networks(render):
    with pytest.raises(ValueError, match="serviceNetworks"):
        render("--set=apiServer=https://192.0.2.1:6443", version="1.32.0")


def test_monitoring(render):
    values = {"apiServer": "https://192.0.2.1:6443", "metrics": {"podMonitor": True, "prometheusRule": True}}
    options = [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]
    with pytest.raises(ValueError, match="needs metrics.port"):
        render(*options)
    text = render(*options, "--set=metrics.port=9742")
    assert all(part in text for part in ("kind: PodMonitor", "kind: PrometheusRule", "$1:9742", "--metrics-port=9742"))
    assert "journalctl" not in text


def test_dns_servers(render):
    def rendered(*options):
        documents = yaml.safe_load_all(render("--set=apiServer=https://192.0.2.1:6443", *options))
        return next(json.loads(item["data"]["values.json"]) for item in documents if item and "values.json" in item.get("data", {}))["dnsServers"]

    assert rendered() == []
    assert rendered("--set=dnsServers={10.96.0.53,fd00:96::53}") == ["10.96.0.53", "fd00:96::53"]
    with pytest.raises(ValueError, match="dnsServers"):
        rendered(f"--set=dnsServers={{{','.join(f'10.96.0.{n}' for n in range(9))}}}")


def test_both_roles_may_read_cluster_policies(render):
    wanted = {"apiGroups": ["policy.networking.k8s.io"], "resources": ["clusternetworkpolicies"], "verbs": ["list", "watch"]}
    for text in render("--set=apiServer=https://192.0.2.1:6443"), (ROOT / "Packaging/kubernetes-tenant.yaml").read_text():
        assert any(item and item["kind"] == "ClusterRole" and wanted in item["rules"] for item in yaml.safe_load_all(text))


def test_the_chart_has_the_example_alerts():
    assert (CHART / "alerts.yml").read_text() == (ROOT / "cluster-examples/monitoring/alerts.yml").read_text()
