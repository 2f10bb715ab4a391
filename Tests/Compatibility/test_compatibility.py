"""This version keeps the interface of every release, and opens the files that each one stored."""

from pathlib import Path

from harness.scripts import case, scripts
from harness.settings import BINARY, RELEASES
from pytest import mark

pytestmark = [mark.compatibility, mark.quick, mark.heavy, mark.needs("namespaces", "ip")]
HERE = Path(__file__).parent


@mark.needs("bird", "nft")
@scripts(case(HERE / "Surface/surface.py", "check", BINARY))
def test_interface(script):
    script.run(binary=False)


@scripts(*(case("Cluster/released.py", HERE / "Fixtures" / version, name=version) for version in RELEASES))
def test_stored_data(script):
    script.run()
