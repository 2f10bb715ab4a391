"""Rolling upgrades from each release under load, and the releases' commands against this version."""

from harness.cli import selvage
from harness.processes import run
from harness.scripts import Script, released_binary
from harness.settings import RELEASES, SYSTEM
from pytest import mark, param

pytestmark = [mark.upgrade, mark.long, mark.alone, mark.needs("namespaces")]


@mark.parametrize("datapath", ["userspace", param("kernel", marks=mark.needs("root", "linux.uml"))])
@mark.parametrize("tunnel", ["vxlan", "gre"])
@mark.parametrize("version", RELEASES)
def test_rolling_upgrade(version, tunnel, datapath):
    prefix = [SYSTEM / "Kernel/uml", "-t", 900] if datapath == "kernel" else []
    Script("Cluster/upgrade.py").run(released_binary(version), prefix=prefix, TUNNEL=tunnel, DATAPATH=datapath)


def test_released_topology_command_with_newer_keys(cluster):
    cluster.up(1)
    cluster.ask("n1", "apply", SYSTEM / "../Compatibility/Fixtures/objects.yaml")
    released = released_binary("0.4.0")
    assert "acme" in run(released, "topology", "--socket", cluster.socket("n1"))
    for whole in run(released, "export", "--socket", cluster.socket("n1")), cluster.ask("n1", "export", "--stale", "--managed"):
        assert "protected: true" in whole
    # This request is the same as that of `topology`.
    partial = run(released, "export", "--stale", "--managed", "--socket", cluster.socket("n1"))
    assert "incomplete" in selvage(cluster, "apply", "-", "--socket", cluster.socket("n1"), stdin=partial, status=1)


def test_credentials_with_released_commands():
    Script("Cluster/credentials.py").run(*map(released_binary, RELEASES))


@mark.parametrize("version", ["0.4.0", "0.5.0"])
def test_balanced_connections(version):
    Script("Cluster/balancing.py", "upgrade").run(RELEASED=released_binary(version))


def test_analysis_finds_known_faults():
    Script("Cluster/analysis.py", "known_faults").run(RELEASED=released_binary("0.4.0"))
