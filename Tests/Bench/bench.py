#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Figures of Selvage beside those of a peer, taken in the same run.

Usage: bench.py SELVAGE SELVAGE_BENCH [--seconds N] [--runs N]     (root)

Writes bench.json, one object a line (name, value, unit, and where there is one: peer, peer_value, ratio; further peers with
the same fields in `others`), and prints the same as a table. Ours and the peers' are measured in turn, the figures are medians.
A peer that is not installed is named. A part that fails is named at the end, the others keep their figures, and the exit status
is 1. Everything is made in network namespaces of this run and removed at its end; daemons are ended by their process id.
"""
import argparse, asyncio, json, os, re, shutil, signal, statistics, subprocess, sys, tempfile, time

import cluster as clusters
import harness
from connections import connections
from gateways import equal_routes, throughput, uplinks
from snat import snat
from conntrackd import Conntrackd
from domains import domains, kernel_domains
from editing import editing
from encrypted import encrypted
from etcd import Etcd
from harness import (CLEANUP, RESULTS, attempt, busy, clean_up, daemon, inside, machine, middle, namespace, note, paused,
                     reaches, result, rss_mb, run, stage, tcp, wait_for)
from hosts import hosts
from openvswitch import OpenVSwitch
from outside import outside
from ovn import OVN
from sight import reach


class Selvage:
    """A node of ours between namespaces."""
    name = "selvage"

    def __init__(self, binary, tag, work, datapath="userspace", host="h1"):
        self.binary, self.tag, self.work, self.datapath, self.host = binary, tag, work, datapath, host

    def start(self, manifest, ports, underlay=None):
        self.switch = f"{self.tag}-s"
        namespace(self.switch)
        if underlay:
            underlay(self.switch)
        for arguments in ports:
            machine(arguments[0], self.switch, *arguments[1:])
        file = os.path.join(self.work, f"{self.tag}.yaml")
        open(file, "w").write(manifest)
        self.socket = os.path.join(self.work, f"{self.tag}.sock")
        log = os.path.join(self.work, f"{self.tag}.log")
        data = os.path.join(self.work, f"{self.tag}.data")
        run(self.binary, "cluster", "init", "--name", self.host, "--address", "127.0.0.1", "--tunnel-address", "none",
            "--data", data)
        began = time.monotonic()
        self.process = daemon(
            ["ip", "netns", "exec", self.switch, self.binary, "node", "--data", data, "--socket", self.socket,
             "--datapath", self.datapath], open(log, "w"))
        wait_for(lambda: "is ready" in open(log).read(), 10, "the node")
        self.started = time.monotonic() - began
        run(self.binary, "apply", file, "--wait", "--socket", self.socket)
        return self


def rtt(a, address):
    out = inside(a, "ping", "-n", "-c", "300", "-i", "0.003", "-W", "1", address, check=False)
    times = [float(t) * 1000 for t in re.findall(r"time=([0-9.]+) ms", out)]
    if len(times) < 100:
        raise RuntimeError("ping: " + out[-300:])
    return statistics.median(times)


def blast(tool, a, b, mac, source, destination, seconds, **options):
    command = [tool, "blast", "--from", f"/run/netns/{a}", "--to", f"/run/netns/{b}", "--mac", mac, "--source", source,
               "--destination", destination, "--seconds", str(seconds)]
    for key, value in options.items():
        command += [f"--{key}"] if value is True else [f"--{key}", str(value)]
    return json.loads(run(*command))["per_second"]


PLAIN = """
hosts: { h1: { address: 192.0.2.1 } }
tenants:
  t:
    bridges:
      b:
        ports:
          a: { host: h1, interface: pa, mac: "0e:00:00:00:00:0a", address: 10.0.0.1/24 }
          b: { host: h1, interface: pb, mac: "0e:00:00:00:00:0b", address: 10.0.0.2/24 }
