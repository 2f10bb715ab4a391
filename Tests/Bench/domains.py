# SPDX-License-Identifier: Apache-2.0
"""Connections and DNS lookups through a security group with `domains`, against the same group with an address rule."""
import subprocess
import sys
from functools import partial
from pathlib import Path

from connections import Firewall
from harness import daemon, inside, reaches, run, wait_for
from hosts import UNDERLAY
from turns import compare

LOOKUPS = Path(__file__).with_name("lookups.py")
GATEWAY, SERVER = "10.0.0.254", "100.96.0.1"
MANIFEST = """
hosts: {{ n1: {{ address: 192.0.2.1 }}, n2: {{ address: 192.0.2.2 }} }}
tenants:
  t:
    securityGroups:
      client: {{ out: [{{ protocol: icmp, network: 100.96.0.1 }}, {{ protocol: tcp, {rule} }}] }}
      server: {{ in: [{{ group: client }}] }}
    bridges:
      b:
        subnet: 10.0.0.0/24
        dns: {{ forward: 192.0.2.1 }}
        ports: {{ a: {{ host: n1, interface: pa, mac: "0e:00:00:00:00:0a", address: 10.0.0.1/24, security: client }} }}
      far:
        ports:
          c: {{ host: n2, interface: p2, mac: "0e:00:00:00:09:02", address: 10.0.9.2/24, security: server, allowed: 100.96.0.1 }}
    routers:
      r:
        links: [{{ bridge: b, address: 10.0.0.254/24 }}, {{ bridge: far, address: 10.0.9.254/24 }}]
        routes: [{{ to: default, via: 10.0.9.2 }}]
"""


def start(system, rule):
    system.start()
    system.cluster.apply(MANIFEST.format(rule=rule), "--wait")
    run("ip", "-n", system.members[0], "address", "add", SERVER, "dev", "lo")
    daemon(["ip", "netns", "exec", system.hosts[0], sys.executable, LOOKUPS, "serve", UNDERLAY[0], SERVER], subprocess.DEVNULL)
    wait_for(lambda: ":53 " in inside(system.hosts[0], "ss", "-Hlun"), 20, "the DNS server")
    wait_for(partial(reaches, system.machines[0], SERVER), 20, f"a path through {system.name}")
    return system


def domains(options, work, datapath="userspace", prefix="hosts"):
    def lookups(system, pattern, turn):
        return float(inside(system.machines[0], sys.executable, LOOKUPS, "ask", GATEWAY, pattern.replace("TURN", str(turn))))

    def exchanges(system, turn):
        places = f"--from=/run/netns/{system.machines[0]}", f"--to=/run/netns/{system.members[0]}"
        return int(run(options.tool, "exchanges", *places, "--destination", SERVER, "--port", str(8000 + turn), "--seconds", "1"))

    by_address = f"network: {SERVER}"
    rules = [("selvage", options.selvage, 'domains: "*.example.org"'), ("address-rule", options.selvage, by_address)]
    if options.before:
        rules.append(("before", options.before, by_address))
    systems = [start(Firewall(f"{work}/domains", binary, datapath, name), rule) for name, binary, rule in rules]
    lookups(systems[0], "www.example.org", 0)
    compare("domains.connections", "1/s", {system.name: partial(exchanges, system) for system in systems}, prefix)
    for name, pattern in ("cached", "www.example.org"), ("forwarded", "n{}.tTURN.example.org"):
        compare(f"domains.lookup.{name}", "us", {system.name: partial(lookups, system, pattern) for system in systems}, prefix)


kernel_domains = partial(domains, datapath="kernel", prefix="kernel.icount")
