#!/usr/bin/python3
"""Hosts get other addresses, by the commands of docs/how-to/renumbering.md.   renumber.py BINARY [full | PART...]

The parts are alarm, page, mistakes, absent and alone. The first two run by default, all with `full`.
"""
import http.client
import os
import re
import shlex
import sys
import tempfile
import time

from checks import check, finish, refused
from cluster import wait_for
from hosts import Hosts, isolate
from servers import blocks, page

NAMES = ["n1", "n2", "n3"]
NETWORK = """
tenants:
  t:
    securityGroups: { all: { in: [{ protocol: icmp }] } }
    bridges:
      web: { subnet: 10.0.1.0/24, ports: { %s } }
"""


class Site(Hosts):
    """Hosts with a machine each. A security group makes answers depend on shared flow state."""

    def __init__(self, directory, names=NAMES):
        super().__init__(BINARY, directory)
        self.names, self.machines, self.changes = names, {}, 0

    def build(self):
        self.found("n1")
        for name in self.names[1:]:
            self.join(name, "n1")
        ports = []
        for number, name in enumerate(self.names, 1):
            mac, address = f"52:54:00:00:00:0{number}", f"10.0.1.1{number}"
            self.machines[name] = self.machine(name, f"tap{number}", mac, f"{address}/24"), address
            ports.append(f"{name}: {{ address: {address}/24, mac: '{mac}', security: all, host: {name}, interface: tap{number} }}")
        with open(f"{self.directory}/net.yaml", "w") as file:
            file.write(NETWORK % ", ".join(ports))
        wait_for(lambda: self.ask("n1", "apply", f"{self.directory}/net.yaml", "--wait"), 30, "the network")
        wait_for(lambda: set(self.roles("n1").values()) == {"voter"}, 30, "all nodes vote")
        self.works({name: self.places[name].address for name in self.names})

    def type(self, name, line):
        """Runs a line of the page on a host. The test stands in for systemd."""
        if line == "systemctl stop selvage":
            # A stand-in would outlive the test.
            return self.kill(name) if name in self.processes else None
        if line == "systemctl start selvage":
            # Hosts would otherwise send to the old holder of an address for half a minute.
            for other in self.names:
                self.places[other].run("ip", "neighbor", "flush", "all")
            return self.start(name)
        if not line.startswith("selvage "):
            return self.places[name].run("sh", "-ec", line)
        place = ["--data", self.data(name)] if "renumber" in line else ["--socket", self.socket(name)]
        return self.places[name].run(self.binary, *shlex.split(line)[1:], *place)

    def move(self, name, address, line=None):
        self.type(name, "systemctl stop selvage")
        self.type(name, f"ip -4 address flush dev eth0; ip address add {address}/24 dev eth0")
        if line:
            self.type(name, f"selvage cluster renumber {line}")

    def boot(self, *names):
        for name in names:
            self.type(name, "systemctl start selvage")

    def alarms(self, name):
        return " ".join(f"{alarm['cause']}: {alarm['remedy']}" for alarm in self.get(name, "/v1/node/status")[1].get("alarms", [])
                        if alarm["kind"] == "address")

    def reach(self, names):
        for first, second in zip(names, names[1:] + names[:1]):
            machine, address = self.machines[first][0], self.machines[second][1]
            wait_for(lambda machine=machine, address=address: machine.run("ping", "-c1", "-W0.3", address), 20, f"a ping from {first} to {second}")

    def has(self, name, addresses, tunnels):
        """Whether a node has these addresses of nodes and of tunnels."""
        status, answer = self.get(name, "/v1/cluster")
        found = {node["name"]: (node["peerAddress"], node["apiAddress"]) for node in answer["nodes"]} if status == 200 else {}
        hosts = {host: f"[{address}]" if ":" in address else address for host, address in addresses.items()}
        table = self.ask(name, "get", "hosts", "--stale")
        return (all(found.get(host) == (f"{address}:7420", f"{address}:7421") for host, address in hosts.items())
                and all(re.search(rf"^{host} .*\b{re.escape(address)}\b", table, re.MULTILINE) for host, address in tunnels.items()))

    def is_certified(self, name, address):
        """Whether a client that checks the node's certificate reaches it at an address."""
        host = f"[{address}]" if ":" in address else address
        return self.places[name].run("curl", "-sSf", "--noproxy", "*", "--cacert", f"{self.data(name)}/authorities.pem", f"https://{host}:7421/healthz")

    def works(self, addresses, tunnels=None):
        """Waits until the running nodes have the addresses, take changes, hear each other, and their machines talk."""
        running = sorted(self.processes)
        for name in running:
            wait_for(lambda name=name: self.has(name, addresses, tunnels or addresses), 30, f"{name} has {addresses}")
        began = time.monotonic()
        for name in running:
            wait_for(lambda name=name: self.change(name), 30, f"a change by {name}")
            wait_for(lambda name=name: self.hears(name, running, began), 30, f"{name} gets datagrams of all")
            wait_for(lambda name=name: not self.alarms(name), 10, f"{name} has no alarm")
            wait_for(lambda name=name: self.is_certified(name, addresses[name]), 30, f"a certificate of {name}")
        self.reach(running)

    def change(self, name):
        self.changes += 1
        with open(f"{self.directory}/change.yaml", "w") as file:
            file.write(f"tenants: {{ other: {{ bridges: {{ b{self.changes}: {{}} }} }} }}")
        return self.ask(name, "apply", f"{self.directory}/change.yaml")

    def hears(self, name, running, since):
        peers = self.get(name, "/v1/node/replication")[1]["peers"]
        return all(peer.get("heardSeconds", 1e9) < time.monotonic() - since for peer in peers if peer["name"] in running)


