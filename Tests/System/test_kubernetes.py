"""Selvage as the network of a real Kubernetes cluster. `Kubernetes/run.py --help` tells how to work on single scenes."""

from harness.scripts import case, scripts
from pytest import mark

pytestmark = [mark.kubernetes, mark.alone, mark.needs("root", "containerd", "runc", "busybox", "nft", "iptables", "bird")]
RUN = "Kubernetes/run.py"
SHORT = ["connectivity", "egress", "dns", "api_service", "cluster_ip", "hairpin", "node_port", "no_endpoints", "first_packet", "random_policies"]
GROUPS = ["pods", "services", "balancers", "policies", "controller"]


@mark.timeout(1200, func_only=True)
@scripts(case(RUN, "helm", *SHORT, name="helm", POLICY_SETS=3))
def test_short(script):
    script.run()


@mark.long
@scripts(
    case(RUN, "peer", name="peer"),
    case(RUN, "helm", *GROUPS, "--control-planes=3", name="helm"),
    case(RUN, "helm", "random_policies", name="random_policies"),
    case(RUN, "helm", "lifecycle", "--control-planes=3", name="lifecycle"),
    case(RUN, "tenant", *GROUPS, "tenant", name="tenant"),
)
def test_contracts(script):
    script.run()


@mark.long
@mark.timing
@scripts(case(RUN, "helm", "rolling_update", name="helm"))
def test_rolling_update(script):
    script.run()
