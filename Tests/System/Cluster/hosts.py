"""Hosts as network namespaces on one switch, each with a real node, and machines behind their interfaces."""
import os
import subprocess
import sys

from cluster import DATAPATH, Cluster, Refused, wait_for


def isolate():
    """Runs the script again as root of a network of its own, which may make others."""
    if "SELVAGE_ISOLATED" not in os.environ:
        os.environ["SELVAGE_ISOLATED"] = "1"
        os.execvp("unshare", ["unshare", "--user", "--map-root-user", "--net", sys.executable, *sys.argv])
    for command in "link set lo up", "link add switch type bridge", "link set switch up":
        subprocess.run(["ip", *command.split()], check=True)


class Place:
    """A network namespace that lives as long as a process in it."""

    def __init__(self):
        self.process = subprocess.Popen(["unshare", "--net", "sleep", "infinity"], stdin=subprocess.DEVNULL)
        own, other = "/proc/self/ns/net", f"/proc/{self.process.pid}/ns/net"
        wait_for(lambda: os.readlink(own) != os.readlink(other), 10, "a namespace")
        self.run("ip", "link", "set", "lo", "up")

    def command(self, *command):
        return ["nsenter", "--target", str(self.process.pid), "--net", "--", *command]

    def run(self, *command, timeout=60):
        done = subprocess.run(self.command(*command), capture_output=True, text=True, timeout=timeout, stdin=subprocess.DEVNULL)
        if done.returncode:
            raise Refused(done.returncode, done.stderr + done.stdout)
        return done.stdout.strip()

    def cable(self, interface, other, far):
        """A cable to another place."""
        subprocess.run(["ip", "link", "add", interface, "netns", str(self.process.pid), "type", "veth", "peer", "name", far,
                        "netns", str(other.process.pid if other else os.getpid())], check=True)
        self.run("ip", "link", "set", interface, "up")

    def end(self):
        self.process.kill()
        self.process.wait()


class Hosts(Cluster):
    """A cluster whose nodes are hosts 192.0.2.1, .2, ... with the ports and tunnels of real ones."""

    def __init__(self, binary, directory, datapath=DATAPATH):
        super().__init__(binary, directory)
        self.places, self.datapath = {}, datapath

    def place(self, name):
        if name not in self.places:
            number = len(self.places) + 1
            place = self.places[name] = Place()
            place.cable("eth0", None, f"to-{name}")
            subprocess.run(["ip", "link", "set", f"to-{name}", "master", "switch", "up"], check=True)
            place.address = f"192.0.2.{number}"
            place.run("ip", "address", "add", f"{place.address}/24", "dev", "eth0")
        return ["--name", name, "--address", self.places[name].address, "--data", self.data(name)]

    def run(self, *arguments, timeout=60):
        """What founds or joins does so on its host."""
        if "--name" not in arguments:
            return super().run(*arguments, timeout=timeout)
        return self.places[arguments[arguments.index("--name") + 1]].run(self.binary, *arguments, timeout=timeout)

    def start(self, name, *more, wait=True):
        log = open(f"{self.directory}/{name}.log", "a")
        command = self.places[name].command(
            self.binary, "node", "--data", self.data(name), "--socket", self.socket(name), "--datapath", self.datapath, *more)
        self.processes[name] = subprocess.Popen(command, stdout=log, stderr=log, stdin=subprocess.DEVNULL)
        if wait:
            wait_for(lambda: self.get(name, "/healthz")[0] == 200, 20, f"{name} answers")

    def machine(self, host, interface, mac, address):
        """A machine behind an interface of a host, with a MAC that nobody was told of."""
        machine = Place()
        machine.cable("eth0", self.places[host], interface)
        self.places[host].run("ip", "link", "set", interface, "up")
        machine.run("ip", "link", "set", "eth0", "address", mac, "mtu", "1400")
        machine.run("ip", "address", "add", address, "dev", "eth0")
        self.places[f"machine {interface}"] = machine
        return machine

    def stop(self):
        try:
            super().stop()
        finally:
            for place in self.places.values():
                place.end()
