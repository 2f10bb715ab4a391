# SPDX-License-Identifier: Apache-2.0
"""Connections and throughput through a ClusterIP on the kernel datapath.   cluster_ip.py SELVAGE TOOL DIRECTORY

Selvage has the chart's settings, its real CNI plugin and a mock API server. The peer is a Linux bridge on each node, VXLAN
between them, and the nftables rules that a packet meets with kube-proxy. The client is on one node, and the endpoints on the other.
"""
import sys
from functools import partial
from pathlib import Path

import harness
from turns import TURNS, compare, compare_streams

SYSTEM = Path(__file__).resolve().parents[1] / "System"
# First, because this directory has modules with the same names. From here on, importing `harness` gives the system tests' package.
sys.path[:0] = [str(SYSTEM), str(SYSTEM / "Kubernetes"), str(SYSTEM / "Cluster")]
del sys.modules["harness"]
import hosts
from harness.lan import LAN, sh
from mock_cluster import MockCluster
from probes import expect, probes

# Each turn has its own port, so that it meets no earlier turn's conntrack entries.
PORTS = range(8200, 8201 + TURNS)
IPERF_PORT = 5201
PEER, PEER_SERVICE = "kube-proxy-rules", "10.96.0.1"
PEER_ENDPOINTS = dict.fromkeys(PORTS, ("10.244.2.2", "10.244.2.3")) | {IPERF_PORT: ("10.244.2.2",)}
COMMON_RULES = """
    set cluster-ips { type ipv4_addr; elements = { 10.96.0.1 }; }
    set node-ips { type ipv4_addr; }
    map firewalls { type ipv4_addr . inet_proto . inet_service : verdict; }
    map without-endpoints { type ipv4_addr . inet_proto . inet_service : verdict; }
    map services { type ipv4_addr . inet_proto . inet_service : verdict; }
    map node-ports { type inet_proto . inet_service : verdict; }
    chain mark-for-snat { meta mark set meta mark | 0x4000; }
    chain check-firewall { ip daddr . meta l4proto . th dport vmap @firewalls; }
    chain check-endpoints { ip daddr . meta l4proto . th dport vmap @without-endpoints; }
    chain check-cluster-ips { ip daddr @cluster-ips reject; }
    chain find-service { ip daddr . meta l4proto . th dport vmap @services; ip daddr @node-ips meta l4proto . th dport vmap @node-ports; }
    chain marked { meta mark & 0x4000 == 0 return; meta mark set meta mark ^ 0x4000; masquerade fully-random; }
    chain before-nat { type filter hook prerouting priority -110; ct state new jump check-firewall; }
    chain forwarded { type filter hook forward priority -110; ct state new jump check-endpoints; ct state new jump check-cluster-ips; }
    chain destination { type nat hook prerouting priority -100; jump find-service; }
    chain source { type nat hook postrouting priority 100; jump marked; }
    chain egress { type nat hook postrouting priority 101; ip saddr 10.244.0.0/16 ip daddr != 10.244.0.0/16 masquerade; }"""


def proxy_rules():
    lines = [f"table ip proxy {{ {COMMON_RULES}\n}}"]
    for port, addresses in PEER_ENDPOINTS.items():
        for index, address in enumerate(addresses):
            lines.append(f"add chain ip proxy endpoint-{port}-{index} "
                         f"{{ ip saddr {address} jump mark-for-snat; meta l4proto tcp dnat to {address}:{port}; }}")
        choices = ", ".join(f"{index}: goto endpoint-{port}-{index}" for index in range(len(addresses)))
        lines.append(f"add chain ip proxy service-{port} {{ ip daddr {PEER_SERVICE} tcp dport {port} ip saddr != 10.244.0.0/16 "
                     f"jump mark-for-snat; numgen random mod {len(addresses)} vmap {{ {choices} }}; }}")
        lines.append(f"add element ip proxy services {{ {PEER_SERVICE} . tcp . {port} : goto service-{port} }}")
    return "\n".join(lines)


def name_namespace(name, place):
    harness.run("ip", "netns", "attach", name, str(place.process.pid))
    return name


def start_peer(lan):
    """Returns the namespaces of the client and the endpoints."""
    for name in "peer1", "peer2":
        lan.place(name)
    nodes = {1: lan.places["peer1"], 2: lan.places["peer2"]}
    for number, node in nodes.items():
        other = 3 - number
        sh(node, f"""sysctl -qw net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
            ip link add cni0 up type bridge; ip address add 10.244.{number}.1/24 dev cni0
            ip link add overlay up type vxlan id 1 dstport 4789 dev eth0 remote {nodes[other].address}
            ip address add 10.244.0.{number}/24 dev overlay; ip route add default via 10.244.0.{other}""")
        node.run("nft", proxy_rules())
    names = []
    for name, number, host in ("client", 1, 2), ("first", 2, 2), ("second", 2, 3):
        pod = lan.places[f"peer-{name}"] = hosts.Place()
        pod.cable("eth0", nodes[number], name)
        nodes[number].run("ip", "link", "set", name, "master", "cni0", "up")
        sh(pod, f"ip address add 10.244.{number}.{host}/24 dev eth0; ip route add default via 10.244.{number}.1")
        names.append(name_namespace(f"peer-{name}", pod))
    harness.wait_for(partial(harness.reaches, names[0], "10.244.2.2"), 30, "the peer's tunnel")
    return names


def start_selvage(k):
    """Returns the namespaces of the client and the endpoints, and the addresses of the Services with two endpoints and with one."""
    client, *servers = pods = [k.pod(name, node=node) for name, node in (("client", "n1"), ("first", "n2"), ("second", "n2"))]
    addresses = []
    for endpoints, ports in (servers, PORTS), (servers[:1], [IPERF_PORT]):
        service = k.service(endpoints, ports=[{"name": f"p{port}", "protocol": "TCP", "port": port, "targetPort": port} for port in (80, *ports)])
        expect("the Service is ready", probes([client], [service], 80, endpoints, protocols=["TCP"]))
        addresses.append(service.addresses[4])
    return [name_namespace(pod.name, k.lan.places[pod.name]) for pod in pods], addresses


def measure(k, tool):
    def exchanges(pods, address, turn):
        places = f"--from=/run/netns/{pods[0]}", *(f"--to=/run/netns/{server}" for server in pods[1:])
        return int(harness.run(tool, "exchanges", *places, "--destination", address, "--port", str(PORTS[turn]), "--seconds", "1"))

    ours, (balanced, single) = start_selvage(k)
    theirs = start_peer(k.lan)
    compare("connections.clusterip", "1/s", {"selvage": partial(exchanges, ours, balanced), PEER: partial(exchanges, theirs, PEER_SERVICE)})
    compare_streams("clusterip", {"selvage": (*ours[:2], single), PEER: (*theirs[:2], PEER_SERVICE)})


def main():
    binary, tool, directory = sys.argv[1:]
    harness.run("modprobe", "br_netfilter")
    # The LAN's switch doesn't filter.
    harness.run("sh", "-ec", """sysctl -qw net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0
        ip link set lo up; ip link add switch up type bridge""")
    lan = LAN(binary, directory)
    try:
        with MockCluster(lan, 2, dedicatedHosts=True) as k:
            measure(k, tool)
    finally:
        lan.stop()
    return bool(harness.FAILURES)


sys.exit(main())
