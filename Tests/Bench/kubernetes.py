#!/usr/bin/python3 -B
# SPDX-License-Identifier: Apache-2.0
"""Selvage as Kubernetes' network, beside kube-proxy in nftables mode and the bridge plugin over VXLAN. Needs root.

Each row and network gets a new cluster of three nodes. Services are IPv4, with one port and two endpoints.

  change   time until pods on all nodes reach a changed endpoint, and the CPU time of all nodes for that, beyond idling
  pods     time until new pods are Ready
  memory   anonymous memory of Selvage's processes or of kube-proxy, on the node with the most
  crashes  the longest time without traffic when a node is killed five times in a row; Selvage only
  traffic  new connections and throughput through a ClusterIP, between two nodes
"""
import argparse
import contextlib
import ipaddress
import json
import os
import subprocess
import sys
import time
from pathlib import Path

import harness
import traffic

SYSTEM = Path(__file__).resolve().parents[1] / "System"
# First, because this directory has modules with the same names. From here on, importing `harness` gives the system tests' package.
sys.path[:0] = [str(SYSTEM), str(SYSTEM / "Kubernetes"), str(SYSTEM / "Cluster")]
del sys.modules["harness"]
from api import is_ready
from chart import crash_gaps
from networks import IMAGE, MODES
from probes import expect, probes, send_all
from testbed import NODES, run, until
from workloads import Workloads

PEER = "kube-proxy, bridge"
# kube-proxy delays a change that follows another within a second.
CHANGE_INTERVAL_SECONDS = 1.5


def daemons(k, node):
    found = []
    for pid in k.testbed.processes(node):
        with contextlib.suppress(OSError):
            if Path(f"/proc/{pid}/exe").readlink().name in ("selvage", "kube-proxy"):
                found.append(pid)
    assert found, f"neither Selvage nor kube-proxy runs on {node}"
    return found


def lasting_daemons(k):
    """The processes of each node, without short-lived ones such as readiness probes."""
    first = {node: set(daemons(k, node)) for node in NODES}
    time.sleep(2)
    return [pids & set(daemons(k, node)) for node, pids in first.items()]


def cpu_seconds(pid):
    """Includes children that have ended, such as nft."""
    children = sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[13:15]))
    # The ID that clock_getcpuclockid(3) returns.
    return time.clock_gettime(~pid << 3 | 2) + children / os.sysconf("SC_CLK_TCK")


class Services:
    """A growing number of Services. The newest has a real pod as its endpoint."""

    def __init__(self, k):
        self.k, self.count, self.newest = k, 0, None
        a, b, c, d, f = k.pods("abcdf")
        self.clients, self.servers = [a, b, d], [c, f]

    def grow(self, count):
        for index in range(self.count, count):
            self.newest = self.k.service([], name=f"bench-{index}", selector=None, ipFamilyPolicy="SingleStack", ports=[{"port": 80}])
            first = ipaddress.ip_address("10.244.128.0") + 2 * index
            self.k.create("endpointslices", self.newest.name, labels={"kubernetes.io/service-name": self.newest.name}, addressType="IPv4",
                          ports=[{"port": 80}], endpoints=[{"addresses": [str(address)]} for address in (first, first + 1)])
        self.count = count
        expect(f"{count} Services are in force", self.switch(), seconds=600)

    def switch(self):
        """Replaces the endpoint, and returns the probes that confirm it."""
        self.servers.reverse()
        self.k.api.patch("endpointslices", self.newest.name, {"endpoints": [{"addresses": [self.servers[0].addresses[4]]}]})
        return probes(self.clients, [self.newest], 80, self.servers[:1], protocols=["TCP"])

    def latency(self):
        time.sleep(CHANGE_INTERVAL_SECONDS)
        start = time.monotonic()
        batch = self.switch()
        while batch := [probe for probe, reply in zip(batch, send_all(batch, 0.25)) if not probe.accepts(reply)]:
            assert time.monotonic() < start + 120, f"the change didn't arrive: {batch[0]}"
            time.sleep(0.002)
        return time.monotonic() - start

    def cpu_percent(self, action, intervals):
        """Over many intervals, because a change's work may outlast one, and periodic work falls into only some.

        There are no probes, which would cost CPU time too.
        """
        pids = set().union(*lasting_daemons(self.k))
        start, before = time.monotonic(), sum(map(cpu_seconds, pids))
        for _ in range(intervals):
            action()
            time.sleep(CHANGE_INTERVAL_SECONDS)
        return 100 * (sum(map(cpu_seconds, pids)) - before) / (time.monotonic() - start)


