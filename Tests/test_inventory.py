"""No script can be forgotten: each is a pytest case, or is listed here with the reason why it isn't."""

import os
import runpy

from harness import scripts
from harness.settings import ROOT
from pytest import mark

TESTS = ROOT / "Tests"
# Imported, sourced or started by a test.
SUPPORT = {
    ".": "conftest.py",
    "System/harness": "*.py",
    "System/parity": "*.py",
    "System/Cluster": "build-release checks.py cluster.py formats.py hosts.py logs.py old_commands.py pings.py "
                      "host_site.py proxmox.py servers.py timing.py",
    "System/Console": "console.py forms.py run stage.py tiers.py",
    "System/Encryption": "rig.py scenes.py wire.py",
    "System/Guests": "adoption.sh balancing.sh bench.sh boot doctor.sh founding.sh image kubernetes.sh lib.sh mishaps.sh "
                     "neighbors.sh tracking.sh traffic.sh",
    "System/Integrations": "burst cloud.py guest keystone pod rack.py root token-proxy within",
    "System/Kernel": "complete-kernel lib.sh uml",
    "System/Kubernetes": "api.py balancers.py boot chart.py configure InCluster/conftest.py expectations.py generator.py images.py isolate networks.py "
                         "oracle.py probes.py programs random_policies.py mock_*.py outside.py testbed.py workloads.py",
    "System/Lab": "boundary.py crossings.py echo.py eventually.sh forge.py frames.py hosts.py lib.sh pairs.sh "
                  "prying.py talkers.py together.py tracking.py verdicts.sh",
    "System/Mishaps": "eavesdropper.py kinds.py lab.py layout.py observers.py rules.py run.py schedule.py talker.py "
                      "world.py",
}
# These measure or write something, and assert nothing.
TOOLS = {"Bench": "*.py", "Compatibility/Fixtures": "write.py", "System/Console": "scale.py screenshots.py"}


def is_script(path):
    return path.is_file() and (path.suffix in (".py", ".sh") or os.access(path, os.X_OK))


@mark.lint
@mark.quick
def test_every_script_is_run_or_listed():
    known = set(TESTS.rglob("test_*.py"))
    # This run may not have collected all modules.
    for module in known:
        runpy.run_path(str(module))
    known |= scripts.declared
    for directory, patterns in [*SUPPORT.items(), *TOOLS.items()]:
        for pattern in patterns.split():
            found = set((TESTS / directory).glob(pattern))
            assert found, f"{directory}/{pattern} is listed, but doesn't exist"
            known |= found
    forgotten = sorted(str(path) for path in TESTS.rglob("*") if is_script(path) and path not in known)
    assert not forgotten, "\n".join(["add a `case` to a test module for:", *forgotten])
