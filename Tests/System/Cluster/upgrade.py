#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Three hosts that are upgraded one after the other while they are written to and connections and pings go through them.

    upgrade.py BINARY [OLDER BINARY]       in the environment: TUNNEL (vxlan), DATAPATH (userspace)

With an older binary, all hosts also go back to it and are upgraded again. A newer format can't be enabled before all hosts are
new, and the older command still works afterwards. Without one, each node is restarted as it is. What was acknowledged is there,
once, whatever ran where. No ping is lost, except with the userspace engine while the node at one of its ends restarts.
"""
import os
import subprocess
import sys
import tempfile
import threading

from cluster import Refused, wait_for
from formats import command_format
from hosts import Hosts, isolate
from old_commands import use_old_command
from pings import Pings

NODES = ("n1", "n2", "n3")
ECHO = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../Lab/echo.py")
TUNNEL, DATAPATH = os.environ.get("TUNNEL", "vxlan"), os.environ.get("DATAPATH", "userspace")
# Writes of each step, and the time for a step. User-Mode Linux has one slow processor for all nodes and the writer.
WRITES, SECONDS = (10, 120) if DATAPATH == "kernel" else (50, 30)
NETWORK = f"tunnel: {TUNNEL}" + """
tenants:
  t:
    securityGroups: { ping: { in: [{ protocol: icmp }] } }
    bridges:
      b: {}
      web:
        subnet: 10.0.1.0/24
        ports: { one: {}, two: {}, guarded: { mac: "52:54:00:00:00:02", address: 10.0.1.12/24, security: ping } }
"""
# Pings between the machines of two hosts, by their names.
pings = {}


def begin(step, restarting=None):
    for hosts, stream in pings.items():
        stream.begin(step, may_lose=DATAPATH == "userspace" and restarting in hosts)


class Writer(threading.Thread):
    """Makes ports by all nodes in turn until it is ended."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster, self.written, self.unsure, self.ended = cluster, [], [], threading.Event()
        self.start()

    def run(self):
        number = 0
        while not self.ended.is_set():
            number += 1
            name = f"p{number}"
            try:
                status = self.cluster.request(NODES[number % 3], "PUT", f"/v1/ports/t/b/{name}", {}, timeout=8)[0]
                (self.written if status in (200, 201) else self.unsure).append(name)
            except OSError:
                self.unsure.append(name)

    def goes_on(self, what):
        before = len(self.written)
        wait_for(lambda: len(self.written) > before + WRITES, SECONDS, f"writes go on {what}")

    def end(self):
        self.ended.set()
        self.join()


def restart(c, name, binary):
    """As a service manager does it; n3's node is killed."""
    begin(f"{name} restarts as {binary}", restarting=name)
    if name != "n3":
        c.processes[name].terminate()
        c.processes[name].wait(20)
    c.kill(name)
    c.binary = binary
    c.start(name, wait=False)
    try:
        wait_for(lambda: c.get(name, "/readyz")[0] == 200, SECONDS, f"{name} is back")
    except AssertionError as error:
        raise AssertionError(f"{error}; its log:\n{c.log(name)[-2000:]}") from None
    begin(f"{name} runs as {binary}")


def ports(c, name):
    """Names of the ports that the writer made, as a node knows them."""
    found, after = set(), ""
    while True:
        page = c.get(name, f"/v1/ports?device=t/b&limit=5000{after}")[1]
        found.update(item["name"].rsplit("/", 1)[1] for item in page["items"])
        if not page.get("next"):
            return found
        after = f"&after={page['next']}"


def refused(c, node, word):
    """The upgrade can't be finished yet, and the answer names the reason."""
    try:
        c.ask(node, "cluster", "upgrade", "--yes")
    except Refused as refusal:
        assert word in refusal.text, f"refused, but not for {word}: {refusal.text}"
        return
    raise AssertionError(f"the upgrade was finished in spite of {word}")


def roll(c, writer, machine, binary, changes_format=False):
    """Replaces the nodes one after the other, with leaders of both versions."""
    version = subprocess.run([binary, "--version"], capture_output=True, text=True, check=True).stdout.strip()
    for name in NODES:
        restart(c, name, binary)
        writer.goes_on(f"with {name} as {version}")
        wait_for(lambda: {n["name"]: n["version"] for n in c.status("n1")["nodes"]}[name] == version, 20, f"{name} tells its version")
        if name == "n1":
            # n1 has a machine, so the node before left a stand-in.
            answers = machine.run("ping", "-c", "3", "-i", "0.2", "-w", "5", "10.0.1.13")
            assert "DUP" not in answers, "the stand-in forwards beside the node"
        if name == "n2" and changes_format:
            refused(c, "n1", "n3 runs")
        if name != NODES[-1]:
            c.ask(name, "cluster", "transfer", name)
            writer.goes_on(f"with {name} as leader")


