"""A tenant with VMs, a pool, VIPs and published ports on the hosts of `lan`."""
import json
import re
import socket

import hosts

from harness.lan import serve, sh

TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
PROTOCOLS = {TCP: "tcp", UDP: "udp"}
VIP = {4: "10.9.0.1", 6: "fd00:9::1"}


def address(network, number, family=4):
    return f"10.0.{network}.{number}" if family == 4 else f"fd00:{network}::{number}"


def subnets(network):
    return [f"10.0.{network}.0/24", f"fd00:{network}::/64"]


def both(**fields):
    """An item for TCP and one for UDP."""
    return [{"protocol": name, **fields} for name in PROTOCOLS.values()]


class VM:
    """Serves its name and the client's address at ports 53 and 8080. `port` is its entry in a manifest."""

    def __init__(self, lan, name, host, network, number, leased=False, **settings):
        self.name, self.host, self.network, self.interface = name, host, network, f"tap-{name}"
        self.addresses = {} if leased else {family: address(network, number, family) for family in (4, 6)}
        self.mac = f"52:54:00:00:{network:02x}:{number:02x}"
        self.port = {"host": host, "interface": self.interface, "mac": self.mac, **settings}
        self.place = lan.places[f"machine {name}"] = hosts.Place()
        self.place.cable("eth0", lan.places[host], self.interface)
        sh(lan.places[host], f"ip link set {self.interface} up")
        sh(self.place, f"ip link set eth0 address {self.mac} mtu 1450")
        if not leased:
            self.port["address"] = [f"{self.addresses[4]}/24", f"{self.addresses[6]}/64"]
            sh(self.place, f"""ip address add {self.addresses[4]}/24 dev eth0; ip address add {self.addresses[6]}/64 dev eth0 nodad
                ip route add default via {address(network, 1)}; ip route add default via {address(network, 1, 6)}""")
        for kind in PROTOCOLS:
            for port in 53, 8080:
                serve(self.place, name, port, kind)

    def lease(self):
        output = sh(self.place, "busybox udhcpc -i eth0 -f -q -n -T 1 -t 20 -s /bin/true 2>&1")
        self.addresses = {4: re.search(r"lease of (\S+)", output)[1]}
        sh(self.place, f"""ip -4 address flush dev eth0; ip address add {self.addresses[4]}/24 dev eth0
            ip route add default via {address(self.network, 1)}""")

    def migrate(self, lan, path, host):
        sh(lan.places[self.host], f"ip link set {self.interface} netns {lan.places[host].process.pid} up")
        lan.ask(host, "migrate", path, host)
        self.host = host


def tenant(vms, first_port=80):
    """Bridge bN has network N. The pool has the members of the group `web`."""
    bridges = {f"b{network}": {"subnet": subnets(network), "dhcp": [{"subnet": subnets(network)[0]}], "ports": {}} for network in (1, 2)}
    for vm in vms:
        bridges[f"b{vm.network}"]["ports"][vm.name] = dict(vm.port)
    return {
        "securityGroups": {"web": {"in": both(port=[53, 8080])}, "plain": {"in": both(port=[53, 8080])}, "shut": {}},
        "pools": {"www": {"members": [{"group": "web"}]}},
        "bridges": bridges,
        "routers": {"gw": {
            "links": [{"bridge": name} for name in bridges], "outside": "hosts",
            "vips": [item for vip in VIP.values() for item in both(address=vip, port=[53, 8080], pool="www")],
            "publish": both(port=first_port, pool="www", target=8080),
        }},
    }


def report(lan, *arguments):
    return json.loads(lan.ask("n1", *arguments, "--json"))


def upcalls(lan):
    return sum(int(re.search(r"flow misses:? +(\d+)", lan.ask(name, "datapath", "--host", name))[1]) for name in lan.processes)


def restart(lan, name, binary=None):
    lan.processes[name].terminate()
    lan.processes[name].wait()
    lan.binary = binary or lan.binary
    lan.start(name)