def alarm(site):
    site.move("n3", "192.0.2.33")
    site.boot("n3")
    wait_for(lambda: "selvage cluster renumber n3=ADDRESS" in site.ask("n3", "status", "--host", "n3"), 10, "an alarm that names the command")
    check("a node that starts without its address names the command", "192.0.2.3:" in site.alarms("n3") and not site.alarms("n1"))
    site.type("n3", "ip -4 address flush dev eth0; ip address add 192.0.2.3/24 dev eth0")
    check("the alarm ends when the address is back", wait_for(lambda: not site.alarms("n3"), 10, "the end of the alarm"))


def play(site):
    addresses = {name: site.places[name].address for name in NAMES}
    tunnels = dict(addresses)
    examples = blocks(page("docs/how-to/renumbering.md"))
    assert len(examples) >= 4
    for _, text in examples:
        for prompt, line in re.findall(r"^(\w+)\$ (.*)", text, re.MULTILINE):
            for name in NAMES if prompt == "all" else [prompt]:
                site.type(name, line)
        line = re.search(r"selvage cluster renumber (.*)", text)[1]
        for is_tunnel, name, address in re.findall(r"(--tunnel )?(\w+)=(\S+)", line):
            if not is_tunnel:
                addresses[name] = address
            if ":" not in address:
                tunnels[name] = address
        site.works(addresses, tunnels)
        check(f"renumbering.md: {line[:60]}")
    for name in NAMES:
        site.kill(name)
    site.boot(*NAMES)
    site.works(addresses, tunnels)
    check("the addresses outlast a crash of all nodes")


def mistakes(site):
    def renumber(line):
        return lambda: site.type("n3", f"selvage cluster renumber {line}")

    def identity():
        with open(f"{site.data('n3')}/node.json") as file:
            return file.read()

    refused("a running node isn't renumbered", "stop it first", 1, renumber("n3=192.0.2.3"))
    site.move("n3", "192.0.2.13")
    before = identity()
    refused("an address that the host lacks is refused", "192.0.2.31, which is not on any interface", 1, renumber("n3=192.0.2.31"))
    refused("so is a line that forgets this host", "192.0.2.3, which is not on any interface", 1, renumber("n2=192.0.2.12"))
    refused("an unknown host", "no such node", 1, renumber("n3=192.0.2.13 n4=192.0.2.14"))
    refused("an unknown zone", "no tunnel address in zone", 1, renumber("n3=192.0.2.13 --tunnel n3/far=192.0.2.13"))
    refused("one address for two hosts", "would both have", 1, renumber("n3=192.0.2.13 n1=192.0.2.13"))
    for line in "", "n3", "n3=", "=192.0.2.13", "n3=0.0.0.0", "n3=192.0.2.13 n3=192.0.2.14":
        refused(f"the line '{line}'", "Usage", 64, renumber(line))
    refused("a tunnel address of the other family", "keep the family", 1, renumber("--tunnel n3=2001:db8::3"))
    check("none of these changed anything", identity() == before)

    renumber("n3=192.0.2.31 --any-address")()
    site.boot("n3")
    wait_for(lambda: "renumber again" in site.alarms("n3"), 15, "an alarm")
    old = {"n1": "192.0.2.1", "n2": "192.0.2.2", "n3": "192.0.2.3"}
    check("an address that doesn't work raises an alarm, and isn't stored", site.has("n1", old, old))
    site.kill("n3")
    renumber("n3=192.0.2.13 n1=192.0.2.91")()
    site.boot("n3")
    site.works({**old, "n3": "192.0.2.13"})
    check("a second call corrects it, and a wrong address of another host does no harm")


