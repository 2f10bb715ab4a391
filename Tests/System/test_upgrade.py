"""Rolling upgrades from each release under load, and the releases' commands against this version."""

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


def test_credentials_with_released_commands():
    Script("Cluster/credentials.py").run(*map(released_binary, RELEASES))


def test_balanced_connections():
    Script("Cluster/balancing.py", "upgrade").run(RELEASED=released_binary("0.4.0"))


def test_analysis_finds_known_faults():
    Script("Cluster/analysis.py", "known_faults").run(RELEASED=released_binary("0.4.0"))
