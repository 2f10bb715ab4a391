# SPDX-License-Identifier: Apache-2.0
"""New connections between two hosts, through firewalls that let only the client open them.

Systems take short turns. Besides the rate, each row has the processor time of the whole computer for a connection, and the SYNs and
SYN-ACKs that were lost or repeated. The first peer is Linux routing over VXLAN, with conntrack and nftables' NAT.
"""
import json
import os
import re
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path

from harness import (
    attempt,
    daemon,
    inside,
    machine,
    middle,
    note,
    reaches,
    result,
    run,
    wait_for,
)
from hosts import MACHINES, TRAFFIC, UNDERLAY, Selvage, Switch, System
from openvswitch import OpenVSwitch

(_, CLIENT_MAC, CLIENT), (_, SERVER_MAC, SERVER) = MACHINES
FAR, VIRTUAL = "10.0.9.2", "10.0.8.1"
SCANNER = Path(__file__).parent / "../System/Lab/tracking.py"
NGINX = """daemon off; master_process off; pid {0}/nginx.pid; events {{ worker_connections 1000; }}
http {{ access_log off; keepalive_timeout 0; server {{ listen 80; return 200 hello; }} }}"""


class WithPool(System):
    """Has two more servers behind a router, on the second host."""

    def make_hosts(self):
        super().make_hosts()
        self.members = [f"{self.machines[1]}{number}" for number in (2, 3)]
        for number, name in enumerate(self.members, 2):
            machine(name, self.hosts[1], f"p{number}", f"0e:00:00:00:09:0{number}", f"10.0.9.{number}/24", "10.0.9.254")
        run("ip", "-n", self.machines[0], "route", "add", "default", "via", "10.0.0.254")


class LinuxRouting(WithPool):
    name = "linux-routing"
    FILTER = """table ip filter { chain forward { type filter hook forward priority 0; policy drop;
        ct state established accept; ip saddr { 10.0.0.1, 10.0.7.0/24 } ct state new accept; }; }"""
    # User-Mode Linux lacks nftables' whole ip family, not only its NAT.
    LEGACY_FILTER = """iptables-legacy -P FORWARD DROP; iptables-legacy -A FORWARD -m conntrack --ctstate ESTABLISHED -j ACCEPT
        iptables-legacy -A FORWARD -s 10.0.0.1 -m conntrack --ctstate NEW -j ACCEPT"""
    NAT = """table ip nat {
        chain in { type nat hook prerouting priority -100; ip daddr 10.0.8.1 dnat to numgen inc mod 2 map { 0: 10.0.9.2, 1: 10.0.9.3 }; }
        chain out { type nat hook postrouting priority 100; meta l4proto { tcp, udp } th dport 8100-8199 snat to 10.0.7.100-10.0.7.107; }; }"""

    def __init__(self, work, has_nat):
        super().__init__("cl", work)
        self.has_nat = has_nat

    def start(self):
        self.make_hosts()

    def connect(self, tunnel):
        # Each host answers ARP for all other workloads, with the MAC that generated frames are sent to.
        for own, (port, _, address) in enumerate(MACHINES):
            inside(self.hosts[own], "sh", "-ec", f"""
                sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.proxy_arp=1
                ip link set {port} address {MACHINES[1 - own][1]}; ip route add {address} dev {port}
                ip link add tunnel type {tunnel} id 1 dstport 4789 local {UNDERLAY[own]} remote {UNDERLAY[1 - own]}
                ip link set tunnel up; ip address add 10.1.0.{1 + own}/24 dev tunnel; ip route add default via 10.1.0.{2 - own}""")
        for number in 2, 3:
            run("ip", "-n", self.hosts[1], "route", "add", f"10.0.9.{number}", "dev", f"p{number}")

    def secure(self):
        for host in self.hosts:
            inside(host, *(("nft", self.FILTER) if self.has_nat else ("sh", "-ec", self.LEGACY_FILTER)))
        if self.has_nat:
            inside(self.hosts[0], "nft", self.NAT)


