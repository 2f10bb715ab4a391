"""Day-two operation: monitoring, tunnels inside WireGuard, the API under large changes, and a year by the manual."""

from harness.scripts import case, released_binary, scripts
from harness.settings import RELEASES
from pytest import mark

pytestmark = [mark.operation, mark.needs("root")]


@scripts(
    case("Cluster/monitoring.py", marks=[mark.heavy, mark.needs("prometheus")]),
    case("Cluster/wireguard.py", marks=[mark.heavy, mark.needs("wg", "wireguard-go")]),
    case("Cluster/busy.py", marks=[mark.long, mark.alone]),
)
def test_current_version(script):
    script.run()


@mark.long
@mark.alone
@scripts(case("Cluster/year.py"))
def test_from_the_last_release(script):
    script.run(released_binary(RELEASES[0]))