"""
# Two routes of equal cost: each new pair of ports is a decision and a flow of its own.
SHARED = """
hosts: { h1: { address: 192.0.2.1 } }
tenants:
  t:
    bridges:
      near: { ports: { a: { host: h1, interface: pa, mac: "0e:00:00:00:00:0a", address: 10.0.0.1/24 } } }
      far: { ports: { b: { host: h1, interface: pb, mac: "0e:00:00:00:00:0b", address: 10.0.9.2/24 } } }
    routers:
      one:
        links:
          - { bridge: near, address: 10.0.0.254/24, mac: "0e:00:00:00:00:fe" }
          - { router: two, name: left, address: 10.1.0.1/30, peer: 10.1.0.2/30 }
          - { router: two, name: right, address: 10.1.0.5/30, peer: 10.1.0.6/30 }
        routes: [{ to: 10.0.9.0/24, via: 10.1.0.2 }, { to: 10.0.9.0/24, via: 10.1.0.6 }]
      two:
        links: [{ bridge: far, address: 10.0.9.254/24 }]
        routes: [{ to: 10.0.0.0/24, via: 10.1.0.1 }]
"""
MAC_A, MAC_B, MAC_GATEWAY = "0e:00:00:00:00:0a", "0e:00:00:00:00:0b", "0e:00:00:00:00:fe"


def state(options, work):
    """What telling other nodes of connections costs; conntrackd's kernels make theirs from a file."""
    reach = {"state.rate": "ratio >= 3", "state.delay.p50": "<= 0.5", "state.delay.p99": "<= 5", "state.cpu": "<= 15",
             "state.wire": "<= 120", "journal.rows": ">= 500000", "journal.restart": "<= 1",
             "state.strangers": "<= 25", "state.forged": "<= 25"}
    ours = {}
    for _ in range(options.runs):
        for command in (["state", "--rounds", "1"], ["hostile"]):
            for line in run(options.tool, *command, timeout=300).splitlines():
                entry = json.loads(line)
                ours.setdefault(entry["name"], (entry["unit"], []))[1].append(entry["value"])
    peer = None
    missing = Conntrackd.missing()
    if missing:
        note(f"  no peer for state.rate: {missing} is not installed")
    else:
        try:
            other = Conntrackd(namespace, run, daemon, wait_for, f"sb{os.getpid() % 10000}", work)
            peer = statistics.median(other.rate(10_000) for _ in range(options.runs))
        except RuntimeError as error:
            note(f"  no peer for state.rate: {error}")
    for name, (unit, values) in ours.items():
        more = {"peer": "conntrackd", "peer_value": peer} if name == "state.rate" else {}
        result(name, statistics.median(values), unit, reach=reach.get(name), **more)


