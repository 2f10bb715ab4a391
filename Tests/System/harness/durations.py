"""How long each test takes, as Tests/durations.txt records it. Only the order of tests and their shards depend on that.

`python3 -m harness.durations JUNIT...` updates the file from reports, and `make durations` does so for the last runs.
"""

import functools
import re
import statistics
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

FILE = "durations.txt"
HEADER = "# Seconds that each test took on two cores. `make durations` updates this file.\n"
UNKNOWN_SECONDS = 30.0


def function_of(test: str) -> str:
    return test.partition("[")[0]


def without_group(test: str) -> str:
    """xdist appends the name of a test's group to its ID."""
    return re.sub(r"@[^\]]*$", "", test)


def read(root: Path) -> dict[str, float]:
    lines = (root / FILE).read_text().splitlines() if (root / FILE).exists() else []
    return {test: float(seconds) for seconds, test in (line.split(maxsplit=1) for line in lines if not line.startswith("#"))}


@functools.cache
def estimates(root: Path) -> dict[str, float]:
    """The recorded tests, and the mean of each function's cases."""
    recorded, cases = read(root), defaultdict(list)
    for test, seconds in recorded.items():
        cases[function_of(test)].append(seconds)
    return {function: statistics.fmean(each) for function, each in cases.items()} | recorded


def seconds_of(root: Path, test: str) -> float:
    known, test = estimates(root), without_group(test)
    return known.get(test, known.get(function_of(test), UNKNOWN_SECONDS))


def reported(junit: Path) -> Iterator[tuple[str, float]]:
    """The tests of a report that ran to their end."""
    for case in ElementTree.parse(junit).iter("testcase"):
        if any(child.tag in ("failure", "error") or child.get("type") == "pytest.skip" for child in case) or "file" not in case.attrib:
            continue
        file = case.attrib["file"]
        classes = case.attrib["classname"].split(".")[len(Path(file).parts):]
        yield "::".join([file, *classes, without_group(case.attrib["name"])]), float(case.attrib["time"])


def exists(root: Path, test: str) -> bool:
    file, *_, name = function_of(test).split("::")
    return (root / file).exists() and f"def {name}(" in (root / file).read_text()


def update(root: Path, reports: list[Path]) -> None:
    """Tests that the reports lack keep their times, unless their function is gone."""
    seconds = read(root)
    for report in reports:
        seconds.update(reported(report))
    lines = [f"{seconds[test]:6.1f} {test}\n" for test in sorted(seconds) if exists(root, test)]
    (root / FILE).write_text(HEADER + "".join(lines))


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit("There is no JUnit report to read durations from. Run tests first, or name reports with REPORTS=FILE.")
    update(Path(__file__).resolve().parents[2], [Path(name) for name in sys.argv[1:]])
