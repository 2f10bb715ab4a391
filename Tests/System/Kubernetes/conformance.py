#!/usr/bin/python3 -B
"""Runs Kubernetes' own network tests on a kubeadm cluster with the Helm chart, and lists skipped and failed tests. Needs root.

`make conformance` calls this, and CONTRIBUTING.md explains its options.
"""
import argparse
import os
import re
import sys
import traceback
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / directory) for directory in (".", "Cluster")]
import e2e
from networks import BALANCER_RANGES, IMAGE, Kubeadm, KubeadmIPv6
from testbed import NODES, isolate, run
from workloads import INTERNET


def existing_file(text: str) -> Path:
    if not Path(text).is_file():
        raise argparse.ArgumentTypeError(f"{text} isn't a file")
    return Path(text).resolve()


def regular_expression(text: str) -> str:
    try:
        return re.compile(text).pattern
    except re.error as error:
        raise argparse.ArgumentTypeError(f"{text} isn't a regular expression: {error}") from None


def prepare(testbed: Kubeadm, archives: list[Path]) -> None:
    """Adds what the suite expects of a cluster."""
    for archive in archives:
        testbed.import_image(archive)
    run("kubectl", "taint", "node", "n1", "node-role.kubernetes.io/control-plane-")
    for node in NODES:
        run("kubectl", "label", "node", node, f"topology.kubernetes.io/zone=zone-{node}")
    # The suite takes a client address near those of the nodes for the result of SNAT.
    for family, lan in (4, "192.0.2.0/24"), (6, "2001:db8::/64"):
        run("ip", "route", "delete", lan, "dev", "lan")
        run("ip", "route", "add", lan, "dev", "lan", "src", INTERNET.addresses[family])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=existing_file, help="the selvage command")
    parser.add_argument("e2e", type=existing_file, help="Kubernetes' e2e.test")
    parser.add_argument("results", type=Path, help="a directory for the report, the summary and the nodes' logs")
    parser.add_argument("--family", type=int, choices=(4, 6), default=4, help="the cluster's primary IP family")
    parser.add_argument("--focus", type=regular_expression, default=e2e.NETWORK_TESTS, help="selects tests by name")
    parser.add_argument("--images", type=existing_file, action="append", default=[], help="an archive of images for the suite's pods")
    options = parser.parse_args()
    results = options.results.resolve()
    results.mkdir(parents=True, exist_ok=True)
    # A cluster that doesn't start must not leave the results of an earlier run.
    for name in e2e.REPORT, e2e.SUMMARY:
        (results / name).unlink(missing_ok=True)
    os.environ["SELVAGE_TEST_LOGS"] = str(results)
    isolate()
    if not options.images:
        print("The cluster reaches no registry. Without IMAGES=ARCHIVE, the tests that start pods will fail.", file=sys.stderr)
    testbed = Kubeadm() if options.family == 4 else KubeadmIPv6()
    try:
        testbed.create()
        testbed.install(options.binary, IMAGE, [f"loadBalancer.addresses={{{','.join(BALANCER_RANGES)}}}"])
        prepare(testbed, options.images)
        status = e2e.run_suite(options.e2e, testbed.kubeconfig, options.focus, e2e.skips_for(options.family, e2e.has_sctp()), results)
        testbed.assert_no_crash()
    except Exception:  # noqa: BLE001
        print(traceback.format_exc(), *(line[:300] for line in testbed.diagnosis()), sep="\n")
        return 1
    return status


sys.exit(main())