def userspace(options, work):
    ours = Selvage(options.selvage, "bs", work).start(
        PLAIN, [("bs-a", "pa", MAC_A, "10.0.0.1/24"), ("bs-b", "pb", MAC_B, "10.0.0.2/24")])
    starts = [ours.started]
    result("node.rss", rss_mb(ours.process.pid), "MB", reach="< 40", note="with the program's text, which all nodes of a host share")
    result("node.memory", rss_mb(ours.process.pid, "RssAnon"), "MB", reach="< 12")
    shared = Selvage(options.selvage, "bf", work).start(
        SHARED, [("bf-a", "pa", MAC_A, "10.0.0.1/24", "10.0.0.254"), ("bf-b", "pb", MAC_B, "10.0.9.2/24", "10.0.9.254")])
    starts.append(shared.started)
    result("node.start", statistics.median(starts) * 1000, "ms", reach="< 300")
    peer = None
    missing = OpenVSwitch.missing()
    if missing:
        note(f"no peer: {', '.join(missing)} missing (Debian package openvswitch-switch)")
    else:
        with attempt("userspace: the peer"):
            started = OpenVSwitch("bo", work).start(
                [("bo-a", "pa", MAC_A, "10.0.0.1/24"), ("bo-b", "pb", MAC_B, "10.0.0.2/24")])
            wait_for(lambda: reaches("bo-a", "10.0.0.2"), 15, "a path through the peer")
            peer = started
    for name in ("bs-a",):
        inside(name, "ping", "-c", "3", "-i", "0.05", "10.0.0.2")
    inside("bf-a", "ping", "-c", "3", "-i", "0.05", "10.0.9.2")
    seconds = options.seconds

    def paired(name, unit, mine, theirs, **more):
        a, b = [], []
        with attempt(name):
            for _ in range(options.runs):
                a.append(mine())
                if peer:
                    b.append(theirs())
            result(name, middle(a), unit, "ovs-userspace", middle(b), **more)

    paired("userspace.tcp", "Gbit/s", lambda: tcp("bs-a", "bs-b", "10.0.0.2", seconds),
           lambda: tcp("bo-a", "bo-b", "10.0.0.2", seconds), reach=">= 12 x")
    paired("userspace.rtt", "us", lambda: rtt("bs-a", "10.0.0.2"), lambda: rtt("bo-a", "10.0.0.2"), reach="<= 0.5 x")
    send = options.tool
    paired("userspace.pps", "1/s", lambda: blast(send, "bs-a", "bs-b", MAC_B, "10.0.0.1", "10.0.0.2", seconds),
           lambda: blast(send, "bo-a", "bo-b", MAC_B, "10.0.0.1", "10.0.0.2", seconds), reach=">= 1.5 x")
    if peer:
        peer.match_ports()
    counter = [0]

    def new_flows(a, b, mac, destination, before=None):
        if before:
            before()
        counter[0] += 300_000
        return blast(send, a, b, mac, "10.0.0.1", destination, seconds, window=128, flows=True, first=counter[0])

    paired("userspace.newflows", "1/s", lambda: new_flows("bf-a", "bf-b", MAC_GATEWAY, "10.0.9.2"),
           lambda: new_flows("bo-a", "bo-b", MAC_B, "10.0.0.2", peer.forget), reach=">= 1.3 x")


TUNNEL = """
tunnel: gre
hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
tenants:
  t:
    bridges:
      b:
        ports:
          a: { host: h1, interface: pa, mac: "0e:00:00:00:00:0a", address: 10.0.0.1/24 }
          b: { host: h2, interface: pb, mac: "0e:00:00:00:00:0b", address: 10.0.0.2/24 }
"""


