"""A hosting provider on `lan`. It has assigned addresses to n1, and accepts them only from n1's own MAC."""

from cluster import SLOWNESS

from harness.lan import ROUTER, host_address, sh
from harness.shop import VM, both, subnets
from harness.waiting import wait_until

# These are routed to the host, and workloads on the bridge `public` hold them.
ROUTED = {4: "203.0.113.0/28", 6: "2001:db8:7::/64"}
# The provider asks for these by ARP and NDP. The IPv6 range also has the hosts and their gateway.
ON_LINK = {4: "192.0.2.64/29", 6: "2001:db8:2::/64"}


def routed(number, family):
    return f"203.0.113.{number}" if family == 4 else f"2001:db8:7::{number}"


def on_link(number, family):
    return f"192.0.2.{64 + number}" if family == 4 else f"2001:db8:2::64:{number}"


def assign(lan, host):
    """Routes the provider's subnets to a host, and drops what other MACs send from its addresses."""
    mac = sh(lan.places[host], "ip -brief link show eth0").split()[2]
    for family, network in ROUTED.items():
        sh(lan.router, f"ip route replace {network} via {host_address(int(host[1]), family)}")
    rules = f"""table inet provider {{}}; flush table inet provider; table inet provider {{ chain spoofing {{
        type filter hook prerouting priority -300; iifname != eth0 accept
        ether saddr != {mac} ip saddr {{ {ROUTED[4]}, {ON_LINK[4]} }} drop
        ether saddr != {mac} ip6 saddr {{ {ROUTED[6]}, 2001:db8:2::64:0/112 }} drop
        ip saddr != {{ {ROUTED[4]}, 192.0.2.0/24, 0.0.0.0 }} drop
        ip6 saddr != {{ {ROUTED[6]}, {ON_LINK[6]}, fe80::/10, :: }} drop; }}; }}"""
    sh(lan.router, f"nft '{rules}'")


def public_vm(lan, name, host, number, **settings):
    """A VM that holds addresses of the routed subnets."""
    vm = VM(lan, name, host, 7, number, leased=True, **settings)
    vm.addresses = {family: routed(number, family) for family in ROUTED}
    vm.port["address"] = [f"{vm.addresses[4]}/28", f"{vm.addresses[6]}/64"]
    sh(vm.place, f"""ip address add {vm.port["address"][0]} dev eth0; ip address add {vm.port["address"][1]} dev eth0 nodad
        ip route add default via {routed(1, 4)}; ip route add default via {routed(1, 6)}""")
    return vm


class ProviderSite:
    """`near` and `far` hold provider addresses on n1 and n2. `near-nat` and `far-nat` have floating IPs. `inner` has neither."""

    def __init__(self, lan, **settings):
        self.lan = lan
        lan.build(2)
        assign(lan, "n1")
        self.direct = [public_vm(lan, "near", "n1", 2, **settings), public_vm(lan, "far", "n2", 3, **settings)]
        self.floating = [VM(lan, "near-nat", "n1", 1, 11, **settings), VM(lan, "far-nat", "n2", 1, 12, **settings)]
        self.inner = VM(lan, "inner", "n2", 1, 13, **settings)
        self.public = {vm: dict(vm.addresses) for vm in self.direct}
        self.public |= {vm: {family: on_link(number, family) for family in ON_LINK} for number, vm in enumerate(self.floating, 1)}
        self.router = {
            "links": ["public", "b1"], "outside": "hosts",
            "providerAddresses": [{"network": [*ROUTED.values(), *ON_LINK.values()], "host": "n1"}],
            "floating": {self.public[vm][family]: vm.addresses[family] for vm in self.floating for family in ON_LINK},
        }
        self.tenants = {"shop": {
            "securityGroups": {"web": {"in": [*both(port=8080), {"group": "web"}]}},
            "bridges": {
                "public": {"subnet": list(ROUTED.values()), "ports": {vm.name: vm.port for vm in self.direct}},
                "b1": {"subnet": subnets(1), "ports": {vm.name: vm.port for vm in [*self.floating, self.inner]}},
            },
            "routers": {"gw": self.router},
        }}
        self.apply()

    def apply(self):
        return self.lan.apply({"tenants": self.tenants})

    def move_to(self, host):
        """As with a failover IP."""
        self.router["providerAddresses"][0]["host"] = host
        self.apply()
        assign(self.lan, host)
        sh(self.lan.router, "ip neighbor flush dev eth0")

    def ping_gateway(self, host):
        for gateway in ROUTER.values():
            sh(self.lan.router, "ip neighbor flush dev eth0")
            wait_until(lambda gateway=gateway: sh(self.lan.places[host], f"ping -c1 -W{SLOWNESS} {gateway}"), f"the gateway's reply to {host}")
