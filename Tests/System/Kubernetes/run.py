#!/usr/bin/python3 -B
"""Starts a Kubernetes cluster of three nodes in namespaces, runs tests of InCluster/ on it, and removes it. Needs root.

With --keep FILE the cluster keeps running, also after a failure, and other shells can use it:

    FILE testbed test test_pods.py -k dns  pytest with these arguments
    FILE testbed power_off n2              or another method of testbed.py and networks.py
    FILE testbed replace_binary BINARY     mode tenant: restart Selvage with a new build
    FILE testbed down
    FILE kubectl get pods                  any command, on the nodes' router
    FILE on n2 ip route                    any command, on a node
    FILE PROBE_SECONDS=5 testbed test ...  give up sooner; SELVAGE_SEED and POLICY_SETS work likewise

Logs are in $TESTBED/NODE/log.
"""
import argparse
import os
import shlex
import subprocess
import sys
import traceback
from pathlib import Path

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / directory) for directory in (".", "Cluster")]
from networks import IMAGE, MODES, Helm, running_testbed
from testbed import HERE, NODES, isolate


def run_pytest(arguments):
    """Without the shared harness, whose fixtures make namespaces of their own."""
    return subprocess.run([sys.executable, "-B", "-m", "pytest", "--confcutdir=.", "--verbose", "--durations=5", *arguments], cwd=HERE / "InCluster", check=False).returncode


def control(verb, *arguments):
    testbed = running_testbed()
    if verb == "test":
        return run_pytest(arguments)
    if verb == "down":
        (testbed.work / "down").write_text("")
    elif (result := getattr(testbed, verb)(*arguments)) is not None:
        print(result)
    return 0


def keep(testbed, enter):
    command = testbed.work / "bin/testbed"
    command.write_text(f'#!/bin/sh\nexec {shlex.join([sys.executable, str(HERE / "run.py")])} --control "$@"\n')
    command.chmod(0o755)
    os.mkfifo(testbed.work / "down")
    print(f"The cluster keeps running in {testbed.work}. To end it: {enter} testbed down")
    (testbed.work / "down").read_text()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", help="the nodes in mode tenant, and the command in mode helm")
    parser.add_argument("mode", choices=MODES)
    parser.add_argument("tests", nargs="*", help="files, or FILE::FUNCTION; default: all, or none with --keep")
    parser.add_argument("--image", type=Path, default=IMAGE, help="the archive for mode helm")
    parser.add_argument("--released", help="mode release: the binary of that release")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a further value of the chart")
    parser.add_argument("--control-planes", type=int, default=1, metavar="N", help="how many Nodes get the control plane's label")
    parser.add_argument("--keep", default="", metavar="FILE")
    options = parser.parse_intermixed_args()
    if issubclass(MODES[options.mode], Helm) and not options.image.exists():
        parser.error(f"{options.image} doesn't exist: run make image")
    isolate(options.keep)
    testbed = MODES[options.mode]()
    # Some tests install the chart themselves.
    (testbed.work / "current").symlink_to(Path(options.binary).resolve())
    (testbed.work / "current-image").symlink_to(options.image.resolve())
    try:
        testbed.create()
        testbed.label_control_plane(*NODES[:options.control_planes])
        testbed.install(options.released or options.binary, options.image, options.set)
        status = run_pytest(options.tests) if options.tests or not options.keep else 0
    except Exception:  # noqa: BLE001
        print(traceback.format_exc(), *(line[:300] for line in testbed.diagnosis()), sep="\n")
        status = 1
    if options.keep:
        keep(testbed, options.keep)
    return status


sys.exit(control(*sys.argv[2:]) if sys.argv[1:2] == ["--control"] else main())
