# SPDX-License-Identifier: Apache-2.0
"""Encrypted tunnels between two hosts, in turns with clear ones, Nebula and wireguard-go.

The peers connect the hosts themselves, so their packets cross no veth pair to a machine. They have their largest MTU, and Nebula has AES.
"""
import json
import shutil
import subprocess

from harness import daemon, inside, middle, note, reaches, result, run, tcp, wait_for
from hosts import MACHINES, UNDERLAY, Selvage, System

SERVER = MACHINES[1][2]
TURN_SECONDS = 1


class VPN(System):
    def __init__(self, work):
        super().__init__("e" + self.name[0], work)
        self.make_hosts()
        self.machines = self.hosts
        self.make_keys()
        for own in 0, 1:
            self.start(own, 1 - own)

    def launch(self, own, *command):
        daemon(["ip", "netns", "exec", self.hosts[own], *command], subprocess.DEVNULL, cwd=self.directory)


class Nebula(VPN):
    name = "nebula"

    def make_keys(self):
        run("nebula-cert", "ca", "-name", "bench", cwd=self.directory)
        for own in 0, 1:
            run("nebula-cert", "sign", "-name", f"h{own}", "-ip", f"{MACHINES[own][2]}/24", cwd=self.directory)

    def start(self, own, other):
        everything = [{"port": "any", "proto": "any", "host": "any"}]
        settings = {
            "pki": {"ca": "ca.crt", "cert": f"h{own}.crt", "key": f"h{own}.key"},
            "static_host_map": {MACHINES[other][2]: [f"{UNDERLAY[other]}:4242"]},
            "listen": {"host": UNDERLAY[own], "port": 4242, "read_buffer": 4 << 20, "write_buffer": 4 << 20},
            "tun": {"mtu": 1440},
            "firewall": {"inbound": everything, "outbound": everything},
        }
        with open(f"{self.directory}/h{own}.yml", "w") as file:
            json.dump(settings, file)
        self.launch(own, "nebula", "-config", file.name)


class WireGuard(VPN):
    name = "wireguard-go"

    def make_keys(self):
        run("sh", "-ec", "umask 077; for n in 0 1; do wg genkey | tee key$n | wg pubkey >public$n; done", cwd=self.directory)

    def start(self, own, other):
        host = interface = self.hosts[own]
        self.launch(own, "wireguard-go", "-f", interface)
        wait_for(lambda: inside(host, "wg", "show", interface, check=False), 10, self.name)
        peer = f"peer $(cat public{other}) endpoint {UNDERLAY[other]}:51820 allowed-ips {MACHINES[other][2]}"
        inside(host, "sh", "-ec", f"""wg set {interface} listen-port 51820 private-key key{own} {peer}
            ip address add {MACHINES[own][2]}/24 dev {interface}; ip link set {interface} mtu 1440 up""", cwd=self.directory)


def configure(system, encrypts, mtu):
    system.cluster.apply(json.dumps({"encrypt": encrypts, "tenants": {}}), "--wait")
    for machine in system.machines:
        run("ip", "-n", machine, "link", "set", "eth0", "mtu", str(mtu))


def encrypted(options, work):
    def measure(name, system):
        wait_for(lambda: reaches(system.machines[0], SERVER), 20, f"a path through {name}")
        rates.setdefault(name, []).append(tcp(*system.machines, SERVER, TURN_SECONDS))

    work = f"{work}/encrypted"
    ours = Selvage(work, options.selvage, "userspace")
    ours.start()
    ours.connect("vxlan")
    peers = []
    if options.before:
        other = Selvage(work, options.before, "userspace", "he")
        other.name = "before"
        other.start()
        other.connect("vxlan")
        configure(other, True, 1388)
        peers.append(other)
    for kind in Nebula, WireGuard:
        if shutil.which(kind.name):
            peers.append(kind(work))
        else:
            note(f"no peer: {kind.name} missing")
    rates = {}
    for _ in range(2 * options.runs + 1):
        for peer in peers:
            measure(peer.name, peer)
        for name, encrypts, mtu in ("selvage, clear", False, 1450), ("selvage", True, 1388):
            configure(ours, encrypts, mtu)
            measure(name, ours)
    own = rates.pop("selvage")
    result("hosts.tcp.encrypted", middle(own), "Gbit/s", others=[(name, middle(taken)) for name, taken in rates.items()], runs=len(own))