def kernel(options, work):
    """In User-Mode Linux: our kernel datapath and Open vSwitch's in one kernel, in turn."""
    missing = OpenVSwitch.missing()
    seconds, send, measured = options.seconds, options.tool, {}

    def underlay(name, other, address):
        def connect(switch):
            if other:
                run("ip", "link", "add", "under", "netns", switch, "type", "veth", "peer", "name", "under", "netns", other)
                for place, own in ((switch, address), (other, "192.0.2.1/24")):
                    run("ip", "-n", place, "addr", "add", own, "dev", "under")
                    run("ip", "-n", place, "link", "set", "under", "up")
        return connect

    def connections(a, b, address, length):
        return float(run(options.tool, "connections", "--from", f"/run/netns/{a}", "--to", f"/run/netns/{b}",
                         "--destination", address, "--seconds", str(length)))

    def take(name, body):
        measured.setdefault(name, []).append(body())

    def flows(a, b, mac, destination, first):
        return blast(send, a, b, mac, "10.0.0.1", destination, seconds, window=64, flows=True, first=first)

    def tunnel(a, b):
        for name in (a, b):
            run("ip", "-n", name, "link", "set", "eth0", "mtu", "1450")
        wait_for(lambda: reaches(a, "10.0.0.2"), 20, "a path across GRE")

    with stage("kernel.gre.tcp"):
        ours = [Selvage(options.selvage, "k1", work, "kernel", "h1").start(TUNNEL, [("ka", "pa", MAC_A, "10.0.0.1/24")]),
                Selvage(options.selvage, "k2", work, "kernel", "h2").start(
                    TUNNEL, [("kb", "pb", MAC_B, "10.0.0.2/24")], underlay("k2", "k1-s", "192.0.2.2/24"))]
        tunnel("ka", "kb")
        theirs = []
        if not missing:
            theirs = [OpenVSwitch("o1", work, "system").start([("oa", "pa", MAC_A, "10.0.0.1/24")]),
                      OpenVSwitch("o2", work, "system").start(
                          [("ob", "pb", MAC_B, "10.0.0.2/24")], underlay("o2", "o1-s", "192.0.2.2/24"))]
            for switch, local, remote in zip(theirs, ("192.0.2.1", "192.0.2.2"), ("192.0.2.2", "192.0.2.1")):
                switch.vsctl("add-port", "br0", "t0", "--", "set", "interface", "t0", "type=gre", "options:key=5001",
                             f"options:local_ip={local}", f"options:remote_ip={remote}")
            tunnel("oa", "ob")
        # The guest's speed drifts by a fifth within seconds, so the turns are short. Each pays for its own daemons only.
        for _ in range(2 * options.runs * seconds):
            with paused(switch.process for switch in theirs):
                wait_for(lambda: reaches("ka", "10.0.0.2"), 20, "a path across GRE after the pause")
                take("ours.tcp", lambda: tcp("ka", "kb", "10.0.0.2", 1))
            if theirs:
                with paused(node.process for node in ours):
                    take("theirs.tcp", lambda: tcp("oa", "ob", "10.0.0.2", 1))
    with stage("kernel.newflows"):
        Selvage(options.selvage, "kf", work, "kernel").start(
            SHARED, [("fa", "pa", MAC_A, "10.0.0.1/24", "10.0.0.254"), ("fb", "pb", MAC_B, "10.0.9.2/24", "10.0.9.254")])
        inside("fa", "ping", "-c", "3", "-i", "0.05", "10.0.9.2")
        for index in range(options.runs):
            take("ours.flows", lambda: flows("fa", "fb", MAC_GATEWAY, "10.0.9.2", index * 200_000))
    with stage("kernel.connections"):
        Selvage(options.selvage, "kn", work, "kernel").start(
            NAT, [("na", "pa", MAC_A, "10.0.0.1/24", "10.0.0.254"), ("nb", "pb", MAC_B, "10.0.9.2/24", "10.0.9.254")])
        wait_for(lambda: connections("na", "nb", "10.0.9.2", 0.3) > 10, 15, "connections through our translation")
        for _ in range(options.runs):
            take("ours.connections", lambda: connections("na", "nb", "10.0.9.2", seconds))
    if missing:
        note(f"no peer: {', '.join(missing)} missing (Debian package openvswitch-switch)")
    else:
        with stage("kernel.newflows of ovs-kernel"):
            peer = OpenVSwitch("of", work, "system").start(
                [("ga", "pa", MAC_A, "10.0.0.1/24"), ("gb", "pb", MAC_B, "10.0.0.2/24")])
            wait_for(lambda: reaches("ga", "10.0.0.2"), 20, "a path through the peer")
            peer.match_ports()
            for index in range(options.runs):
                peer.forget()
                take("theirs.flows", lambda: flows("ga", "gb", MAC_B, "10.0.0.2", index * 200_000))
        with stage("kernel.connections of ovs-kernel-ct"):
            tracked()
            wait_for(lambda: connections("ta", "tb", "10.0.0.2", 0.3) > 10, 15, "connections through the kernel's own")
            for _ in range(options.runs):
                take("theirs.connections", lambda: connections("ta", "tb", "10.0.0.2", seconds))
    medians = {name: middle(values) for name, values in measured.items()}
    result("kernel.gre.tcp", medians.get("ours.tcp"), "Gbit/s", "ovs-kernel", medians.get("theirs.tcp"), reach=">= 0.95 x")
    result("kernel.newflows", medians.get("ours.flows"), "1/s", "ovs-kernel", medians.get("theirs.flows"), reach=">= 1.5 x")
    result("kernel.connections", medians.get("ours.connections"), "1/s", "ovs-kernel-ct", medians.get("theirs.connections"),
           reach=">= 1 x", note="theirs: warm flows of the kernel datapath, put there by hand")


