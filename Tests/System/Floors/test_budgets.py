"""Performance budgets that don't depend on the computer's load: instructions per packet, and a node's memory."""

from harness.scripts import case, scripts
from harness.settings import SIMULATOR
from pytest import mark


@mark.floors
@mark.heavy
@mark.compiled
@mark.exclusive("port-17500")
@mark.needs("valgrind", "objcopy")
@scripts(case("Floors/floors.py", SIMULATOR))
def test_budgets(script):
    script.run()
