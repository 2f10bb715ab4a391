"""Day-two operation: monitoring, tunnels inside WireGuard, the API under large changes, and a year by the manual."""

from harness.scripts import case, released_binary, scripts
from harness.settings import RELEASES
from pytest import mark

pytestmark = [mark.operation, mark.long, mark.alone, mark.needs("root")]


@scripts(case("Cluster/monitoring.py"), case("Cluster/wireguard.py"), case("Cluster/busy.py"))
def test_current_version(script):
    script.run()


@scripts(case("Cluster/year.py"))
def test_from_the_last_release(script):
    script.run(released_binary(RELEASES[0]))
