# SPDX-License-Identifier: Apache-2.0
"""Two hosts with a tunnel between them and a machine behind each: TCP and round trips.

Selvage, a Linux bridge and Open vSwitch carry the same traffic, in turn. All have the same underlay (a veth pair, MTU 1500),
the same addresses and the same MTU in the machines. For new connections all of them are stateful firewalls that accept what
the first machine opens, and the answers.
"""
import json, os, subprocess, sys

from cluster import Cluster
from harness import CLEANUP, attempt, inside, machine, middle, namespace, note, reaches, result, rounds, run, tcp, wait_for
from openvswitch import OpenVSwitch

TRAFFIC = os.path.join(os.path.dirname(os.path.abspath(__file__)), "traffic.py")
MTU = {"gre": 1458, "vxlan": 1450}
KEY = "5001"
UNDERLAY = ("192.0.2.1", "192.0.2.2")
MACHINES = (("pa", "0e:00:00:00:00:0a", "10.0.0.1"), ("pb", "0e:00:00:00:00:0b", "10.0.0.2"))


def cable(one, two):
    run("ip", "link", "add", "under", "netns", one, "type", "veth", "peer", "name", "under", "netns", two)
    for host in (one, two):
        run("ip", "-n", host, "link", "set", "under", "up")


def as_cards(system, is_on):
    """Has the underlay carry single packets, which the receiving host holds for a moment and joins (GRO), as with real cards."""
    whole, joins = ("off", "on") if is_on else ("on", "off")
    for host in system.hosts:
        inside(host, "ethtool", "-K", "under", "tso", whole, "tx-udp-segmentation", whole, "tx-udp_tnl-segmentation", whole,
               "tx-udp_tnl-csum-segmentation", whole, "tx-gre-segmentation", whole, "gro", joins)
        inside(host, "sh", "-c", f"cd /sys/class/net/under; echo {50_000 * is_on} >gro_flush_timeout; echo {int(is_on)} >napi_defer_hard_irqs")


def place(host, address, interface="under"):
    """Sets a host's address in the underlay."""
    run("ip", "-n", host, "addr", "add", f"{address}/24", "dev", interface)
    run("ip", "-n", host, "link", "set", interface, "up")


class System:
    """Two hosts and two machines. `connect` joins the hosts by a tunnel, in place of the one before, and `secure` filters with
    connection state."""

    def __init__(self, tag, work):
        self.directory = os.path.join(work, tag)
        self.hosts = (f"{tag}1-s", f"{tag}2-s")
        self.machines = (f"{tag}1-m", f"{tag}2-m")
        os.makedirs(self.directory)

    def make_hosts(self):
        for host in self.hosts:
            namespace(host)
        cable(*self.hosts)
        for host, address in zip(self.hosts, UNDERLAY):
            place(host, address)
        for host, name, (port, mac, address) in zip(self.hosts, self.machines, MACHINES):
            machine(name, host, port, mac, f"{address}/24")


class Selvage(System):
    name = "selvage"
    MANIFEST = """
tunnel: {tunnel}
hosts: {{ n1: {{ address: 192.0.2.1 }}, n2: {{ address: 192.0.2.2 }} }}
tenants:
  t:
    bridges:
      b:
        ports:
          a: {{ host: n1, interface: pa, mac: "0e:00:00:00:00:0a", address: 10.0.0.1/24 }}
          b: {{ host: n2, interface: pb, mac: "0e:00:00:00:00:0b", address: 10.0.0.2/24 }}
"""

    def __init__(self, work, binary, datapath, tag="hs"):
        super().__init__(tag, work)
        self.cluster = Cluster(binary, self.directory, hosts=list(zip(self.hosts, UNDERLAY)), datapath=datapath)

    def start(self):
        self.make_hosts()
        CLEANUP.append(self.cluster.stop)
        self.cluster.grow()

    def connect(self, tunnel):
        self.cluster.apply(self.MANIFEST.format(tunnel=tunnel), "--wait")


class LinuxBridge(System):
    """A bridge on each host with the machine's port and a VXLAN or gretap device."""
    name = "linux-bridge"

    def __init__(self, work):
        super().__init__("hb", work)

    def start(self):
        self.make_hosts()
        for host, (port, _, _) in zip(self.hosts, MACHINES):
            run("ip", "-n", host, "link", "add", "br0", "type", "bridge")
            inside(host, "sysctl", "-qw", "net.bridge.bridge-nf-call-iptables=0", check=False)
            run("ip", "-n", host, "link", "set", port, "master", "br0")
            run("ip", "-n", host, "link", "set", "br0", "up")

    def connect(self, tunnel):
        kind = ["gretap", "key", KEY] if tunnel == "gre" else ["vxlan", "id", KEY, "dstport", "4789"]
        for host, local, remote in zip(self.hosts, UNDERLAY, reversed(UNDERLAY)):
            run("ip", "-n", host, "link", "del", "tunnel", check=False)
            run("ip", "-n", host, "link", "add", "tunnel", "type", *kind, "local", local, "remote", remote)
            run("ip", "-n", host, "link", "set", "tunnel", "master", "br0", "up")