def tracked():
    """The kernel's datapath with its own tracking of connections: stateful both ways, the first port's source translated.
    ovs-vswitchd always names a zone, which the guest's kernel does not have: so the flows are put there by hand, as it would
    leave them once they are warm."""
    namespace("tk")
    for name, port, mac, address in (("ta", "pa", MAC_A, "10.0.0.1/24"), ("tb", "pb", MAC_B, "10.0.0.2/24")):
        machine(name, "tk", port, mac, address)
    dpctl = lambda *arguments: inside("tk", "ovs-dpctl", *arguments)
    dpctl("add-dp", "tracked")
    CLEANUP.append(lambda: dpctl("del-dp", "tracked"))
    for port in ("pa", "pb"):
        dpctl("add-if", "tracked", port)
    ip = "eth(),eth_type(0x0800),ipv4(frag=no)"
    for port, other in ((1, 2), (2, 1)):
        dpctl("add-flow", "tracked", f"in_port({port}),eth(),eth_type(0x0806),arp()", str(other))
        dpctl("add-flow", "tracked", f"recirc_id(0),in_port({port}),{ip}", f"ct(nat),recirc({port})")
        dpctl("add-flow", "tracked", f"recirc_id({port}),in_port({port}),ct_state(-new+est+trk),{ip}", str(other))
    dpctl("add-flow", "tracked", f"recirc_id(1),in_port(1),ct_state(+new+trk),{ip}",
          "ct(commit,nat(src=10.0.0.100-10.0.0.107)),2")
    for last in range(100, 108):
        inside("tb", "ip", "neigh", "replace", f"10.0.0.{last}", "lladdr", MAC_A, "dev", "eth0")


NAT = """
hosts: { h1: { address: 192.0.2.1 } }
tenants:
  t:
    securityGroups: { client: {}, server: { in: [{ protocol: tcp, port: 8080 }] } }
    bridges:
      near: { ports: { a: { host: h1, interface: pa, mac: "0e:00:00:00:00:0a", address: 10.0.0.1/24, security: client } } }
      far: { ports: { b: { host: h1, interface: pb, mac: "0e:00:00:00:00:0b", address: 10.0.9.2/24, security: server } } }
    routers:
      one:
        links: [{ bridge: near, address: 10.0.0.254/24 }, { bridge: far, address: 10.0.9.254/24 }]
        nat: [{ outPort: one/far, action: "snat 10.0.9.100-10.0.9.107" }]
"""


def agreement(options, work):
    """What three members agree on in a second, beside three of etcd on the same disk; and the same through our API."""
    ours, theirs, api = {}, {}, {}
    missing = Etcd.missing()
    if missing:
        note(f"no peer: {', '.join(missing)} missing (Debian packages etcd-server, etcd-client)")
    failovers, their_failovers = [], []
    # Each alone: even idle nodes take of the processors that the others are measured on.
    for index in range(options.runs):
        with stage("agreement: the store alone"):
            directory = f"{work}/store{index}"
            os.makedirs(directory)
            for line in run(options.tool, "store", "--directory", directory, "--runs", "1", "--seconds",
                            str(options.seconds)).splitlines():
                ours.setdefault((figure := json.loads(line))["clients"], []).append(figure)
        if not missing:
            with stage("agreement: etcd"):
                etcd = Etcd(options.tool, f"{work}/etcd{index}")
                CLEANUP.append(etcd.stop)
                etcd.grow()
                for clients in (1, 16, 64):
                    theirs.setdefault(clients, []).append(etcd.load(clients, options.seconds))
                their_failovers += [etcd.failover() * 1000 for _ in range(2)]
        with stage("agreement: the cluster"):
            nodes = clusters.Cluster(options.selvage, f"{work}/nodes{index}")
            CLEANUP.append(nodes.stop)
            nodes.grow()
            for clients in (1, 16, 64):
                api.setdefault(clients, []).append(clusters.load(nodes, clients, options.seconds))
            failovers += [asyncio.run(clusters.failover(nodes)) * 1000 for _ in range(2)]

    def figures(taken, clients, name):
        return middle(figure[name] for figure in taken.get(clients, ()))

    for clients in (1, 16, 64):
        result(f"raft.writes.{clients}", figures(ours, clients, "writes_per_s"), "1/s", "etcd-3",
               figures(theirs, clients, "writes_per_s"), reach=">= 1 x" if clients == 1 else ">= 1.5 x",
               note="our clients are tasks beside the leader, etcd's use gRPC")
    result("raft.p99.16", figures(ours, 16, "p99_ms"), "ms", "etcd-3", figures(theirs, 16, "p99_ms"), reach="<= 1 x")
    for clients in (1, 16, 64):
        result(f"api.writes.{clients}", middle(api.get(clients, ())), "1/s", "etcd-3", figures(theirs, clients, "writes_per_s"),
               reach=">= 0.7 x" if clients == 64 else ">= 0.9 x", note="ours by TLS with a key, etcd's by plain gRPC")
    result("raft.failover", middle(failovers), "ms", "etcd-3", middle(their_failovers), reach="<= 1 x")


