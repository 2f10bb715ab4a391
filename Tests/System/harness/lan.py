"""Hosts with one card each on a LAN, its router, a server beyond that, and containers. All are namespaces of this script."""
import contextlib
import ctypes
import json
import os
import socket
import subprocess
import sys
import tempfile
import threading

import hosts
from cluster import SLOWNESS, Refused

from harness.waiting import wait_until

ROUTER = {4: "192.0.2.254", 6: "2001:db8:2::fe"}
FAR = {4: "198.51.100.10", 6: "2001:db8:100::10"}
# The router plays a provider's metadata service.
METADATA = "169.254.169.254"
LIBC = ctypes.CDLL(None, use_errno=True)


def host_address(number, family=4):
    return f"192.0.2.{number}" if family == 4 else f"2001:db8:2::{number}"


def sh(place, script):
    return place.run("sh", "-ec", script)


def socket_at(place, *arguments):
    """A socket of another namespace."""
    with open("/proc/thread-self/ns/net") as own, open(f"/proc/{place.process.pid}/ns/net") as other:
        assert LIBC.setns(other.fileno(), 0) == 0
        try:
            return socket.socket(*arguments)
        finally:
            assert LIBC.setns(own.fileno(), 0) == 0


def serve(place, name, port, kind=socket.SOCK_STREAM, address="::"):
    """Answers with the name, and the address that it sees. Shutting the returned socket down ends that."""
    server = socket_at(place, socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    server.bind((address, port))

    def answer(client):
        return f"{name} {client[0].removeprefix('::ffff:')}".encode()

    def talk(connection, client):
        with connection, contextlib.suppress(OSError):
            while connection.recv(100):
                connection.sendall(answer(client))

    def keep_serving():
        with server, contextlib.suppress(OSError):
            while kind == socket.SOCK_STREAM:
                threading.Thread(target=talk, args=server.accept(), daemon=True).start()
            while True:
                data, client = server.recvfrom(9000)
                server.sendto(answer(client).ljust(len(data)), client)

    if kind == socket.SOCK_STREAM:
        server.listen()
    threading.Thread(target=keep_serving, daemon=True).start()
    return server


def connect(place, address, port, kind=socket.SOCK_STREAM, source_port=0, seconds=SLOWNESS):
    client = socket_at(place, socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    client.settimeout(seconds)
    client.bind(("", source_port))
    client.connect((address, port))
    return client


def say(client, size=1):
    client.send(b"?" * size)
    return client.recv(9000).decode().strip()


def ask(*arguments, size=1):
    """The answer of `serve`, or None."""
    with contextlib.suppress(OSError), connect(*arguments) as client:
        return say(client, size)
    return None


def answers(expected, *arguments, **options):
    """Waits for an answer that begins like this."""
    return wait_until(lambda: (ask(*arguments, **options) or "").startswith(expected), f"'{expected}' from {arguments[1:]}", 15)


class LAN(hosts.Hosts):
    def build(self, count, far_serves=True, mtu=1500):
        self.hosts = []
        for number in range(1, count + 1):
            self.place(f"n{number}")
            self.hosts.append(self.places[f"n{number}"])
            sh(self.hosts[-1], f"""ip address add {host_address(number, 6)}/64 dev eth0 nodad
                ip route add default via {ROUTER[4]}; ip route add default via {ROUTER[6]}
                sysctl -q net.ipv4.ip_forward=0 net.ipv4.conf.all.rp_filter={number % 2}""")
        self.router = self.places["router"] = hosts.Place()
        self.far = self.places["far"] = hosts.Place()
        self.router.cable("eth0", None, "to-router")
        self.router.cable("wan", self.far, "eth0")
        subprocess.run(["ip", "link", "set", "to-router", "master", "switch", "up"], check=True)
        sh(self.router, f"""ip address add {ROUTER[4]}/24 dev eth0; ip address add {ROUTER[6]}/64 dev eth0 nodad
            ip address add 198.51.100.1/24 dev wan; ip address add 2001:db8:100::1/64 dev wan nodad
            ip address add {METADATA} dev lo; sysctl -q net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1""")
        sh(self.far, f"""ip link set eth0 up; ip address add {FAR[4]}/24 dev eth0; ip address add {FAR[6]}/64 dev eth0 nodad
            ip route add default via 198.51.100.1; ip route add default via 2001:db8:100::1""")
        for name in self.places.keys() - {"far"} if mtu != 1500 else ():
            sh(self.places[name], f"ip link set eth0 mtu {mtu}")
            subprocess.run(["ip", "link", "set", f"to-{name}", "mtu", str(mtu)], check=True)
        for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM) if far_serves else ():
            serve(self.far, "far", 80, kind)
        serve(self.router, "router", 80)
        self.found("n1")
        wait_until(self.leader, "a leader", 20)
        for number in range(2, count + 1):
            self.join(f"n{number}", "n1")
        # Until then, the loss of a node may or may not cost the quorum.
        wait_until(lambda: "joining" not in self.roles("n1").values(), "the promotion of the new nodes", 20)

    def mount_for_nodes(self, directory, target):
        """Nodes that start from now on see a directory of the test at a system path."""
        wrapper = f"{self.directory}/with-{os.path.basename(target)}"
        with open(wrapper, "w") as file:
            file.write(f"""#!/bin/sh
                [ "$1" = node ] || exec {self.binary} "$@"
                exec unshare --mount sh -ec 'mount --bind {directory} {target}; exec {self.binary} "$@"' - "$@"\n""")
        os.chmod(wrapper, 0o755)
        self.binary = wrapper

    def apply(self, manifest):
        with open(f"{self.directory}/net.yaml", "w") as file:
            file.write(manifest if isinstance(manifest, str) else json.dumps(manifest))
        return self.ask("n1", "apply", file.name, "--wait", "--wait-seconds", "50")

    def cni(self, verb, host, name, bridge, interface="eth0", **runtime):
        """Calls the plugin as a runtime does, and returns the container."""
        if name not in self.places:
            self.places[name] = hosts.Place()
        configuration = {"cniVersion": "1.0.0", "name": bridge.replace("/", "-"), "type": "selvage", "bridge": bridge,
                         "socket": self.socket(host), "runtimeConfig": runtime}
        variables = {"CNI_COMMAND": verb, "CNI_CONTAINERID": name, "CNI_IFNAME": interface,
                     "CNI_NETNS": f"/proc/{self.places[name].process.pid}/ns/net"}
        done = subprocess.run(self.places[host].command(self.binary), input=json.dumps(configuration), text=True,
                              capture_output=True, env=os.environ | variables, check=False)
        if done.returncode:
            raise Refused(done.returncode, done.stdout + done.stderr)
        return self.places[name]

    def container(self, host, name, bridge, **runtime):
        """A container that serves at port 80."""
        place = self.cni("ADD", host, name, bridge, **runtime)
        for kind in socket.SOCK_STREAM, socket.SOCK_DGRAM:
            serve(place, name, 80, kind)
        return place

    def alarms(self, host, kind):
        return [alarm for alarm in self.get(host, "/v1/node/status")[1]["alarms"] if alarm["kind"] == kind]

    def alarm(self, host, kind, words):
        return wait_until(lambda: next(a for a in self.alarms(host, kind) if words in a["cause"]), f"an alarm: {words}", 10)

    def calm(self, host, kind):
        return wait_until(lambda: not self.alarms(host, kind), f"the end of the alarm {kind}", 10)


def play(scene, binary):
    hosts.isolate()
    with tempfile.TemporaryDirectory(prefix="lan-") as directory:
        with open(f"{directory}/resolv.conf", "w") as file:
            print(f"nameserver {ROUTER[4]}", file=file)
        subprocess.run(["mount", "--bind", file.name, "/etc/resolv.conf"], check=True)
        lan = LAN(os.path.abspath(binary), directory)
        try:
            scene(lan)
        except BaseException:
            for name in lan.processes:
                print(f"-- {name}", *lan.log(name).splitlines()[-8:], sep="\n", flush=True)
            raise
        finally:
            lan.stop()


def main(*usual, on_request=()):
    """Plays the scenes that the command line names, or the usual ones, each in namespaces of its own."""
    binary, *names = sys.argv[1:]
    scenes = {scene.__name__: scene for scene in (*usual, *on_request)}
    if "SELVAGE_ISOLATED" in os.environ:
        return play(scenes[names[0]], binary)
    enter = ["unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
    if "REAL_ROOT" not in os.environ:
        enter.append("--map-root-user")
    runs = {
        name: subprocess.Popen([*enter, sys.executable, "-B", sys.argv[0], binary, name], text=True, stdout=subprocess.PIPE,
                               stderr=subprocess.STDOUT, env=os.environ | {"SELVAGE_ISOLATED": "1"})
        for name in names or [scene.__name__ for scene in usual]
    }
    for name, run in runs.items():
        print(f"== {name}\n{run.communicate()[0]}", end="", flush=True)
    failed = [name for name, run in runs.items() if run.returncode]
    print(f"{len(runs) - len(failed)} scenes passed, {len(failed)} failed", *failed)
    return sys.exit(bool(failed))
