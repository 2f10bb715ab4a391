"""Two gateways with BGP uplinks and shared NICs, of which one loses power and boots again."""

import contextlib
import json
import subprocess
from pathlib import Path

import hosts
import psutil
from cluster import SLOWNESS

from harness.lan import FAR, ROUTER, ask, host_address, sh
from harness.shop import VM, both, subnets
from harness.waiting import wait_until

FRONTENDS = {"uplink": "203.0.113.10", "shared NIC": "192.0.2.80"}
PORT = 8080
UPSTREAM = f"""router id {ROUTER[4]}; protocol device {{}}; protocol bfd {{}}
protocol static {{ ipv4; route 0.0.0.0/0 blackhole; }}
protocol kernel {{ merge paths; ipv4 {{ export where source = RTS_BGP; }}; }}
template bgp common {{ local as 65100; bfd; error wait time 1, 2; connect delay time 1; ipv4 {{ import all; export where source = RTS_STATIC; }}; }}
protocol bgp from common {{ neighbor 100.64.1.2 as 65001; }}
protocol bgp from common {{ neighbor 100.64.2.2 as 65001; }}
"""


class GatewaySite:
    """n1 and n2 are the gateways, and the servers run on n3. The LAN's router is the BGP peer, and uses ECMP."""

    def __init__(self, lan):
        lan.build(3)
        self.lan = lan
        self.nic_mac = json.loads(sh(lan.places["n1"], "ip -j link show eth0"))[0]["address"]
        sh(lan.router, "sysctl -q net.ipv4.fib_multipath_hash_policy=1 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=0")
        for number in 1, 2:
            self.add_uplink(number)
        configuration = Path(lan.directory, "upstream.conf")
        configuration.write_text(UPSTREAM)
        lan.router.run("bird", "-c", configuration, "-s", configuration.with_suffix(".sock"))
        public, private = (VM(lan, f"server{n}", "n3", n, 11, security="web") for n in (1, 2))
        self.servers = public, private
        # The client, and the server's address and port.
        self.paths = {
            "uplink": (lan.far, FRONTENDS["uplink"], PORT),
            "uplink SNAT": (public.place, FAR[4], 80),
            "shared NIC": (lan.far, FRONTENDS["shared NIC"], PORT),
        }
        uplinks = {
            f"n{n}": {"host": f"n{n}", "interface": "eth1", "address": f"100.64.{n}.2/30", "peers": [{"address": f"100.64.{n}.1", "as": 65100}]}
            for n in (1, 2)}
        lan.apply({"tenants": {"shop": {
            "securityGroups": {"web": {"in": both(port=PORT)}},
            "pools": {"www": {"members": [public.addresses[4]]}},
            "bridges": {
                **{f"b{vm.network}": {"subnet": subnets(vm.network), "ports": {vm.name: vm.port}} for vm in (public, private)},
                "lan": {"ports": {host: {"host": host, "nic": "eth0", "segment": "lan"} for host in uplinks}},
            },
            "routers": {
                "edge": {
                    "links": ["b1"], "ports": uplinks, "bgp": {"as": 65001, "announce": ["203.0.113.0/24"]},
                    "vips": both(address=FRONTENDS["uplink"], port=PORT, pool="www"),
                    "nat": [{"source": "10.0.1.0/24", "outPort": f"edge/{host}", "action": "snat 203.0.113.12"} for host in uplinks]},
                "office": {
                    "links": ["b2", {"bridge": "lan", "address": "192.0.2.50/24"}], "routes": [{"to": "default", "via": ROUTER[4]}],
                    "floating": {FRONTENDS["shared NIC"]: private.addresses[4]}},
            },
        }}})
        self.await_gateways("n1", "n2")

    def add_uplink(self, number, has_new_mac=False):
        self.lan.places[f"n{number}"].cable("eth1", self.lan.router, f"up{number}")
        sh(self.lan.router, f"""ip link set up{number} address 02:00:00:00:{64 + has_new_mac}:0{number} up
            ip address add 100.64.{number}.1/30 dev up{number}""")

    def next_hops(self):
        routes = sh(self.lan.router, "ip route show 203.0.113.0/24")
        return tuple(f"n{number}" for number in (1, 2) if f"dev up{number}" in routes)

    def await_gateways(self, *gateways):
        """Waits until the peer routes through just these hosts, and the first has the segment's active port."""

        def is_active():
            return f"on host {gateways[0]}, via tunnel" in self.lan.ask("n3", "trace", "server2", f"icmp to {ROUTER[4]}")

        wait_until(lambda: self.next_hops() == gateways, f"routes through {gateways}", 60 * SLOWNESS, pause=0.1)
        for name, path in self.paths.items():
            wait_until(lambda path=path: ask(*path), f"a reply on the path {name}", 30 * SLOWNESS)
        wait_until(is_active, f"the segment's move to {gateways[0]}", 30 * SLOWNESS, pause=0.1)

    def power_off(self):
        """Leaves only the disk of n1, and waits until the cluster has given the host up."""
        subprocess.run(["ip", "link", "delete", "to-n1"], check=True)
        sh(self.lan.router, "ip link delete up1")
        for daemon in psutil.Process(self.lan.processes["n1"].pid).children(recursive=True):
            with contextlib.suppress(psutil.NoSuchProcess):
                daemon.kill()
        self.lan.kill("n1")
        self.lan.places["n1"].end()
        self.await_gateways("n2")
        for line in "L2 gateway port is down", "n1 is dead":
            wait_until(lambda line=line: line in self.lan.log("n2"), f"'{line}' in the log of n2", 30 * SLOWNESS, pause=0.1)

    def boot(self, has_new_mac=False):
        """Gives n1 its first NIC, without an uplink or a node."""
        host = self.lan.places["n1"] = hosts.Place()
        host.cable("eth0", None, "to-n1")
        sh(host, f"""ip link set eth0 address {"02:00:00:00:02:01" if has_new_mac else self.nic_mac}
            ip address add {host_address(1)}/24 dev eth0; ip route add default via {ROUTER[4]}""")
        subprocess.run(["ip", "link", "set", "to-n1", "master", "switch", "up"], check=True)