def convergence(options, work):
    """What it takes to put a topology and one change of it in force on all hosts."""
    ports, bound = 500, 50
    namespace("bc")
    for number in range(bound):
        run("ip", "-n", "bc", "link", "add", f"i{number}", "type", "veth", "peer", "name", f"j{number}")
        for end in "ij":
            run("ip", "-n", "bc", "link", "set", f"{end}{number}", "up")

    def start_of(*command):
        times = []
        for _ in range(10):
            began = time.perf_counter()
            run(*command)
            times.append((time.perf_counter() - began) * 1000)
        return middle(times)

    creations, commands, changes, commits = [], [], [], []
    for index in range(options.runs):
        with stage("convergence"):
            nodes = clusters.Cluster(options.selvage, f"{work}/converge{index}", namespace="bc")
            CLEANUP.append(nodes.stop)
            nodes.grow()
            creations.append(nodes.apply(clusters.drawing(10, ports, bound), "--wait") * 1000)
            commands += [nodes.apply(clusters.one_port(number), "--wait") * 1000 for number in range(20)]
            change, commit = clusters.wait_cost(nodes, bound, 40)
            changes.append(change)
            commits.append(commit)
    created = changed = begun = None
    if OVN.missing():
        note(f"no peer: {', '.join(OVN.missing())} missing (Debian packages ovn-central, ovn-host)")
    else:
        creation, change, addition = [], [], []
        for index in range(options.runs):
            with stage("convergence: ovn"):
                peer = OVN(f"{work}/ovn{index}", run, wait_for, namespace)
                CLEANUP.append(peer.stop)
                peer.start()
                creation.append(peer.create(ports, 10, bound) * 1000)
                change += [peer.change(number) * 1000 for number in range(20)]
                addition += [peer.add_port(number, ports) * 1000 for number in range(20)]
        if change and addition:
            created, changed, begun = middle(creation), min(middle(change), middle(addition)), start_of("ovn-nbctl", "--version")
    result("apply.wait", middle(a - b for a, b in zip(changes, commits)), "ms", reach="< 10")
    result("apply.ports", middle(creations), "ms", "ovn", created, reach="<= 0.25 x",
           note="the command from start to end; OVN's ports have a rule each")
    result("apply.change", middle(changes), "ms", "ovn", changed and changed - begun, reach="<= 0.15 x",
           note="ours by the API; of the peer's command the start of the process is taken off; the quicker of a rule and a port")
    result("apply.command", middle(commands), "ms", "ovn", changed, note="commands from start to end",
           start=round(start_of(options.selvage, "--version"), 1), peer_start=begun and round(begun, 1))


