"""Real nodes without a lab. The first lines of each script say what it checks."""

import os

from harness.scripts import case, scripts
from harness.settings import SEED, by_depth
from pytest import mark

pytestmark = mark.cluster


@mark.userspace
@scripts(
    case("Cluster/life.py", marks=[mark.exclusive("port-17500"), mark.needs("curl", "openssl", "python:prometheus_client")]),
    case("Cluster/clients.py", marks=[mark.quick, mark.exclusive("port-17700"), mark.needs("curl", "openssl")]),
    case("Cluster/kill.py", "--writes", os.environ.get("WRITES", "2000"), "--seed", SEED, marks=[mark.seeded, mark.heavy, mark.exclusive("port-17700")]),
)
def test_on_loopback(script):
    script.run()


@mark.needs("namespaces")
@scripts(
    case("Cluster/analysis.py", marks=[mark.seeded, mark.heavy], **by_depth({}, {"TOPOLOGIES": 200})),
    case("Cluster/balancing.py", marks=[mark.heavy]),
    case("Cluster/balancing.py", "churn", name="balancing-churn", marks=[mark.seeded, mark.heavy], **by_depth({}, {"COUNT": 200_000})),
    case("Cluster/blocking.py", marks=[mark.userspace]),
    case("Cluster/clocks.py", marks=[mark.heavy]),
    case("Cluster/commands.py"),
    case("Cluster/credentials.py", marks=[mark.userspace]),
    case("Cluster/dense.py", marks=[mark.heavy, mark.needs("root")]),
    case("Cluster/doctor.py"),
    case("Cluster/exits.py", marks=[mark.seeded, mark.heavy], **by_depth({}, {"ROUNDS": 100})),
    case("Cluster/outside.py", marks=[mark.heavy]),
    case("Cluster/published.py"),
    case("Cluster/disks.py", marks=[mark.heavy]),
    case("Cluster/renumber.py", *by_depth([], ["full"])),
    case("Cluster/small.py"),
    case("Cluster/tenants.py", marks=[mark.heavy, mark.userspace]),
    case("Cluster/upgrade.py", name="restart"),
    case("Kubernetes/mocked.py", "watches", name="kubernetes-watches", marks=[mark.needs("openssl", "nft")]),
    case("Kubernetes/mocked.py", "forwarding", name="kubernetes-forwarding", POLICY_SETS=3,
         marks=[mark.seeded, mark.long, mark.heavy, mark.needs("openssl", "nft")]),
    case("Kubernetes/mocked.py", "forwarding", name="kubernetes-forwarding-dedicated", POLICY_SETS=3, DEDICATED_HOSTS=1,
         marks=[mark.long, mark.heavy, mark.needs("openssl", "nft")]),
    case("Cluster/outside.py", "crowd", name="outside-crowd", marks=[mark.long, mark.heavy]),
)
def test_in_namespaces(script):
    script.run()


@mark.userspace
@mark.needs("root", "systemd-nspawn")
@scripts(case("Cluster/manual.py"), case("Cluster/service.sh"))
def test_under_systemd(script):
    script.run()
