"""Rolling upgrades from the last release under load, and their rollback."""

from harness.scripts import Script, released_binary
from harness.settings import RELEASES, SYSTEM
from pytest import mark, param

pytestmark = [mark.upgrade, mark.long, mark.alone, mark.needs("namespaces")]


@mark.parametrize("datapath", ["userspace", param("kernel", marks=mark.needs("root", "linux.uml"))])
@mark.parametrize("tunnel", ["vxlan", "gre"])
def test_rolling_upgrade(tunnel, datapath):
    prefix = [SYSTEM / "Kernel/uml", "-t", 1500] if datapath == "kernel" else []
    Script("Cluster/upgrade.py").run(released_binary(RELEASES[0]), prefix=prefix, TUNNEL=tunnel, DATAPATH=datapath)


def test_balanced_connections():
    Script("Cluster/balancing.py", "upgrade").run(RELEASED=released_binary(RELEASES[0]))
