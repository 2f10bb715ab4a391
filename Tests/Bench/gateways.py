# SPDX-License-Identifier: Apache-2.0
"""The kernel datapath's throughput, and its connection rates behind two uplinks. QEMU's clock counts instructions here.

Systems take alternating turns. A row has the medians, and the lowest and highest ratio of any turn.
"""
import re
import shutil
from functools import partial
from pathlib import Path

from connections import CLIENT, FAR, SERVER, VIRTUAL, Firewall, LinuxRouting, start
from encrypted import WireGuard, configure
from harness import inside, note, reaches, run, wait_for
from hosts import UNDERLAY, Selvage
from turns import compare, compare_streams

FLOATING, CLIENTS = "10.0.8.2", "10.3.0.0"


class TwoUplinks:
    """The client spreads its connections over two cables to the first host."""

    def make_hosts(self):
        super().make_hosts()
        host, client = self.hosts[0], self.machines[0]
        run("ip", "-n", host, "link", "add", "pa2", "up", "type", "veth", "peer", "name", "eth1", "netns", client)
        inside(host, "sysctl", "-qw", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.pa2.rp_filter=0")
        inside(client, "sh", "-ec", f"""
            sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth1.rp_filter=0 net.ipv4.fib_multipath_hash_policy=1
            ip link set eth1 up; ip address add 10.0.5.1/24 dev eth0; ip address add 10.0.6.1/24 dev eth1
            ip route add 10.0.8.0/24 src {CLIENT} nexthop via 10.0.5.254 nexthop via 10.0.6.254""")


class LinuxGateway(TwoUplinks, LinuxRouting):
    NAT = LinuxRouting.NAT.replace("-100;", f"-100; ip daddr {FLOATING} dnat to 10.0.9.3;")

    def connect(self, tunnel):
        super().connect(tunnel)
        inside(self.hosts[0], "sh", "-ec", "ip address add 10.0.5.254/24 dev pa; ip address add 10.0.6.254/24 dev pa2")


class Gateway(TwoUplinks, Firewall):
    MANIFEST = """
tunnel: {tunnel}
hosts: {{ n1: {{ address: 192.0.2.1 }}, n2: {{ address: 192.0.2.2 }} }}
tenants:
  provider:
    routers:
      edge:
        ports:
          up1: {{ host: n1, interface: pa, address: 10.0.5.254/24 }}
          up2: {{ host: n1, interface: pa2, address: 10.0.6.254/24 }}
        routes: [{{ to: default, via: 10.0.5.1 }}, {{ to: default, via: 10.0.6.1 }}, {{ to: 10.0.8.0/24, via: 10.0.4.2 }}]
  t:
    securityGroups: {{ server: {{ in: [{{ protocol: tcp }}, {{ protocol: icmp }}] }} }}
    pools: {{ www: {{ members: [{{ address: 10.0.9.2 }}, {{ address: 10.0.9.3 }}] }} }}
    bridges:
      far:
        ports:
          c: {{ host: n2, interface: p2, mac: "0e:00:00:00:09:02", address: 10.0.9.2/24, security: server }}
          d: {{ host: n2, interface: p3, mac: "0e:00:00:00:09:03", address: 10.0.9.3/24, security: server }}
    routers:
      r:
        links: [{{ bridge: far, address: 10.0.9.254/24 }}, {{ router: provider/edge, address: 10.0.4.2/30, peer: 10.0.4.1/30 }}]
        routes: [{{ to: default, via: 10.0.4.1 }}]
        floating: {{ 10.0.8.2: {{ target: 10.0.9.3, port: provider-edge }} }}
        vips: [{{ address: 10.0.8.1, port: 8200-8209, pool: www }}]
"""


class ManyClients(TwoUplinks):
    """The client has all addresses of a network, and reaches the servers at their own."""

    def make_hosts(self):
        super().make_hosts()
        inside(self.machines[0], "sh", "-ec", f"""ip link set lo up; ip route add local {CLIENTS}/16 dev lo
            ip route add 10.0.9.0/24 src {CLIENT} nexthop via 10.0.5.254 nexthop via 10.0.6.254""")


class LinuxECMP(ManyClients, LinuxGateway):
    def connect(self, tunnel):
        super().connect(tunnel)
        run("ip", "-n", self.hosts[0], "route", "add", f"{CLIENTS}/16", "nexthop", "via", "10.0.5.1", "nexthop", "via", "10.0.6.1")

    def secure(self):
        """It only routes, without conntrack."""


class PlainECMP(ManyClients, Firewall):
    MANIFEST = """
tunnel: {tunnel}
hosts: {{ n1: {{ address: 192.0.2.1 }}, n2: {{ address: 192.0.2.2 }} }}
tenants:
  t:
    bridges:
      far:
        ports:
          c: {{ host: n2, interface: p2, mac: "0e:00:00:00:09:02", address: 10.0.9.2/24 }}
          d: {{ host: n2, interface: p3, mac: "0e:00:00:00:09:03", address: 10.0.9.3/24 }}
    routers:
      edge:
        links: [{{ bridge: far, address: 10.0.9.254/24 }}]
        ports:
          up1: {{ host: n1, interface: pa, address: 10.0.5.254/24 }}
          up2: {{ host: n1, interface: pa2, address: 10.0.6.254/24 }}
        routes: [{{ to: default, via: 10.0.5.1 }}, {{ to: default, via: 10.0.6.1 }}]
"""


class OneMember(Firewall):
    """All streams of iperf3 must reach one server."""
    MANIFEST = Firewall.MANIFEST.replace("{{ address: 10.0.9.2 }}, ", "").replace("8200-8299", "5201").replace(VIRTUAL, FLOATING)


def start_gateways(options, work, ours, linux, target):
    systems = [ours(work, options.selvage, "kernel", "selvage"), linux(work, has_nat=True)]
    if options.before:
        systems.append(ours(work, options.before, "kernel", "before"))
    for system in systems:
        system.start()
        system.connect("vxlan")
        system.secure()
        wait_for(partial(reaches, system.machines[0], target), 20, f"a path through {system.name}")
    return systems


def exchanges(tool, system, address, first_port, flags, turn):
    places = f"--from=/run/netns/{system.machines[0]}", *(f"--to=/run/netns/{server}" for server in system.members)
    return int(run(tool, "exchanges", *places, *flags, "--destination", address, "--port", str(first_port + turn), "--seconds", "1"))


def uplinks(options, work):
    systems = start_gateways(options, work, Gateway, LinuxGateway, FLOATING)
    for name, address, port in ("vip", VIRTUAL, 8200), ("floating", FLOATING, 8500):
        compare(f"connections.uplinks.{name}", "1/s", {system.name: partial(exchanges, options.tool, system, address, port, ()) for system in systems})


def equal_routes(options, work):
    systems = start_gateways(options, work, PlainECMP, LinuxECMP, FAR)
    flags = "--sources", CLIENTS
    compare("connections.ecmp", "1/s", {system.name: partial(exchanges, options.tool, system, FAR, 8600, flags) for system in systems})


def route_through_wireguard(linux):
    """Replaces the VXLAN tunnel between the hosts."""
    WireGuard.make_keys(linux)
    for own, host in enumerate(linux.hosts):
        inside(host, "sh", "-ec", f"""nft flush ruleset; ip link add wg0 up mtu 1440 type wireguard; ip route replace default dev wg0
            wg set wg0 listen-port 51820 private-key key{own} peer $(cat public{1 - own}) endpoint {UNDERLAY[1 - own]}:51820 allowed-ips 0.0.0.0/0
            """, cwd=linux.directory)


def throughput(options, work):
    plain, linux = Selvage(work, options.selvage, "kernel"), LinuxRouting(work, has_nat=True)
    linux.NAT = LinuxGateway.NAT
    for system in plain, linux:
        system.start()
        system.connect("vxlan")
        wait_for(partial(reaches, system.machines[0], SERVER), 20, f"a path through {system.name}")
    direct = {system.name: (*system.machines, SERVER) for system in (plain, linux)}
    compare_streams("plain", direct)

    firewall = OneMember(work, options.selvage, "kernel", "selvage")
    start(firewall, with_servers=False)
    linux.secure()
    compare_streams("group", {system.name: (*system.machines, SERVER) for system in (firewall, linux)})
    compare_streams("vip", {system.name: (system.machines[0], system.members[1], FLOATING) for system in (firewall, linux)})

    if not shutil.which("wg"):
        return note("no peer: wireguard-tools missing")
    configure(plain, True, 1388)
    route_through_wireguard(linux)
    wait_for(partial(reaches, plain.machines[0], SERVER), 60, "an encrypted path")
    compare_streams("encrypted", {"selvage": direct["selvage"], "wireguard": direct[linux.name]}, mtu=1388, counts=(1,))
    return note("cipher drivers: " + ", ".join(re.findall(r"driver *: (.*(?:gcm|chacha|poly1305).*)", Path("/proc/crypto").read_text())))
