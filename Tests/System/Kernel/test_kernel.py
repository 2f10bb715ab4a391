"""The kernel's openvswitch datapath. Each case boots User-Mode Linux, which has one slow CPU and so gets wider bounds."""

from harness.guest import guest_settings
from harness.processes import run
from harness.scripts import case, scripts
from harness.settings import BINARY, ROOT, SEED, SYSTEM, UNIT_TESTS, by_depth
from pytest import mark

pytestmark = [mark.kernel, mark.heavy, mark.needs("root", "linux.uml"), mark.timeout(900, func_only=True)]
UML = [SYSTEM / "Kernel/uml", "-t", 720]
# With the first seed, a host runs health checks for a long time without a leader.
MISHAP_SEEDS = [717174269, *range(SEED, SEED + 5)]
LABS_IN_CI = ["dual-stack", "load-balancer", "nat", "two-tenants", "vlan-trunk"]


@scripts(
    case("Kernel/labs.sh", *by_depth(LABS_IN_CI, []), name="labs"),
    case("Kernel/expired.sh"),
    case("Kernel/offloads.sh", "userspace", name="offloads-userspace"),
    case("Kernel/others.sh"),
    case("Kernel/restart.sh"),
    case("Kernel/firewall.sh", marks=[mark.long]),
    case("Kernel/groups.sh", marks=[mark.long]),
    case("Kernel/nat.sh", marks=[mark.long]),
    case("Kernel/offloads.sh", "kernel", name="offloads-kernel", marks=[mark.long]),
    case("Kernel/two-hosts.sh", "gre", name="two-hosts-gre", marks=[mark.long]),
    case("Kernel/two-hosts.sh", "vxlan", name="two-hosts-vxlan", marks=[mark.long]),
)
def test_datapath(script):
    script.run(prefix=UML, binary=False, SELVAGE=BINARY)


@mark.compiled
def test_conformance():
    run(*UML, UNIT_TESTS, "--testing-library", "swift-testing", "--filter", "ConformanceTests", SELVAGE_ENGINE="kernel")


def test_upcall_backlog(logs):
    run(*UML, ROOT / ".ci/pytest", SYSTEM / "Connections/test_upcall_backlog.py", DATAPATH="kernel", SELVAGE_RESULTS=logs, SLOWNESS=2)


@scripts(case("Encryption/encryption.py", "unable"))
def test_without_xfrm(script):
    script.run(prefix=UML)


@scripts(
    case("Lab/boundary.sh", **by_depth({"STEPS": 11, "CASES": "no"}, {"STEPS": 33}), marks=[mark.seeded]),
    case("Cluster/dense.py"),
    case("Lab/connections.sh"),
    case("Lab/frames.sh", marks=[mark.long]),
    case("Lab/migrate.sh", marks=[mark.long]),
    case("Lab/sight.sh", "traffic", marks=[mark.long]),
    case("Lab/tracking.sh", ZONES="no", TABLE="own"),
)
def test_lab(script):
    script.run(prefix=UML, DATAPATH="kernel", **guest_settings(script))


@mark.long
@scripts(
    case("Lab/asymmetric.sh"),
    case("Lab/balance.sh"),
    case("Lab/evpn.sh"),
    case("Lab/gateways.sh"),
    case("Lab/mirrors.sh"),
    case("Lab/multicast.sh"),
    case("Lab/nexthops.sh"),
    case("Lab/promises.sh"),
    case("Lab/qos.sh"),
    case("Lab/records.sh"),
    case("Lab/segments.sh"),
    case("Lab/services.sh"),
    case("Lab/vteps.sh"),
    case("Lab/wander.sh"),
    # These run the routers of a whole underlay, whose BFD sessions time out if the guest stalls.
    case("Lab/fabric.sh", marks=[mark.alone]),
    case("Lab/underlay.sh", marks=[mark.alone]),
)
def test_slow_lab(script):
    script.run(prefix=UML, DATAPATH="kernel", **guest_settings(script))


@mark.long
@mark.seeded
@scripts(*(case("Mishaps/mishaps.py", seed, name=str(seed)) for seed in MISHAP_SEEDS))
def test_fault_injection(script):
    script.run("--engine=kernel", "--slowness=3", "--ways=no", "--encrypt=no", "--most-hosts=3", prefix=UML)
