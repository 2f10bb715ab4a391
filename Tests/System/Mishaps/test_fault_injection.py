"""Labs whose hosts, links, clocks and disks fail on a seeded schedule. FAULT_SEEDS="SEED..." (or MISHAPS) chooses other seeds."""

import os

from harness.scripts import case, scripts
from harness.settings import SEED
from pytest import mark

CI_SEEDS = os.environ.get("FAULT_SEEDS", os.environ.get("MISHAPS", "2")).split()
# With the first seed, a node does SNAT after it started without a leader. In 24 consecutive seeds, each kind of fault
# occurs alone.
LONG_SEEDS = [17984381640005, 5, 17, *range(SEED, SEED + 24)]
KNOWN_DEFECTS = {
    17984647350000: "a node that restarts without a leader checks only its own pool members, and the other hosts, "
                    "which can reach it, don't check theirs",
}


# Nodes that restart keep two CPUs busy. Beside another test, their tunnels would flap.
@mark.mishaps
@mark.alone
@mark.needs("namespaces")
@scripts(
    *(case("Mishaps/mishaps.py", seed, name=seed) for seed in CI_SEEDS),
    *(case("Mishaps/mishaps.py", seed, name=str(seed), marks=[mark.long, *[mark.seeded] * (seed in range(SEED, SEED + 24))])
      for seed in LONG_SEEDS if seed not in KNOWN_DEFECTS),
    *(case("Mishaps/mishaps.py", seed, name=str(seed), marks=[mark.long, mark.xfail(reason=cause, strict=True)])
      for seed, cause in KNOWN_DEFECTS.items()),
)
def test_fault_injection(script):
    script.run()
