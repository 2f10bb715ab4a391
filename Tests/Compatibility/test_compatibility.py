"""This version keeps the interface of the last release, and opens the files that each release stored."""

import re
import runpy
from pathlib import Path

from harness.scripts import case, scripts
from harness.settings import BINARY, RELEASES, ROOT
from pytest import mark

pytestmark = [mark.compatibility, mark.quick]
HERE = Path(__file__).parent


@mark.heavy
@mark.needs("namespaces", "ip", "bird", "nft")
@scripts(case(HERE / "Surface/surface.py", "check", BINARY))
def test_interface(script):
    script.run(binary=False)


def test_breaks_have_their_upgrade_steps_in_the_changelog():
    """test_interface fails if a listed line of the interface isn't broken."""
    listed = runpy.run_path(str(HERE / "Surface/surface.py"))["deliberate_breaks"]()
    since_release = (ROOT / "CHANGELOG.md").read_text().partition(f"\n## {RELEASES[0]},")[0]
    section = since_release.partition("\n### Breaking changes\n")[2].partition("\n### ")[0]
    described = dict(re.findall(r"(?ms)^#### ([^\n]+)\n(.*?)(?=^#### |\Z)", section))
    assert sorted(listed) == sorted(described), "breaks.txt must have the titles of the unreleased breaking changes"
    assert [title for title, text in described.items() if not re.search(r"\*\*Upgrade step:\*\* \S", text)] == []


def test_only_the_last_release_has_an_interface_list():
    assert [path.stem for path in (HERE / "Surface").glob("[0-9]*.txt")] == RELEASES[:1]


@mark.heavy
@mark.needs("namespaces", "ip")
@scripts(*(case("Cluster/released.py", HERE / "Fixtures" / version, name=version) for version in RELEASES))
def test_stored_data(script):
    script.run()
