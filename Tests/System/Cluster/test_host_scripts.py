"""Selvage on hosts with other programs, changing addresses and newer routing daemons."""

from harness.scripts import Script, case, released_binary, scripts
from harness.settings import RELEASES, SEED, SYSTEM
from pytest import mark, param

pytestmark = [mark.hosts]
SEARCH = Script("Cluster/host_search.py")


@mark.needs("namespaces")
@scripts(
    case("Cluster/neighbors.py", marks=[mark.heavy]),
    case("Cluster/moves.py"),
    case("Cluster/attachments.py"),
    case("Cluster/vips.py"),
    case("Cluster/vips.py", "failover", name="vips-failover", marks=[mark.long, mark.timing]),
    case("Cluster/vips.py", "many", name="vips-many", REAL_ROOT=1, marks=[mark.long, mark.timing, mark.heavy, mark.needs("root")]),
    case("Cluster/vips.py", "health", name="vips-health"),
    *(case("Cluster/vips.py", scene, name=f"vips-{scene}", marks=[mark.long]) for scene in ("inside", "published", "objects", "learner", "bgp")),
    case("Cluster/adoption.py"),
    case("Cluster/adoption.py", "without_quorum", name="adoption-without-quorum", marks=[mark.long]),
    case("Cluster/adoption.py", "search", "many", name="adoption-at-scale", ROUNDS=200, marks=[mark.seeded, mark.long, mark.heavy]),
    *(case("Cluster/moves.py", scene, name=scene, marks=[mark.long])
      for scene in ("encrypted_lease", "ipv6_prefix", "reboot", "own_tunnel_address", "clone")),
)
def test_scenes(script):
    script.run()


@mark.seeded
@mark.needs("root", "systemd-nspawn", "mmdebstrap")
@mark.parametrize("number", [param(number, marks=[mark.long] * (number > 0)) for number in range(100)])
def test_generated_host(number):
    SEARCH.run(SEED + number)


@mark.long
@mark.needs("namespaces")
def test_upgrade_keeps_connections():
    Script("Cluster/neighbors.py", "upgrade").run(RELEASED=released_binary(RELEASES[0]))


@mark.long
@mark.heavy
@mark.needs("root", "mmdebstrap")
@scripts(
    *(case(f"Lab/{lab}.sh", DAEMON=daemon, name=f"{lab}-{daemon}") for lab in ("gateways", "sessions", "rivals") for daemon in ("bird", "frr")),
    *(case(f"Lab/{lab}.sh") for lab in ("evpn", "fabric", "near")),
)
def test_routing_on_debian_13(script):
    script.run(prefix=[SYSTEM / "Integrations/within", "routing"])