class Firewall(Selvage, WithPool):
    MANIFEST = """
tunnel: {tunnel}
hosts: {{ n1: {{ address: 192.0.2.1 }}, n2: {{ address: 192.0.2.2 }} }}
tenants:
  t:
    limits: {{ connections: 1000000, connectionsPerPort: 1000000, translations: 500000, translationsPerPort: 500000 }}
    securityGroups: {{ client: {{}}, server: {{ in: [{{ group: client }}] }} }}
    pools: {{ www: {{ members: [{{ address: 10.0.9.2 }}, {{ address: 10.0.9.3 }}] }} }}
    bridges:
      b:
        ports:
          a: {{ host: n1, interface: pa, mac: "0e:00:00:00:00:0a", address: 10.0.0.1/24, security: client }}
          b: {{ host: n2, interface: pb, mac: "0e:00:00:00:00:0b", address: 10.0.0.2/24, security: server }}
      far:
        ports:
          c: {{ host: n2, interface: p2, mac: "0e:00:00:00:09:02", address: 10.0.9.2/24, security: server }}
          d: {{ host: n2, interface: p3, mac: "0e:00:00:00:09:03", address: 10.0.9.3/24, security: server }}
    routers:
      r:
        links: [{{ bridge: b, address: 10.0.0.254/24 }}, {{ bridge: far, address: 10.0.9.254/24 }}]
        nat:
          - {{ protocol: tcp, destinationPort: 8100-8199, action: "snat 10.0.9.100-10.0.9.107" }}
          - {{ protocol: udp, destinationPort: 8100-8199, action: "snat 10.0.9.100-10.0.9.107" }}
        vips: [{{ address: 10.0.8.1, port: 8200-8299, pool: www }}, {{ address: 10.0.8.1, protocol: udp, port: [53, 8400-8499], pool: www }}]
"""

    def __init__(self, work, binary, datapath, name):
        super().__init__(work, binary, datapath, "c" + name[0])
        self.name = name

    def secure(self):
        """The manifest has the rules."""


class FirewallWithTimeouts(Firewall):
    MANIFEST = Firewall.MANIFEST + "    timeouts: {{ tcpEstablished: 3600, udp: 120 }}\n"


def processor_seconds():
    user, nice, system, _, _, hard, soft = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + hard + soft) / os.sysconf("SC_CLK_TCK")


def repeated_syns(place):
    names, values = (line.split() for line in inside(place, "cat", "/proc/net/netstat").splitlines()[:2])
    return int(values[names.index("TCPSynRetrans")])


def start(system, with_servers):
    system.start()
    system.connect("vxlan")
    system.secure()
    client, server = system.machines
    targets = (SERVER, FAR, "10.0.9.3") if isinstance(system, WithPool) else (SERVER,)
    wait_for(lambda: all(reaches(client, target) for target in targets), 20, f"a path through {system.name}")
    if not with_servers:
        return
    settings = Path(system.directory, "nginx.conf")
    settings.write_text(NGINX.format(system.directory))
    for command in ["nginx", "-e", "stderr", "-c", settings], [sys.executable, TRAFFIC, "serve"]:
        daemon(["ip", "netns", "exec", server, *command], subprocess.DEVNULL)
    wait_for(lambda: {":80 ", ":7128 "} <= set(re.findall(r":\d+ ", inside(server, "ss", "-Hltn"))), 20, "the servers")


