"""Selvage as the network of a real Kubernetes cluster. The tests are in InCluster/, and `run.py --help` tells how to work on one."""

import json

from harness.scripts import Script, case, released_binary, scripts
from harness.settings import RELEASES
from pytest import mark

pytestmark = [mark.kubernetes, mark.alone, mark.needs("root", "containerd", "runc", "busybox", "nft", "iptables", "bird")]
RUN = "Kubernetes/run.py"
SHORT = [
    *(f"test_pods.py::test_{name}" for name in ("connectivity", "egress", "host_port_at_loopback", "dns", "api_service")),
    *(f"test_services.py::test_{name}" for name in ("cluster_ip", "headless_label", "hairpin", "node_port", "no_endpoints")),
    "test_hints.py::test_same_zone", "test_chart.py::test_nodes_reply_to_kube_proxys_health_check",
    "test_policies.py::test_first_packet", "test_random_policies.py", "test_domain_names.py::test_cluster_dns",
    "test_chart.py::test_a_worker_changes_only_its_own_node"]
ON_KUBEADM = [
    "test_kubeadm.py", *(f"test_pods.py::test_{name}" for name in ("connectivity", "egress")),
    *(f"test_services.py::test_{name}" for name in ("cluster_ip", "node_port"))]
CONTRACTS = [f"test_{name}.py" for name in ("pods", "services", "hints", "balancers", "policies", "controller")]
EGRESS = [f"test_{name}.py" for name in ("cluster_policies", "domain_names", "port_groups")]


@mark.timeout(1200, func_only=True)
@scripts(case(RUN, "helm", *SHORT, name="helm", POLICY_SETS=3))
def test_short(script):
    script.run()


@mark.long
@scripts(
    case(RUN, "peer", *CONTRACTS, name="peer"),
    case(RUN, "helm", *CONTRACTS, "--control-planes=3", name="helm"),
    case(RUN, "helm", *CONTRACTS, "--control-planes=3", "--set=encrypt=true", name="encrypted"),
    case(RUN, "helm", "test_random_policies.py", name="random_policies", marks=[mark.seeded]),
    case(RUN, "helm", *EGRESS, name="egress"),
    case(RUN, "tenant", *EGRESS, name="tenant_egress"),
    case(RUN, "helm", "test_lifecycle.py", "--control-planes=3", name="lifecycle"),
    case(RUN, "helm", "test_chart.py", "test_availability.py", name="availability"),
    case(RUN, "peer", "test_migration.py", name="migration"),
    case(RUN, "tenant", *CONTRACTS, "test_tenant.py", name="tenant"),
)
def test_contracts(script):
    script.run()


@mark.long
@mark.userspace
@scripts(case(RUN, "kubeadm", *ON_KUBEADM, name="ipv4_first"), case(RUN, "kubeadm-ipv6", *ON_KUBEADM, name="ipv6_first"))
def test_kubeadm(script):
    """The kernel datapath's guest has no CPU time for a control plane."""
    script.run()


@mark.long
def test_upgrade_from_the_latest_release():
    Script(RUN, "release", "test_from_release.py").run("--released", released_binary(RELEASES[0]))


def is_as_good(ours, reference):
    """Selvage may keep an address that kube-proxy hides.

    Its paths have the pods' MTU, also to a host-network endpoint. So a client learns of that MTU, as it does on the way to a pod.
    """
    ours, reference = (result.removesuffix(", after Packet Too Big") for result in (ours, reference))
    return ours == reference or (ours, reference) == ("client's address", "another address")


@mark.long
def test_parity_with_kube_proxy(work):
    def matrix(mode):
        Script(RUN, mode, "test_matrix.py").run(MATRIX_FILE=work / mode)
        return json.loads((work / mode).read_text())

    reference, selvage = matrix("peer"), matrix("helm")
    assert {name: (expected, selvage[name]) for name, expected in reference.items() if not is_as_good(selvage[name], expected)} == {}


@mark.long
@mark.timing
@scripts(case(RUN, "helm", "test_lifecycle.py::test_rolling_update", "test_availability.py::test_crashes_restart_the_node_inside_its_pod", name="helm"))
def test_rolling_update_and_crashes(script):
    script.run()
