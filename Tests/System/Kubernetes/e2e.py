"""Runs Kubernetes' end-to-end test program, e2e.test, and explains its Ginkgo JSON report."""
import collections
import dataclasses
import json
import re
import socket
import subprocess
from pathlib import Path
from typing import Any

NETWORK_TESTS = r"\[sig-network\]"
REPORT, SUMMARY = "report.json", "summary.txt"
DIFFERENCE = "documented difference (docs/reference/kubernetes.md): "
NOT_RUNNABLE = "not runnable: "
# Regular expressions for the names of the tests that we skip, with the reasons. They must be valid in Go and in Python.
Skips = dict[str, str]
ALWAYS: Skips = {
    "kube-proxy urls": DIFFERENCE + "Selvage has no /proxyMode at port 10249",
    "cleanup finalizer": DIFFERENCE + "LoadBalancer Services get no finalizer",
    "target all nodes|switch session affinity .* Local traffic":
        DIFFERENCE + "one node announces a LoadBalancer address, so externalTrafficPolicy: Local uses only that node's pods",
    "Internet connection": NOT_RUNNABLE + "needs the Internet",
    "DNS configMap nameserver": NOT_RUNNABLE + "needs an upstream name server with the Internet's names",
    r"\] KubeProxy ": NOT_RUNNABLE + "inspects kube-proxy itself",
    r"\[Disruptive\]": NOT_RUNNABLE + "needs SSH access to the nodes, or restarts Kubernetes' own programs",
    r"ClusterDns \[Feature:Example\]": NOT_RUNNABLE + "needs a checkout of Kubernetes' examples",
    r"\[Feature:PerformanceDNS\]": NOT_RUNNABLE + "creates 10,000 Services",
    "evicted pods": NOT_RUNNABLE + "needs eviction for disk use, which these kubelets don't measure",
    "Topology Hints.* evenly": NOT_RUNNABLE + "needs three zones without control-plane nodes",
}
WITHOUT_SCTP: Skips = {r"\[Feature:SCTPConnectivity\]": NOT_RUNNABLE + "this computer's kernel lacks SCTP"}
WITH_IPV6_FIRST: Skips = {"ExternalTrafficPolicy: Local.* from pods": NOT_RUNNABLE + "the test misparses IPv6 addresses"}


def has_sctp() -> bool:
    try:
        socket.socket(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_SCTP).close()
    except OSError:
        return False
    return True


def skips_for(first_family: int, sctp: bool) -> Skips:
    return ALWAYS | ({} if sctp else WITHOUT_SCTP) | (WITH_IPV6_FIRST if first_family == 6 else {})


@dataclasses.dataclass(frozen=True, order=True)
class Result:
    """`outcome` is passed, skipped or failed."""
    outcome: str
    name: str
    reason: str = ""


def result_of(spec: dict[str, Any], suite: str, focus: str, skips: Skips) -> Result | None:
    """Returns None for a test outside the focus, and for a set-up or clean-up step that didn't fail."""
    kind, state = spec["LeafNodeType"], spec["State"]
    name = " ".join(filter(None, [*(spec["ContainerHierarchyTexts"] or []), spec["LeafNodeText"]]))
    message = spec.get("Failure", {}).get("Message", "").strip().partition("\n")[0]
    if state not in ("passed", "skipped", "pending"):
        return Result("failed", name if kind == "It" else f"[{kind}] {name}".strip(), f"{state}: {message}")
    # Ginkgo reports all tests, and matches its filters against this text.
    text = f"{suite} {name}"
    if kind != "It" or not re.search(focus, text):
        return None
    if state == "passed":
        return Result("passed", name)
    if state == "pending":
        return Result("skipped", name, "skipped by the suite: marked as pending")
    # Only a test that has skipped itself has a `Failure`.
    if "Failure" in spec:
        return Result("skipped", name, f"skipped by the suite: {message or 'no reason given'}")
    for pattern, reason in skips.items():
        if re.search(pattern, text):
            return Result("skipped", name, reason)
    return Result("failed", name, "not run: the suite ended early")


def read_report(report: Path, focus: str, skips: Skips) -> list[Result]:
    try:
        [suite] = json.loads(report.read_text())
        found = [result_of(spec, suite["SuiteDescription"], focus, skips) for spec in suite["SpecReports"] or []]
        found += [Result("failed", "the suite", reason) for reason in suite["SpecialSuiteFailureReasons"] or []]
    except (OSError, ValueError, KeyError, TypeError) as error:
        return [Result("failed", "the suite", f"it left no valid Ginkgo report in {report}: {error!r}")]
    return sorted(result for result in found if result)


def summary(results: list[Result]) -> str:
    lines = [f"{outcome.upper()} {result.name}\n    {result.reason}"
             for outcome in ("skipped", "failed") for result in results if result.outcome == outcome]
    counts = collections.Counter(result.outcome for result in results)
    return "\n".join([*lines, f"{counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped"])


def run_suite(program: Path, kubeconfig: Path, focus: str, skips: Skips, directory: Path) -> int:
    """Leaves the report and its summary in `directory`, prints the summary, and returns an exit status. Paths must be absolute."""
    report = directory / REPORT
    status = subprocess.run([
        program, f"--kubeconfig={kubeconfig}", "--provider=skeleton", f"--ginkgo.focus={focus}",
        *(f"--ginkgo.skip={pattern}" for pattern in skips), f"--ginkgo.json-report={report}", "--ginkgo.no-color", "--ginkgo.v",
        # By default, Ginkgo gives up after one hour.
        "--ginkgo.timeout=24h"], cwd=directory, stdin=subprocess.DEVNULL, check=False).returncode
    results = read_report(report, focus, skips)
    outcomes = {result.outcome for result in results}
    if "failed" not in outcomes and (status or "passed" not in outcomes):
        results.append(Result("failed", "the suite", f"exit status {status}" if status else f"no test ran with the focus {focus}"))
    text = summary(results)
    (directory / SUMMARY).write_text(f"{text}\n")
    print(f"\n{text}")
    return int(any(result.outcome == "failed" for result in results))