def loads(tool):
    """Each load runs for a second, and returns its connections and those that it knows were lost."""

    def handshakes(system, turn):
        arguments = CLIENT, SERVER, CLIENT_MAC, SERVER_MAC, "1", str(turn)
        taken = json.loads(inside(system.machines[0], sys.executable, TRAFFIC, "connections", *arguments))
        return taken["per_second"], taken["lost"]

    def exchanges(address, first_port, *flags):
        def load(system, turn):
            servers = system.machines[1:] if address == SERVER else system.members
            places = f"--from=/run/netns/{system.machines[0]}", *(f"--to=/run/netns/{server}" for server in servers)
            port = str(53 if first_port == 53 else first_port + turn)
            count = int(run(tool, "exchanges", *places, *flags, "--destination", address, "--port", port, "--seconds", "1"))
            if flags:
                # Nodes sweep UDP entries until these are idle. That belongs to this turn's processor time, and must not slow the next.
                time.sleep(2 if first_port == 53 else 5)
            return count, 0

        return load

    def beside_scan(system, turn):
        """Meanwhile the server scans the closed client, some 8,000 ports a second."""
        command = [sys.executable, SCANNER, "scan", SERVER, CLIENT, "syn", "60000"]
        with subprocess.Popen(["ip", "netns", "exec", system.machines[1], *command]) as scanner:
            try:
                # The scanner's own start takes a whole processor.
                time.sleep(0.4)
                return exchanges(SERVER, 8300)(system, turn)
            finally:
                scanner.kill()

    def observed(system, turn):
        """The same while `observe -f` runs."""
        if system.name != "selvage":
            return beside_scan(system, turn + 50)
        command = [system.cluster.binary, "observe", "-f", "--socket", system.cluster.socket("n1")]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as observer:
            try:
                return beside_scan(system, turn + 50)
            finally:
                assert observer.poll() is None, "observe has ended"
                observer.kill()

    def requests(system, _):
        output = inside(system.machines[0], "wrk", "-t1", "-c32", "-d1", f"http://{SERVER}/")
        return float(re.search(r"Requests/sec: *(\S+)", output)[1]), 0

    return {
        "connections": exchanges(SERVER, 8000),
        "connections.vip": exchanges(VIRTUAL, 8200),
        "connections.scanned": beside_scan,
        "connections.observed": observed,
        "connections.snat": exchanges(FAR, 8100),
        "connections.http": requests,
        "newflows.vxlan": handshakes,
        "connections.vip.dns": exchanges(VIRTUAL, 53, "--udp"),
        # Last, because their entries and rows stay for three minutes.
        "connections.vip.udp": exchanges(VIRTUAL, 8400, "--udp"),
        # UDP to such a port gets no lent block, so this is the slow path.
        "connections.snat.udp": exchanges(FAR, 8100, "--udp"),
    }


def measure(system, load, turn):
    places = (*system.machines, *system.members) if isinstance(system, WithPool) else system.machines
    repeated = sum(map(repeated_syns, places))
    began = processor_seconds()
    count, lost = load(system, turn)
    microseconds = (processor_seconds() - began) * 1e6 / max(count, 1)
    return count, microseconds, lost + sum(map(repeated_syns, places)) - repeated


def connections(options, work, datapath="userspace", prefix="hosts", has_nat=True, is_emulated=False):
    """An emulated guest runs only the loads that need no other programs."""
    work = f"{work}/connections"
    systems = [Firewall(work, options.selvage, datapath, "selvage"), LinuxRouting(work, has_nat)]
    if options.before:
        systems.append(Firewall(work, options.before, datapath, "before"))
    if not is_emulated:
        systems.append(FirewallWithTimeouts(work, options.selvage, datapath, "timeouts"))
    if OpenVSwitch.missing():
        note("no peer: openvswitch-switch missing")
    elif not is_emulated:
        # With the kernel's datapath it needs conntrack zones, which User-Mode Linux lacks.
        systems.append(Switch(work, "netdev"))
    for system in systems:
        start(system, not is_emulated)
    for name, load in loads(options.tool).items():
        needs_nat = "snat" in name or "vip" in name
        if needs_nat and not has_nat or is_emulated and not needs_nat and name != "connections":
            continue
        able = [system for system in systems if isinstance(system, WithPool) or not needs_nat]
        taken = defaultdict(list)
        for turn in range(2 * options.runs - 1):
            for system in able:
                with attempt(f"{prefix}.{name} of {system.name}"):
                    taken[system].append(measure(system, load, turn))
        for column, (suffix, unit, summary) in enumerate([("", "1/s", middle), (".cpu", "us", middle), (".lost", "SYNs", sum)]):
            ours, *peers = ((system.name, summary(row[column] for row in taken[system])) for system in able)
            result(f"{prefix}.{name}{suffix}", ours[1], unit, others=peers)
