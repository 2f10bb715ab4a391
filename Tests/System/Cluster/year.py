#!/usr/bin/python3
"""A year of a cluster on servers with systemd, with nothing but commands of the manual.   year.py BINARY OLD_BINARY"""
import glob
import json
import os
import re
import subprocess
import sys

from checks import check, finish
from cluster import wait_for
from servers import ROOT, Server, blocks, isolate, page, reaches

MANUAL = "".join(page(name) for name in glob.glob("docs/*/*.md", root_dir=ROOT))
# The year begins with the last release, so the network is that of its manual.
RELEASE = next(line.split()[1] for line in page("RELEASES").splitlines() if line[:1].isdigit())
NETWORK = dict(blocks(subprocess.check_output(["git", "show", f"{RELEASE}:docs/tutorials/first-cluster.md"], cwd=ROOT, text=True)))["yaml"]
UPLINK = """
tenants:
  edge:
    routers:
      gw:
        bgp: { as: 65001 }
        ports: { up: { address: 100.64.1.2/30, host: n1, interface: up0, daemon: bird, peers: { address: 100.64.1.1, as: 65002 } } }
      isp:
        bgp: { as: 65002 }
        ports: { up: { address: 100.64.1.1/30, host: n2, interface: up0, daemon: frr, peers: { address: 100.64.1.2, as: 65001 } } }
"""
servers = {}


def on(name, command, text=""):
    """Runs a command, after finding it and its options in the manual."""
    words = command.split()
    head = " ".join(words[:3 if words[1] == "cluster" else 2])
    for part in [head] + [word for word in words if word.startswith("--")]:
        assert part in MANUAL, f"the manual lacks {part}"
    return servers[name].run(command, text)


def rack(name, number, binary):
    servers[name] = Server(binary, f"192.0.2.{number}")
    if binary == old:
        on(name, "make install -f -", subprocess.check_output(["git", "show", f"{RELEASE}:Makefile"], cwd=ROOT, text=True))
    else:
        on(name, "make install")


def start(name):
    on(name, "systemctl enable --now selvage")
    wait_for(lambda: on(name, "selvage get hosts"), 30, f"{name} has a leader")


def join(name, number, sponsor, binary):
    rack(name, number, binary)
    on(name, f"selvage cluster join {on(sponsor, 'selvage cluster token')} --name {name} --address 192.0.2.{number}")
    start(name)
    wait_for(lambda: {node["role"] for node in json.loads(on(name, "selvage cluster list -o json"))} == {"voter"}, 30, f"{name} votes")


def works(what, name="n1"):
    """The machines reach each other, and the cluster takes the next apply without disturbing them."""
    wait_for(lambda: on(name, "selvage apply - --wait", NETWORK + f"      spare{len(what)}: {{}}\n"), 30, "an apply")
    first.run("ip", "neigh", "flush", "all")
    check(what, reaches(first, "10.0.1.12"))


def copy(source, name, path):
    with open(source, "rb") as original, open(f"/proc/{servers[name].init}/root/opt/clone/{path}", "wb") as file:
        file.write(original.read())


isolate()
new, old = map(os.path.abspath, sys.argv[1:3])
rack("n1", 1, old)
on("n1", "selvage cluster init --name n1 --address 192.0.2.1")
start("n1")
join("n2", 2, "n1", old)
join("n3", 3, "n1", old)
on("n1", "selvage apply - --wait", NETWORK)
for name in servers:
    copy(new, name, "new")
    servers[name].run("chmod +x new")
    on(name, "make install BIN=./new")
    on(name, "systemctl daemon-reload")
    on(name, "systemctl restart selvage")
wait_for(lambda: on("n1", "selvage cluster upgrade"), 30, "the end of the upgrade")
first, second = servers["n1"].machine("10.0.1.11"), servers["n2"].machine("10.0.1.12")
on("n1", "selvage bind acme/web/vm1 n1 tap0 --wait")
on("n1", "selvage bind acme/web/vm2 n2 tap0 --wait")
works("founded, joined, applied, upgraded and bound")

servers["n2"].network.run("ip", "link", "set", "tap0", "netns", str(servers["n3"].network.process.pid), "up")
on("n2", "selvage migrate acme/web/vm2 n3")
works("a machine has moved")

servers["n1"].network.cable("up0", servers["n2"].network, "up0")
servers["n2"].network.run("ip", "link", "set", "up0", "up")
on("n1", "selvage apply - --wait", UPLINK)
established = lambda: wait_for(lambda: "established" in on("n2", "selvage bgp status"), 60, "a BGP session")
check("both routing daemons run under the hardened service", established())
for name in servers:
    on(name, "systemctl restart selvage")
established()
on("n1", "selvage apply -", "tenants: { edge: {} }")
on("n1", "selvage state rotate")
works("all nodes have restarted, and get a new secret")

servers["n2"].destroy()
works("a node is lost")
check("status says so", re.search("n2: its node (doesn't answer|isn't responding)", on("n1", "selvage status")))
wait_for(lambda: on("n1", "selvage cluster remove n2"), 30, "the removal")
join("n4", 2, "n1", new)
works("another server has its address")

servers["n3"].destroy()
servers["n4"].destroy()
on("n1", "systemctl stop selvage")
on("n1", "selvage cluster recover --cluster " + re.search(r"--cluster (\w+)", on("n1", "selvage cluster recover 2>&1 || true"))[1])
start("n1")
join("n3", 3, "n1", new)
servers["n3"].machine("10.0.1.12")
works("a majority is lost, and the survivor has recovered")

remote = "selvage get ports --server 192.0.2.3:7421 --ca authorities.pem"
on("n1", "selvage cluster keys create ci --role tenant:acme > ci.key")
on("n1", "selvage cluster certs --rotate")
on("n1", "selvage cluster certs create alice")
on("n1", "selvage cluster certs --rotate --grace-days 0")
wait_for(lambda: len(json.loads(on("n3", "selvage cluster certs -o json"))["authorities"]) == 1, 60, "the end of the rotation")
on("n1", "selvage cluster keys create ci --role tenant:acme --renew > ci.key")
check("clients work", on("n1", f"{remote} --cert alice.crt --key alice.key") == on("n1", f"{remote} --access-key ci.key"))
works("certificates and keys are new")

on("n1", "selvage cluster snapshot save backup.snap")
rack("r1", 11, new)
copy(f"/proc/{servers['n1'].init}/root/opt/clone/backup.snap", "r1", "backup.snap")
servers["n1"].destroy()
servers["n3"].destroy()
on("r1", "selvage cluster snapshot restore backup.snap --name r1 --address 192.0.2.11")
start("r1")
join("n3", 13, "r1", new)
first, second = servers["r1"].machine("10.0.1.11"), servers["n3"].machine("10.0.1.12")
on("r1", "selvage bind acme/web/vm1 r1 tap0 --wait")
on("r1", "selvage delete host n1")
works("a backup is restored elsewhere", "r1")
finish()
