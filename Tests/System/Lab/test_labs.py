"""Labs for single features. The first lines of each script say what it checks."""

from cluster import DATAPATH
from harness.guest import guest_settings
from harness.scripts import case, scripts
from harness.settings import by_depth
from pytest import mark

# Most scripts read the lab's files in /run.
pytestmark = [mark.examples, mark.needs("root", "namespaces")]


def run_lab(script):
    script.run(**(guest_settings(script) if DATAPATH == "kernel" else {}))


@scripts(
    case("Lab/survivors.sh"),
    case("Lab/boundary.sh", STEPS=by_depth(22, 300), marks=[mark.seeded]),
    case("Lab/rivals.sh", DAEMON="frr", name="rivals-frr"),
    case("Lab/announce.sh"),
    case("Lab/apply.sh"),
    case("Lab/bfd.sh"),
    case("Lab/closed.sh"),
    case("Lab/connections.sh"),
    case("Lab/dhcp.sh"),
    case("Lab/dhcp6.sh"),
    case("Lab/doctor.sh"),
    case("Lab/failing.sh"),
    case("Lab/failover.sh"),
    case("Lab/frames.sh"),
    case("Lab/means.sh"),
    case("Lab/mirrors.sh"),
    case("Lab/multicast.sh"),
    case("Lab/names.sh"),
    case("Lab/near.sh"),
    case("Lab/nexthops.sh"),
    case("Lab/operators.sh"),
    case("Lab/others.sh"),
    case("Lab/partition.sh"),
    case("Lab/records.sh"),
    case("Lab/relay.sh"),
    case("Lab/services.sh"),
    case("Lab/sight.sh", marks=[mark.seeded]),
    case("Lab/slaac.sh"),
    case("Lab/standby.sh"),
    case("Lab/standin.sh", marks=[mark.userspace]),
    case("Lab/tracking.sh"),
    case("Lab/vteps.sh"),
    case("Lab/wander.sh"),
    case("Lab/forged.sh", marks=[mark.long]),
    case("Lab/rivals.sh", DAEMON="bird", LAB="test-rivals-bird", name="rivals-bird", marks=[mark.long]),
    case("Lab/survivors.sh", CASES="lasting_checks", LAB="test-lasting", name="survivors-lasting", marks=[mark.long]),
)
def test_feature(script):
    run_lab(script)


@mark.heavy
@scripts(
    case("Lab/gateways.sh", DAEMON="bird", name="gateways-bird", marks=[mark.exclusive("test-gateways")]),
    case("Lab/sessions.sh", DAEMON="frr", name="sessions-frr", marks=[mark.long]),
    case("Lab/asymmetric.sh"),
    case("Lab/evpn.sh"),
    case("Lab/fabric.sh"),
    case("Lab/migrate.sh"),
    case("Lab/segments.sh"),
    case("Lab/tunnels.sh"),
    case("Lab/underlay.sh"),
    case("Lab/gateways.sh", DAEMON="frr", name="gateways-frr", marks=[mark.long, mark.exclusive("test-gateways")]),
    case("Lab/sessions.sh", DAEMON="bird", name="sessions-bird", marks=[mark.long]),
)
def test_failover(script):
    run_lab(script)


@mark.heavy
@scripts(case("Lab/qos.sh"), case("Lab/promises.sh"))
def test_rate_limits(script):
    run_lab(script)


@mark.alone
@scripts(
    case("Lab/balance.sh"),
    case("Lab/flood.sh"),
    # All namespaces share the kernel's ICMP rate limit. Beside another lab's port scan, a closed UDP port looks open.
    case("Lab/health.sh"),
    case("Lab/restarts.sh"),
    case("Lab/storm.sh"),
    case("Lab/tracking.sh", COUNT=200_000, LOAD=2, name="tracking-million", marks=[mark.long]),
)
def test_load(script):
    run_lab(script)