def change(k, options):
    services = Services(k)
    for count in options.services:
        services.grow(count)
        yield f"change.{count}", 1000 * harness.middle(services.latency() for _ in range(options.changes)), "ms", "<= 1 x"
        yield f"idle.{count}.cpu", services.cpu_percent(lambda: None, options.changes), "% of a core", None
        yield f"change.{count}.cpu", services.cpu_percent(services.switch, options.changes), "% of a core", "<= 1 x"


def pods(k, options):
    k.pods("abd")
    start = time.monotonic()
    for name in [k.create_pod(NODES[index % len(NODES)]) for index in range(options.pods)]:
        until(lambda name=name: is_ready(k.api.get("pods", name)), f"the start of {name}", 600)
    yield f"pods.{options.pods}", time.monotonic() - start, "s", "<= 1.1 x"


def memory(k, options):
    Services(k).grow(options.memory_services)
    most = max(sum(harness.rss_mb(pid, "RssAnon") for pid in pids) for pids in lasting_daemons(k))
    yield f"memory.{options.memory_services}", most, "MB", "< 1 x"


def cluster_ip(k, options):
    a, b = k.pods("ab")
    turns = range(3)
    accepting = traffic.ACCEPT[:len(turns) * traffic.TURN]
    service = k.service([b], ipFamilyPolicy="SingleStack", ports=[{"name": f"p{port}", "port": port} for port in (80, 5201, *accepting)])
    expect("the Service is ready", probes([a], [service], 80, [b], protocols=["TCP"]))
    for pod in a, b:
        run("ip", "netns", "attach", pod.name, pod.pid)
    address = service.addresses[4]
    yield "clusterip.throughput", harness.middle(harness.tcp("a", "b", address, options.seconds) for _ in turns), "Gbit/s", None

    def ip(*words):
        return json.loads(run("ip", "-netns", "a", "-json", *words))[0]

    for port in accepting:
        k.enter_context(b.listen(b.addresses[4], port, "TCP"))
    macs = ip("link", "show", "eth0")["address"], ip("neighbor", "show", ip("route", "get", address)["gateway"])["lladdr"]
    command = [sys.executable, traffic.__file__, "connections", a.addresses[4], address, *macs, str(options.seconds)]
    rates = [json.loads(harness.inside("a", *command, str(turn)))["per_second"] for turn in turns]
    yield "clusterip.connections", harness.middle(rates), "1/s", None


def crashes(k, _):
    if k.testbed.mode == "helm":
        yield "crashes.longest", max(crash_gaps(k, 5)), "s", "<= 2"


ROWS = {"change": change, "pods": pods, "memory": memory, "crashes": crashes, "traffic": cluster_ip}


def measure(options, mode, row):
    with contextlib.redirect_stdout(sys.stderr):
        testbed = MODES[mode]()
        testbed.create()
        testbed.install(options.selvage, options.image)
        with Workloads(testbed) as k:
            return list(ROWS[row](k, options))


def in_new_cluster(mode, row):
    harness.note(f"kubernetes: {row}, mode {mode}")
    with harness.attempt(f"kubernetes.{row}, mode {mode}"):
        return json.loads(subprocess.check_output([SYSTEM / "Kubernetes/isolate", sys.executable, *sys.argv, "--inside", mode, row]))
    return []


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("selvage")
    parser.add_argument("--only", action="append", choices=ROWS, help="this row; may be given several times")
    parser.add_argument("--mode", choices=MODES, default="helm", help="the network in the column OURS")
    parser.add_argument("--no-peer", action="store_true")
    parser.add_argument("--image", default=IMAGE)
    parser.add_argument("--services", type=int, nargs=2, default=[100, 5000], metavar=("FEW", "MANY"))
    parser.add_argument("--memory-services", type=int, default=1000)
    parser.add_argument("--changes", type=int, default=9)
    parser.add_argument("--pods", type=int, default=30)
    parser.add_argument("--seconds", type=int, default=3)
    parser.add_argument("--output", default=os.devnull)
    parser.add_argument("--inside", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.inside:
        return print(json.dumps(measure(options, *options.inside)))
    for row in options.only or ROWS:
        ours = in_new_cluster(options.mode, row)
        theirs = {name: value for name, value, *_ in in_new_cluster("peer", row)} if ours and not options.no_peer else {}
        for name, value, unit, reach in ours:
            harness.result(f"kubernetes.{name}", value, unit, PEER, theirs.get(name), reach=reach)
    return harness.report(options.output)


sys.exit(main())