def migration(options, work):
    """Pings lost, one each millisecond, when a port moves to another host while nothing else is sent."""
    script = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../System/Lab/migrate.sh")
    done = subprocess.run(["bash", script, options.selvage], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300,
                          env=dict(os.environ, LOAD="no", MOVES="7"))
    if done.returncode:
        raise RuntimeError(f"migrate.sh: {done.stdout[-500:]}{done.stderr[-500:]}")
    gaps = [int(n) for n in re.search(r"^gaps (.*) median", done.stdout, re.M).group(1).split()]
    theirs = None
    if OVN.missing():
        note(f"no peer: {', '.join(OVN.missing())} missing (Debian packages ovn-central, ovn-host)")
    else:
        with stage("migration: ovn"):
            peer = OVN(f"{work}/ovn-moves", run, wait_for, namespace)
            CLEANUP.append(peer.stop)
            peer.start()
            theirs = peer.moves(7)
    # Of the peer often none is lost; a ratio needs one.
    result("migrate.gap", middle(gaps), "ms", "ovn", max(1, middle(theirs)) if theirs else None, reach="<= 1 x", all=gaps,
           peer_all=theirs)
    result("migrate.dying", int(re.search(r"^gap (\d+) when", done.stdout, re.M).group(1)), "ms", reach="< 300",
           note="the old host dies at that moment")


def capacity(options, work):
    """A node with 100,000 ports."""
    directory = f"{work}/capacity"
    os.makedirs(directory)
    figures = clusters.many_ports(options.selvage, directory, 100_000)
    result("store.snapshot", figures["snapshot"], "s", reach="< 3")
    result("store.restart", figures["restart"], "s", reach="< 3")
    result("store.rss", figures["rss"], "MB", reach="< 300")
    result("store.change", figures["change"] * 1000, "ms", note="one port more, put in force")


def simulate(options, work):
    """The simulation alone, as the tool measures it from inside."""
    reach = {"simulate.bridge": "<= 0.5", "simulate.routers": "<= 1.5", "rules.ratio": "<= 1.3", "state.bytes": "<= 200",
             "routes.ratio": "<= 1.5", "simulate.stateful": "<= 2",
             **{f"balance.{how}.ratio": "<= 2" for how in ("round-robin", "least-connections", "source-hash", "maglev")}}
    for line in run(options.tool, "simulate").splitlines():
        entry = json.loads(line)
        result(entry["name"], entry["value"], entry["unit"], reach=reach.get(entry["name"]), allocations=entry["allocations"])


def kernel_hosts(options, work):
    """In User-Mode Linux: two hosts with the kernel's datapath."""
    hosts(options, work, "kernel", "kernel.hosts")


def kernel_connections(options, work):
    # The guest has its modules elsewhere than modprobe looks for them, and iptables can't load them itself.
    os.makedirs(f"{work}/root/lib")
    os.symlink("/usr/lib/uml/modules", f"{work}/root/lib/modules")
    run("modprobe", "-d", f"{work}/root", "-a", "iptable_filter", "xt_conntrack")
    # The default of a host with more than 4 GB.
    run("sysctl", "-qw", "net.netfilter.nf_conntrack_max=262144", "net.netfilter.nf_conntrack_buckets=262144")
    connections(options, work, "kernel", "kernel.hosts", has_nat=False)


def kernel_balancing(options, work):
    """In QEMU, because User-Mode Linux has neither conntrack zones nor nftables' NAT. A second is 10^9 instructions."""
    connections(options, work, "kernel", "kernel.icount", is_emulated=True)


