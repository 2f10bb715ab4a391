"""The web console in Chromium. `Console/run console BINARY SCENE` runs a single scene."""

from harness.processes import run
from harness.settings import BINARY, SEED, SYSTEM
from pytest import mark


@mark.console
@mark.heavy
@mark.seeded
@mark.needs("namespaces", "chromium")
def test_all_scenes():
    run(SYSTEM / "Console/run", "console", BINARY, SELVAGE_SEED=SEED)


@mark.console
@mark.heavy
@mark.needs("namespaces", "chromium")
def test_editing_and_the_service_map():
    run(SYSTEM / "Console/run", "forms", BINARY, "editing", "maintenance", "service_map")


@mark.console
@mark.long
@mark.alone
@mark.needs("namespaces", "chromium")
def test_forms_and_tables():
    run(SYSTEM / "Console/run", "forms", BINARY)
