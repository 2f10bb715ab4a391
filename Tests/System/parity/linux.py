"""The reference: one namespace with bridges, conntrack and nftables does the work of all three hosts."""

import subprocess
from pathlib import Path

from harness.lan import ROUTER, host_address, sh

from parity.cases import ENTRY_HOST
from parity.plan import FILTERED, SERVICES, port_range
from parity.site import Site, add_address, connect

FORWARD = "sysctl -q net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1"
RULESET = """table inet reference {{
    chain frontends {{ {dnat} }}
    chain prerouting {{ type nat hook prerouting priority -100; jump frontends; }}
    chain output {{ type nat hook output priority -100; jump frontends; }}
    chain filter {{ type filter hook postrouting priority 0; ct state established,related accept; {filter} }}
    chain input {{ type filter hook input priority 0; ct state established,related accept; {filter} }}
    chain postrouting {{ type nat hook postrouting priority 100; {snat} }}
}}"""


class LinuxSite(Site):
    def build(self):
        # Filters and NAT must also see traffic between two ports of one bridge.
        if not Path("/proc/sys/net/bridge").exists():
            subprocess.run(["modprobe", "br_netfilter"], check=True)
        self.switch, self.router, self.box = self.new_place(), self.new_place(), self.new_place()
        sh(self.switch, "ip link add lan up type bridge")
        self.plug_into_lan(self.router, "router")
        sh(self.router, f"""{FORWARD}; ip link set eth0 up
            ip address add {ROUTER[4]}/24 dev eth0; ip address add {ROUTER[6]}/64 dev eth0 nodad""")
        self.plug_into_lan(self.box, "box")
        own = [f"ip address add {host_address(number)}/24 dev eth0; ip address add {host_address(number, 6)}/64 dev eth0 nodad"
               for number in (1, 2, 3)]
        # Behind br_netfilter, Linux forgets the size of IPv6 fragments, and would send them on as one jumbo packet.
        routes = [f"ip route add default via {via} mtu lock {min(self.underlay_mtu, 1500)}" for via in ROUTER.values()]
        sh(self.box, "; ".join([FORWARD, "ip link set eth0 up", *own, *routes]))
        for plan in self.plans:
            self._add_case(plan)
        rules = {name: "".join(f"{rule}; " for plan in self.plans for rule in make(plan))
                 for name, make in {"dnat": _dnat_rules, "snat": _snat_rules, "filter": _filter_rules}.items()}
        subprocess.run(self.box.command("nft", "-f", "-"), input=RULESET.format(**rules), text=True, check=True)

    def host(self, _name):
        return self.box

    def plug_into_lan(self, place, name):
        connect(place, self.switch, name, self.underlay_mtu)
        sh(self.switch, f"ip link set {name} master lan")

    def _add_case(self, plan):
        case = plan.case
        commands = []
        for network in 1, 2:
            bridge = f"br{plan.number}-{network}"
            # br_netfilter takes 1500 as a bridge's limit for fragments, until the MTU is changed.
            commands += [f"ip link add {bridge} up type bridge", f"ip link set {bridge} mtu {self.overlay_mtu}"]
            commands.append(add_address(plan, plan.inner(network, 1), bridge))
        self.workloads[plan] = self.new_workload(plan, 1, plan.workload, self.box, f"workload{plan.number}")
        commands.append(f"ip link set workload{plan.number} master br{plan.number}-1")
        if case.peer_is_workload:
            self.peers[plan] = self.new_workload(plan, plan.peer_network, plan.peer_addresses[0], self.box, f"peer{plan.number}")
            commands.append(f"ip link set peer{plan.number} master br{plan.number}-{plan.peer_network}")
        if plan.external(1) == plan.on_lan(1):
            commands += [add_address(plan, plan.on_lan(index), "eth0") for index in (1, 2)]
        sh(self.box, "; ".join(commands))
        self.add_outside_peer(plan)
        sh(self.router, "; ".join(
            f"ip route add {plan.network(address)} via {plan.host(ENTRY_HOST)}" for address in (plan.public(1), plan.workload)))


def _dnat_rules(plan):
    ip = plan.pick("ip", "ip6")
    for frontend in plan.frontends:
        if frontend.address == frontend.server:
            continue
        match = f"{ip} daddr {frontend.address} meta l4proto {{ tcp, udp }}"
        if frontend.port == frontend.server_port:
            yield f"{match} th dport {port_range(frontend.port)} dnat {ip} to {frontend.server}"
            continue
        server = plan.pick(frontend.server, f"[{frontend.server}]")
        for offset in range(FILTERED + 1):
            yield f"{match} th dport {frontend.port + offset} dnat {ip} to {server}:{frontend.server_port + offset}"


def _snat_rules(plan):
    ip = plan.pick("ip", "ip6")
    if plan.case.is_outbound:
        address = plan.host(plan.case.front_host) if plan.case.path == "host-egress" else plan.snat_address
        yield f"{ip} saddr {plan.workload} oifname eth0 snat {ip} to {address}"
    elif plan.case.first == "server" and plan.case.path != "routed":
        frontend, offset = plan.frontends[0], SERVICES["own-port"][1]
        external = f"{plan.pick(frontend.address, f'[{frontend.address}]')}:{frontend.port + offset}"
        yield f"{ip} saddr {plan.workload} udp sport {frontend.server_port + offset} snat {ip} to {external}"


def _filter_rules(plan):
    if plan.case.filter != "none":
        match = f"{plan.pick('ip', 'ip6')} {'saddr' if plan.case.is_outbound else 'daddr'} {plan.workload} meta l4proto {{ tcp, udp }}"
        yield f"{match} th dport {port_range(plan.server_port, FILTERED - 1)} ct state new accept"
        yield f"{match} drop"
