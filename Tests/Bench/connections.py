# SPDX-License-Identifier: Apache-2.0
"""New connections between two hosts, through firewalls that let only the client open them.

Systems take short turns. Besides the rate, each row has the processor time of the whole computer for a connection, and the SYNs and
SYN-ACKs that were lost or repeated. Through NAT and a virtual address, the peers' figures are those without translation.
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
from hosts import MACHINES, TRAFFIC, LinuxBridge, Selvage, Switch
from openvswitch import OpenVSwitch

(_, CLIENT_MAC, CLIENT), (_, SERVER_MAC, SERVER) = MACHINES
FAR, VIRTUAL = "10.0.9.2", "10.0.8.1"
SCANNER = Path(__file__).parent / "../System/Lab/tracking.py"
NGINX = """daemon off; master_process off; pid {0}/nginx.pid; events {{ worker_connections 1000; }}
http {{ access_log off; keepalive_timeout 0; server {{ listen 80; return 200 hello; }} }}"""


class Firewall(Selvage):
    MANIFEST = """
tunnel: {tunnel}
hosts: {{ n1: {{ address: 192.0.2.1 }}, n2: {{ address: 192.0.2.2 }} }}
tenants:
  t:
    limits: {{ connections: 1000000, connectionsPerPort: 1000000, translations: 500000, translationsPerPort: 500000 }}
    securityGroups: {{ client: {{}}, server: {{ in: [{{ group: client }}] }} }}
    pools: {{ www: {{ members: [{{ address: 10.0.9.2 }}] }} }}
    bridges:
      b:
        ports:
          a: {{ host: n1, interface: pa, mac: "0e:00:00:00:00:0a", address: 10.0.0.1/24, security: client }}
          b: {{ host: n2, interface: pb, mac: "0e:00:00:00:00:0b", address: 10.0.0.2/24, security: server }}
      far: {{ ports: {{ c: {{ host: n2, interface: pc, mac: "0e:00:00:00:00:0c", address: 10.0.9.2/24, security: server }} }} }}
    routers:
      r:
        links: [{{ bridge: b, address: 10.0.0.254/24 }}, {{ bridge: far, address: 10.0.9.254/24 }}]
        nat: [{{ protocol: tcp, destinationPort: 8100-8199, action: "snat 10.0.9.100-10.0.9.107" }}]
        vips: [{{ address: 10.0.8.1, port: 8200-8299, pool: www }}]
"""

    def __init__(self, work, binary, datapath, name):
        super().__init__(work, binary, datapath, "c" + name[0])
        self.name, self.far = name, f"c{name[0]}3-m"

    def make_hosts(self):
        super().make_hosts()
        machine(self.far, self.hosts[1], "pc", "0e:00:00:00:00:0c", f"{FAR}/24", "10.0.9.254")
        run("ip", "-n", self.machines[0], "route", "add", "default", "via", "10.0.0.254")

    def secure(self):
        wait_for(lambda: reaches(self.machines[0], FAR), 20, "a path through the router")


def processor_seconds():
    user, nice, system, _, _, hard, soft = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + hard + soft) / os.sysconf("SC_CLK_TCK")


def repeated_syns(place):
    names, values = (line.split() for line in inside(place, "cat", "/proc/net/netstat").splitlines()[:2])
    return int(values[names.index("TCPSynRetrans")])


def start(system):
    system.start()
    system.connect("vxlan")
    system.secure()
    client, server = system.machines
    wait_for(lambda: reaches(client, SERVER), 20, f"a path through {system.name}")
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

    def exchanges(address, first_port):
        def load(system, turn):
            is_far = address != SERVER and isinstance(system, Firewall)
            server, target = (system.far, address) if is_far else (system.machines[1], SERVER)
            places = "--from", f"/run/netns/{system.machines[0]}", "--to", f"/run/netns/{server}"
            port = str(first_port + turn)
            return int(run(tool, "exchanges", *places, "--destination", target, "--port", port, "--seconds", "1")), 0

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
        "connections.scanned": beside_scan,
        "connections.observed": observed,
        "connections.snat": exchanges(FAR, 8100),
        "connections.vip": exchanges(VIRTUAL, 8200),
        "connections.http": requests,
        "newflows.vxlan": handshakes,
    }


def measure(system, load, turn):
    places = (*system.machines, system.far) if isinstance(system, Firewall) else system.machines
    repeated = sum(map(repeated_syns, places))
    began = processor_seconds()
    count, lost = load(system, turn)
    microseconds = (processor_seconds() - began) * 1e6 / max(count, 1)
    return count, microseconds, lost + sum(map(repeated_syns, places)) - repeated


def connections(options, work, datapath="userspace", prefix="hosts"):
    work = f"{work}/connections"
    systems = [Firewall(work, options.selvage, datapath, "selvage"), LinuxBridge(work)]
    if options.before:
        systems.append(Firewall(work, options.before, datapath, "before"))
    if OpenVSwitch.missing():
        note("no peer: openvswitch-switch missing")
    else:
        # With the kernel's datapath it needs conntrack zones, which User-Mode Linux lacks.
        systems.append(Switch(work, "netdev"))
    for system in systems:
        start(system)
    for name, load in loads(options.tool).items():
        taken = defaultdict(list)
        for turn in range(2 * options.runs - 1):
            for system in systems:
                with attempt(f"{prefix}.{name} of {system.name}"):
                    taken[system].append(measure(system, load, turn))
        for column, (suffix, unit, summary) in enumerate([("", "1/s", middle), (".cpu", "us", middle), (".lost", "SYNs", sum)]):
            ours, *peers = ((system.name, summary(row[column] for row in taken[system])) for system in systems)
            result(f"{prefix}.{name}{suffix}", ours[1], unit, others=peers)