class Switch(System):
    """An Open vSwitch on each host. The userspace datapath finds the other host by a bridge that has the underlay's address."""
    RULES = """
table=0,priority=10,arp,actions=NORMAL
table=0,priority=5,ip,actions=ct(table=1)
table=1,priority=10,ip,ct_state=+trk+est,actions=NORMAL
table=1,priority=5,ip,nw_src=10.0.0.1,ct_state=+trk+new,actions=ct(commit),NORMAL
"""

    def __init__(self, work, datapath):
        super().__init__("hk" if datapath == "system" else "ho", work)
        self.datapath = datapath
        self.switches = [OpenVSwitch(host[:-2], self.directory, datapath) for host in self.hosts]
        self.name = self.switches[0].name

    def start(self):
        for switch, name, (port, mac, address) in zip(self.switches, self.machines, MACHINES):
            switch.start([(name, port, mac, f"{address}/24")])
        cable(*self.hosts)
        for switch, local in zip(self.switches, UNDERLAY):
            if self.datapath == "netdev":
                switch.vsctl("add-br", "under0", "--", "set", "bridge", "under0", "datapath_type=netdev", "--", "add-port",
                             "under0", "under")
                place(switch.switch, local, "under0")
            else:
                place(switch.switch, local)

    def connect(self, tunnel):
        for switch, local, remote in zip(self.switches, UNDERLAY, reversed(UNDERLAY)):
            switch.vsctl("--if-exists", "del-port", "t0", "--", "add-port", "br0", "t0", "--", "set", "interface", "t0",
                         f"type={tunnel}", f"options:key={KEY}", f"options:local_ip={local}", f"options:remote_ip={remote}")

    def secure(self):
        for switch in self.switches:
            file = os.path.join(self.directory, "rules")
            with open(file, "w") as out:
                out.write(self.RULES.lstrip())
            switch.openflow("replace-flows", file)


def traffic(system, what, *arguments):
    """What one machine measures with the other, as `traffic.py` reports it."""
    a, b = system.machines
    server = subprocess.Popen(["ip", "netns", "exec", b, sys.executable, TRAFFIC, "serve"], stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    try:
        if server.stdout.readline() != "ready\n":
            raise RuntimeError(f"the server in {b} did not start")
        return json.loads(inside(a, sys.executable, TRAFFIC, what, *map(str, arguments), timeout=60))
    finally:
        server.kill()
        server.wait()
        server.stdout.close()


def has_gretap():
    name = f"hp{os.getpid() % 100000}"
    run("ip", "netns", "add", name)
    try:
        run("ip", "-n", name, "link", "add", "probe", "type", "gretap", "local", UNDERLAY[0], "remote", UNDERLAY[1])
        return True
    except RuntimeError:
        return False
    finally:
        run("ip", "netns", "del", name)


def hosts(options, work, datapath="userspace", prefix="hosts"):
    systems = [Selvage(work, options.selvage, datapath), LinuxBridge(work)]
    if options.before:
        systems.append(Selvage(work, options.before, datapath, "he"))
        systems[-1].name = "before"
    if tools := OpenVSwitch.missing():
        note(f"no peer: {', '.join(tools)} missing (Debian package openvswitch-switch)")
    else:
        systems.append(Switch(work, "system" if datapath == "kernel" else "netdev"))
    gretap = has_gretap()
    if not gretap:
        note("no peer linux-bridge for GRE: this kernel has no gretap")
    # Three systems take turns: short runs keep the part below four minutes. The guest is slow and begins fewer.
    seconds, longest = (min(options.seconds, 1), 20) if datapath == "kernel" else (min(options.seconds, 2), 40)
    values = {}

    def take(system, name, body):
        with attempt(f"{prefix}.{name} of {system.name}"):
            values.setdefault((name, system.name), []).append(body())

    def each(systems, what, step):
        """Runs the step on each system and returns those on which it succeeded."""
        done = []
        for system in systems:
            with attempt(f"{prefix}: {what} of {system.name}"):
                step(system)
                done.append(system)
        return done

    def connect(systems, tunnel):
        """Switches the systems to a tunnel and returns those whose machines reach each other."""
        def step(system):
            system.connect(tunnel)
            for name in system.machines:
                run("ip", "-n", name, "link", "set", "eth0", "mtu", str(MTU[tunnel]))
            wait_for(lambda: reaches(system.machines[0], MACHINES[1][2]), 20, "a path between the machines")

        return each([s for s in systems if tunnel != "gre" or gretap or not isinstance(s, LinuxBridge)], tunnel, step)

    def carry(system, tunnel):
        a, b = system.machines
        take(system, f"tcp.{tunnel}", lambda: tcp(a, b, MACHINES[1][2], seconds))
        take(system, f"tcp.{tunnel}.8", lambda: tcp(a, b, MACHINES[1][2], seconds, streams=8))
        with attempt(f"{prefix}.rtt.{tunnel} of {system.name}"):
            taken = traffic(system, "roundtrips", MACHINES[1][2], 1)
            for name in ("p50", "p99"):
                take(system, f"rtt.{tunnel}.{name}", lambda: taken[name])

    def row(name, unit):
        ours, *theirs = [(system.name, values.get((name, system.name), ())) for system in systems]
        result(f"{prefix}.{name}", middle(ours[1]), unit, others=[(peer, middle(taken)) for peer, taken in theirs],
               runs=len(ours[1]))

    running = each(systems, "start", lambda s: s.start())
    for tunnel in ("gre", "vxlan"):
        ready = connect(running, tunnel)
        for _ in rounds(options.runs, longest):
            for system in ready:
                carry(system, tunnel)
        row(f"tcp.{tunnel}", "Gbit/s")
        row(f"tcp.{tunnel}.8", "Gbit/s")
        row(f"rtt.{tunnel}.p50", "us")
        row(f"rtt.{tunnel}.p99", "us")
        if datapath == "userspace":
            joining = each([s for s in ready if not isinstance(s, Switch)], "cards", lambda s: as_cards(s, True))
            for _ in rounds(options.runs, longest):
                for system in joining:
                    take(system, f"tcp.{tunnel}.gro", lambda: tcp(*system.machines, MACHINES[1][2], seconds))
            each(joining, "cables", lambda s: as_cards(s, False))
            row(f"tcp.{tunnel}.gro", "Gbit/s")
