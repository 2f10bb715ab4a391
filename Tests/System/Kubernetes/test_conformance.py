"""`make conformance` with a stand-in for Kubernetes' e2e.test, which the repository neither contains nor builds."""

import json
import subprocess
from pathlib import Path

import e2e
from e2e import Result
from harness.processes import run
from harness.settings import BINARY, ROOT
from images import with_files
from networks import IMAGE
from pytest import CaptureFixture, mark

pytestmark = mark.kubernetes
STAND_IN = Path(__file__).with_name("e2e-stand-in")
SKIPPED = """\
SKIPPED [sig-network] offline skips itself
    skipped by the suite: needs six nodes
SKIPPED [sig-network] offline wants a cleanup finalizer
    documented difference (docs/reference/kubernetes.md): LoadBalancer Services get no finalizer
SKIPPED [sig-network] offline wants an Internet connection
    not runnable: needs the Internet
"""


def run_suite(work: Path, focus: str, program: Path = STAND_IN) -> tuple[int, str]:
    return e2e.run_suite(program, work / "kubeconfig", focus, e2e.ALWAYS, work), (work / e2e.SUMMARY).read_text()


def shell_script(work: Path, text: str) -> Path:
    program = work / "program"
    program.write_text(f"#!/bin/sh\n{text}\n")
    program.chmod(0o755)
    return program


@mark.quick
def test_each_skipped_test_is_listed_with_its_reason(work: Path, capsys: CaptureFixture[str]) -> None:
    expected = f"{SKIPPED}1 passed, 0 failed, 3 skipped\n"
    assert run_suite(work, r"network\] offline") == (0, expected)
    assert capsys.readouterr().out.endswith(expected)


@mark.quick
def test_a_failed_test_fails_the_run(work: Path) -> None:
    assert run_suite(work, "offline") == (1, f"{SKIPPED}FAILED [sig-other] offline fails\n    failed: no reply\n1 passed, 1 failed, 3 skipped\n")


@mark.quick
@mark.parametrize("focus", ["nothing has this name", "skips itself"])
def test_a_run_without_tests_fails(work: Path, focus: str) -> None:
    status, summary = run_suite(work, focus)
    assert status == 1 and f"no test ran with the focus {focus}" in summary


@mark.quick
@mark.parametrize(("script", "reason"), [
    ("true", "no valid Ginkgo report"), (f"echo '[{{' >{e2e.REPORT}", "no valid Ginkgo report"),
    (f"echo '[{{}}]' >{e2e.REPORT}", "no valid Ginkgo report"), (f'"{STAND_IN}" "$@"; exit 3', "exit status 3")],
    ids=["no_report", "truncated", "other_format", "exit_status"])
def test_a_broken_suite_fails(work: Path, script: str, reason: str) -> None:
    status, summary = run_suite(work, "passes", shell_script(work, script))
    assert status == 1 and reason in summary


@mark.quick
def test_an_interrupted_suite_is_not_mistaken_for_skipped_tests(work: Path) -> None:
    def spec(kind: str, text: str, state: str, message: str = "") -> dict[str, object]:
        containers = ["[sig-network]", "", "Group"] if kind == "It" else None
        failure = {"Failure": {"Message": message}} if message else {}
        return {"ContainerHierarchyTexts": containers, "LeafNodeType": kind, "LeafNodeText": text, "State": state, **failure}

    specs = [spec("SynchronizedBeforeSuite", "", "passed"), spec("It", "a", "timedout", "too slow"), spec("It", "b", "skipped"),
             spec("It", "c", "pending"), spec("SynchronizedAfterSuite", "", "panicked", "nil")]
    report = work / e2e.REPORT
    report.write_text(json.dumps([{"SuiteDescription": "Suite", "SpecialSuiteFailureReasons": ["out of time"], "SpecReports": specs}]))
    assert e2e.read_report(report, "^Suite", e2e.ALWAYS) == [
        Result("failed", "[SynchronizedAfterSuite]", "panicked: nil"),
        Result("failed", "[sig-network] Group a", "timedout: too slow"),
        Result("failed", "[sig-network] Group b", "not run: the suite ended early"),
        Result("failed", "the suite", "out of time"),
        Result("skipped", "[sig-network] Group c", "skipped by the suite: marked as pending")]


@mark.quick
def test_skips_depend_on_the_family_and_the_kernel() -> None:
    assert e2e.skips_for(4, sctp=True) == e2e.ALWAYS
    assert e2e.skips_for(6, sctp=False) == e2e.ALWAYS | e2e.WITH_IPV6_FIRST | e2e.WITHOUT_SCTP


@mark.quick
@mark.needs("make")
@mark.parametrize("program", ["", "absent", "README.md", "docs"])
def test_the_target_needs_a_program(program: str) -> None:
    message = f"{program} isn't an executable file" if program else "make conformance E2E=FILE"
    done = subprocess.run(["make", "conformance", f"E2E={program}", "BUILT=1", "DATAPATH="], cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode and message in done.stderr


@mark.long
@mark.alone
@mark.userspace
@mark.needs("root", "make", "containerd", "runc", "busybox", "nft")
def test_the_target_prepares_a_cluster_for_the_suite(work: Path) -> None:
    images = with_files(IMAGE, {"/bin/busybox": "/bin/busybox"}, "localhost/stand-in:1", work / "images.tar")
    output = run("make", "conformance", f"E2E={STAND_IN}", "FAMILY=6", f"IMAGES={images}", r"FOCUS=zones$|balancer$|\[sig-network\] offline",
                 f"RESULTS={work}", f"BIN={BINARY}", "BUILT=1")
    assert "The load balancer has an IPv6 address" in output
    assert f"{SKIPPED}3 passed, 0 failed, 3 skipped\n" in output
