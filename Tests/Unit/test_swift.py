"""The Swift unit tests. SELVAGE_FILTER selects some, as `swift test --filter` does."""

import os
import re
from pathlib import Path

from harness.processes import run
from harness.scripts import case, scripts
from harness.settings import RESULTS, UNIT_TESTS, by_depth
from harness.skips import USER_NAMESPACE, missing
from pytest import mark

pytestmark = mark.alone
FILTER = os.environ.get("SELVAGE_FILTER")
FILTER_OPTIONS = ["--filter", FILTER] if FILTER else []
DEPTH = by_depth({}, {"SELVAGE_FRAME_SCENES": 5000, "SELVAGE_TOPOLOGIES": 1000, "SELVAGE_REQUESTS": 100_000})
SKIP = re.compile(r'^\S+ +((?:Test|Suite) .* skipped(?:\.|: ".*"))$', re.MULTILINE)
GATEWAY_TESTS = r"^GatewayTests\."


def run_tests(report, *options, prefix=()):
    junit = RESULTS / f"{report}.xml"
    return run(*prefix, UNIT_TESTS, "--testing-library", "swift-testing", "--xunit-output", junit, *options, **DEPTH)


@mark.unit
@mark.quick
@mark.compiled
@mark.seeded
def test_all_targets(skipped_part):
    if USER_NAMESPACE and not FILTER and not missing("namespaces"):
        # Tests create network namespaces as root of a user namespace. Routing daemons need real root, so the gateway
        # tests run outside, where they skip those cases.
        output = run_tests("swift", "--skip", GATEWAY_TESTS, prefix=["unshare", *USER_NAMESPACE])
        output += run_tests("swift-gateway", "--filter", GATEWAY_TESTS)
    else:
        output = run_tests("swift", *FILTER_OPTIONS)
    assert re.search(r"Test run with [1-9]\d* tests? .*passed", output), "no test has run"
    for line in SKIP.findall(output):
        skipped_part(line)


@mark.unit
@mark.long
def test_debug_build():
    run("swift", "test", *FILTER_OPTIONS)


@mark.races
@mark.long
@scripts(case(Path(__file__).parent / "Races/run.sh", ".build-races", FILTER or r"^(Store|FlowState|Node)Tests\."))
def test_under_thread_sanitizer(script):
    script.run(binary=False)