def absent(site):
    # n3 has the address that n1 gets, and stays off.
    first = {"n1": "192.0.2.3", "n2": "192.0.2.1", "n3": "192.0.2.2"}
    line = " ".join(f"{name}={address}" for name, address in first.items())
    for name, address in first.items():
        site.move(name, address, None if name == "n3" else line)
    site.boot("n1", "n2")
    site.works(first)
    check("hosts pass their addresses on while one of them is off")
    site.type("n3", f"selvage cluster renumber {line}")
    site.boot("n3")
    site.works(first)
    check("that host follows later")

    site.kill("n3")
    second = {**first, "n1": "192.0.2.21", "n2": "192.0.2.22"}
    for name in "n1", "n2":
        site.move(name, second[name], "n1=192.0.2.21 n2=192.0.2.22")
    site.boot("n1", "n2")
    site.works(second)
    site.boot("n3")
    site.works(second)
    check("a host that was off and keeps its address needs no command")

    site.ask("n1", "cluster", "demote", "n3")
    wait_for(lambda: site.roles("n3")["n3"] == "learner" and site.roles("n1")["n3"] == "learner", 20, "a learner")
    third = {name: f"198.51.100.{number}" for number, name in enumerate(NAMES, 1)}
    for name, address in third.items():
        site.move(name, address, " ".join(f"{name}={address}" for name, address in third.items()))
    site.boot("n1", "n3")
    site.reach(["n1", "n3"])
    check("machines talk at the new addresses without a majority", site.leader() is None)
    site.boot("n2")
    site.works(third)
    check("and the cluster stores them when it has one")

    site.ask("n1", "cluster", "demote", "n2")
    wait_for(lambda: site.roles("n1")["n2"] == "learner", 20, "a second learner")
    fourth = {**third, "n2": third["n3"], "n3": third["n2"]}
    for name in "n2", "n3":
        site.move(name, fourth[name], f"n2={fourth['n2']} n3={fourth['n3']}")
    site.boot("n2", "n3")
    site.works(fourth)
    check("learners swap their addresses")


def alone(site):
    site.move("n1", "198.51.100.1", "n1=198.51.100.1")
    site.boot("n1")
    site.works({"n1": "198.51.100.1"})
    check("a cluster of one host gets another address")
    site.kill("n1")
    site.type("n1", "selvage cluster renumber n1=203.0.113.1 --tunnel n1=198.51.100.1 --any-address")
    site.boot("n1")
    wait_for(lambda: site.has("n1", {"n1": "203.0.113.1"}, {"n1": "198.51.100.1"}), 20, "the address of a NAT")
    site.type("n1", "ip -4 address flush dev eth0")
    text = wait_for(lambda: site.alarms("n1"), 10, "an alarm")
    check("behind NAT only a lost tunnel address raises the alarm", "--tunnel n1/default=ADDRESS" in text and "203.0.113.1" not in text)


def run(parts, names=NAMES):
    if not parts:
        return
    with tempfile.TemporaryDirectory(prefix="renumber-") as directory:
        site = Site(directory, names)
        try:
            site.build()
            for part in parts:
                part(site)
        except (AssertionError, OSError, http.client.HTTPException):
            for name in names:
                print(f"--- {name}\n{site.log(name)[-2500:]}")
            raise
        finally:
            site.stop()
            # The kernel removes the links of a namespace only some time after its end.
            for name in site.names:
                os.system(f"ip link del to-{name} 2>/dev/null")


isolate()
BINARY = os.path.abspath(sys.argv[1])
wanted = sys.argv[2:] or ["alarm", "page"]


def chosen(**parts):
    return [part for name, part in parts.items() if name in wanted or "full" in wanted]


run(chosen(alarm=alarm, page=play))
run(chosen(mistakes=mistakes))
run(chosen(absent=absent))
run(chosen(alone=alone), ["n1"])
finish()
