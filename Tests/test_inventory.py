"""No test can be forgotten: each script is a pytest case, and each module has a case in CI. Exceptions are listed with their reason."""

import os
import re
import runpy

from harness import scripts
from harness.processes import run
from harness.settings import ROOT, SYSTEM
from pytest import mark

pytestmark = [mark.lint, mark.quick]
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
    "System/Kubernetes": "conformance.py e2e.py e2e-stand-in guide.py kubeadm.py "
                         "api.py balancers.py boot chart.py configure InCluster/conftest.py expectations.py generator.py images.py isolate networks.py "
                         "cluster_policies.py oracle.py probes.py programs random_policies.py mock_*.py outside.py testbed.py workloads.py",
    "System/Lab": "boundary.py crossings.py echo.py eventually.sh forge.py frames.py hosts.py lib.sh pairs.sh "
                  "prying.py talkers.py together.py tracking.py verdicts.sh",
    "System/Mishaps": "eavesdropper.py kinds.py lab.py layout.py observers.py rules.py run.py schedule.py talker.py "
                      "world.py",
}
# These measure or write something, and assert nothing.
TOOLS = {"Bench": "*.py", "Compatibility/Fixtures": "write.py write_voters.py", "System/Console": "scale.py screenshots.py"}
# CI collects no test of these modules.
WITHOUT_CASE_IN_CI = {
    "Fuzz/test_fuzz.py": "needs a second build",
    "System/Connections/test_upcall_backlog.py": "needs the kernel datapath, so Kernel/test_kernel.py runs it in a guest",
    "System/Connections/test_conntrack_dumps.py": "needs the complete kernel, which takes too long to build in CI",
    "System/Floors/test_growth.py": "is one long search",
    "System/Guests/test_qemu_hosts.py": "boots Debian under emulation",
    "System/Upgrades/test_upgrade.py": "builds released versions",
    "System/Upgrades/test_upgrade_frontends.py": "builds released versions",
    "System/Upgrades/test_upgrade_snat.py": "builds released versions",
    "System/Upgrades/test_upgrade_trust.py": "builds released versions",
}


def is_script(path):
    return path.is_file() and (path.suffix in (".py", ".sh") or os.access(path, os.X_OK))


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


def test_every_module_has_a_case_in_ci():
    cases = run(".ci/pytest", "Tests", "--collect-only", "--quiet", "-m", "not long", DATAPATH="", PYTEST_ADDOPTS="")
    in_ci = set(re.findall(r"(?m)^(?:Tests/)?(\S+\.py)::", cases))
    modules = {str(path.relative_to(TESTS)) for path in TESTS.rglob("test_*.py") if path.parent.name != "InCluster"}
    assert modules - in_ci == set(WITHOUT_CASE_IN_CI), "leave one short case of each module without the marker `long`"


def test_system_tests_are_in_folders_that_the_readme_names():
    readme = (TESTS / "README.md").read_text()
    assert [str(path) for path in SYSTEM.rglob("test_*.py") if path.parent == SYSTEM or f"`{path.parent.name}`" not in readme] == []


def test_nothing_imports_a_test_module():
    importers = [str(path) for path in TESTS.rglob("*.py") if re.search(r"(?m)^ *(from|import) .*\btest_\w+", path.read_text())]
    assert importers == [], "move what they need into System/harness"