def guest(options, part, seconds):
    """Runs a part in User-Mode Linux or QEMU. Its figures and failures are taken from its output as they come, so that a guest that is
    killed keeps what it has."""
    uml = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../System/Kernel/uml")
    command = [uml, "-t", str(seconds), sys.executable, os.path.abspath(__file__), options.selvage, options.tool, "--lane", "kernel",
               "--only", part, "--output", "/dev/null", "--seconds", str(options.seconds), "--runs", str(options.runs), "--before", options.before]
    if part in ("kernel-balancing", "kernel-snat", "kernel-ecmp", "kernel-uplinks", "kernel-throughput", "kernel-kubernetes", "kernel-domains"):
        command = ["timeout", str(seconds), os.path.join(os.path.dirname(uml), "../Guests/run.sh"), options.selvage, "bench", part, options.tool, options.before]
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    failures = len(harness.FAILURES)
    try:
        for line in process.stdout:
            if line.startswith("FAILED  "):
                harness.FAILURES.append(line[len("FAILED  "):].strip())
                continue
            note(line.rstrip())
            if line.startswith("  {"):
                RESULTS.append(json.loads(line))
    finally:
        process.terminate()
        process.wait()
    if process.returncode and len(harness.FAILURES) == failures:
        raise RuntimeError(f"the guest ended with status {process.returncode}")


def kubernetes(options, work):
    """In its own process, because it uses the system tests' modules."""
    script, output = os.path.join(os.path.dirname(os.path.abspath(__file__)), "kubernetes.py"), f"{work}/kubernetes.json"
    done = subprocess.run([script, options.selvage, "--seconds", str(options.seconds), "--output", output], stdout=subprocess.DEVNULL)
    RESULTS.extend(map(json.loads, open(output)))
    done.check_returncode()


def kernel_kubernetes(options, work):
    script = os.path.join(os.path.dirname(os.path.abspath(__file__)), "cluster_ip.py")
    subprocess.run(["unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc", sys.executable, "-B", script,
                    options.selvage, options.tool, work], env=dict(os.environ, DATAPATH="kernel", SLOWNESS="2"), check=True)


# In the order in which they run. Those of the kernel lane run in a guest each, for so many seconds at most.
PARTS = {"simulate": simulate, "state": state, "userspace": userspace, "hosts": hosts, "connections": connections, "encrypted": encrypted,
         "outside": outside, "agreement": agreement, "convergence": convergence, "migration": migration, "capacity": capacity,
         "reach": reach, "editing": editing, "kubernetes": kubernetes, "domains": domains}
KERNEL_PARTS = {"kernel": (kernel, 600), "kernel-hosts": (kernel_hosts, 600), "kernel-connections": (kernel_connections, 600),
                "kernel-balancing": (kernel_balancing, 2400), "kernel-uplinks": (uplinks, 1200), "kernel-throughput": (throughput, 2400),
                "kernel-snat": (snat, 2400), "kernel-ecmp": (equal_routes, 1200), "kernel-kubernetes": (kernel_kubernetes, 2400),
                "kernel-domains": (kernel_domains, 1200)}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("selvage")
    parser.add_argument("tool")
    parser.add_argument("--seconds", type=int, default=3)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--before", default="", help="an earlier binary, as a further peer between hosts")
    parser.add_argument("--output", default="bench.json")
    parser.add_argument("--lane", choices=("here", "kernel"), default="here", help="kernel: this is the guest")
    parser.add_argument("--only", action="append", choices=(*PARTS, *KERNEL_PARTS), help="this part; may be given several times")
    options = parser.parse_args()
    work = tempfile.mkdtemp(prefix="selvage-bench.")
    CLEANUP.append(lambda: shutil.rmtree(work, ignore_errors=True))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    status, others = 1, busy()
    try:
        for part in (*PARTS, *KERNEL_PARTS):
            if options.only and part not in options.only:
                continue
            if part != "simulate" and os.geteuid() != 0:
                note(f"{part} makes network namespaces and needs root")
                continue
            # What a part left running would disturb the next.
            with stage(part):
                if options.lane == "kernel":
                    KERNEL_PARTS[part][0](options, work)
                elif part in KERNEL_PARTS:
                    guest(options, part, KERNEL_PARTS[part][1])
                else:
                    PARTS[part](options, work)
    finally:
        clean_up()
        status = harness.report(options.output, prints=options.lane == "here")
        if (others := max(others, busy())) > 20:
            note(f"Other programs used up to {others:.0f} % of the processors: don't compare these figures with other runs'")
    sys.exit(status)


main()