def upgrade(c, writer, machine, new, old, changes_format):
    roll(c, writer, machine, new, changes_format)
    assert bool(c.status("n1").get("upgrade")) == changes_format, "an upgrade must be pending exactly if it brings a newer format"
    if old != new:
        roll(c, writer, machine, old)
        roll(c, writer, machine, new)
    # n2 leads, and n1 has had no reason to connect to the new n3.
    begin("the upgrade is finished")
    c.ask("n1", "cluster", "upgrade", "--yes")
    writer.goes_on("when the upgrade is finished")


def main(new, old):
    # This starts two more nodes, for which a guest has no CPU time once the cluster is under load.
    changes_format = command_format(old) < command_format(new)
    with tempfile.TemporaryDirectory(prefix="selvage-upgrade-") as directory:
        c = Hosts(old, directory, DATAPATH)
        echoes = []
        try:
            c.found("n1")
            for name in NODES[1:]:
                c.join(name, "n1")
            wait_for(lambda: sum(r == "voter" for r in c.roles("n1").values()) == 3, 20, "three voters")
            one = c.machine("n1", "tap1", "52:54:00:00:00:01", "10.0.1.11/24")
            two = c.machine("n3", "tap3", "52:54:00:00:00:03", "10.0.1.13/24")
            guarded = c.machine("n2", "tap2", "52:54:00:00:00:02", "10.0.1.12/24")
            open(f"{directory}/net.yaml", "w").write(NETWORK)
            c.ask("n1", "apply", f"{directory}/net.yaml")
            c.ask("n1", "bind", "t/web/one", "n1", "tap1", "--wait")
            c.ask("n1", "bind", "t/web/two", "n3", "tap3", "--wait")
            c.ask("n1", "bind", "t/web/guarded", "n2", "tap2", "--wait")
            for first, second, machine in (1, 2, one), (2, 3, guarded), (3, 1, two):
                if DATAPATH == "kernel":
                    # ARP needs the node.
                    for other in {1, 2, 3} - {first}:
                        machine.run(*f"ip neighbor replace 10.0.1.1{other} lladdr 52:54:00:00:00:0{other} dev eth0".split())
                pings[f"n{first}", f"n{second}"] = Pings(machine, f"10.0.1.1{second}", f"{directory}/pings-{first}-{second}")
            begin("all nodes are old")
            # The replies to the guarded machine pass its security group only while the connection is tracked.
            for client, server, address in (one, two, "10.0.1.13"), (guarded, one, "10.0.1.11"):
                echoes.append(subprocess.Popen(server.command(sys.executable, ECHO, "serve"), stdout=subprocess.PIPE, text=True))
                assert echoes[-1].stdout.readline() == "ready\n"
                echoes.append(subprocess.Popen(client.command(sys.executable, ECHO, "talk", address, "3600"), stdout=subprocess.PIPE, text=True))
                assert echoes[-1].stdout.readline() == "connected\n", "the machines don't reach each other"
            writer = Writer(c)
            upgrade(c, writer, one, new, old, changes_format)
            writer.end()
            assert all(process.poll() is None for process in echoes), "a connection ended"
            one.run("ping", "-c", "3", "-i", "0.2", "-W", "2", "10.0.1.13")
            for name in NODES:
                wait_for(lambda: c.get(name, "/readyz")[0] == 200, 20, f"{name} has all")
                found = ports(c, name)
                lost = set(writer.written) - found
                assert not lost, f"{name} has lost {sorted(lost)[:5]} of {len(writer.written)}"
                assert found <= set(writer.written) | set(writer.unsure), "there is what nobody wrote"
            alarms = c.status("n1").get("alarms", [])
            assert not alarms, f"alarms: {alarms}"
            if old != new:
                begin("the old command is used")
                use_old_command(old, new, directory, "n1")
            sent, lost = map(sum, zip(*(stream.finish() for stream in pings.values())))
            print(f"{DATAPATH} engine, {TUNNEL}: of {sent} pings {lost} were lost while their own hosts' nodes restarted, and no others")
            print(f"{len(writer.written)} acknowledged writes, {len(writer.unsure)} unsure, and two connections while all nodes were "
                  f"replaced{', went back and were replaced again' if old != new else ''}: nothing lost")
            print("1 passed, 0 failed")
        finally:
            for stream in pings.values():
                stream.end()
            for process in echoes:
                process.kill()
                process.wait()
            c.stop()


isolate()
main(os.path.abspath(sys.argv[1]), os.path.abspath(sys.argv[2] if len(sys.argv) > 2 else sys.argv[1]))
