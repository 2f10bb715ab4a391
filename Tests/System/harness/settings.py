"""What is tested, and how deeply. The Makefile sets these environment variables."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
SYSTEM = ROOT / "Tests/System"
EXAMPLES = ROOT / "cluster-examples"
RELEASES = [line.split()[0] for line in (ROOT / "RELEASES").read_text().splitlines() if line[:1].isdigit()]


def _path(variable, default):
    return Path(os.environ.get(variable) or default).absolute()


BUILD = _path("SELVAGE_BUILD", ROOT / ".build/release")
BINARY = _path("SELVAGE", BUILD / "selvage")
SIMULATOR = BUILD / "selvage-sim"
UNIT_TESTS = BUILD / "selvagePackageTests.xctest"
RESULTS = _path("SELVAGE_RESULTS", ROOT / ".build/test-results")

FIXED_SEED = 17984647350000
SEED = int(os.environ.get("SELVAGE_SEED") or FIXED_SEED)
FULL_DEPTH = os.environ.get("SELVAGE_DEPTH") == "full"


def by_depth(normal, full):
    return full if FULL_DEPTH else normal
