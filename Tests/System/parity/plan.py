"""The addresses and port numbers of a case. Selvage and the Linux reference use the same ones."""

import dataclasses
import ipaddress

from harness.lan import ROUTER, host_address

from parity.cases import SPARE_HOST

# Each kind of traffic has its own port number, at this offset. Filters allow the offsets below FILTERED.
FILTERED = 20
SERVICES = {
    "ready": ("tcp", 0), "short": ("tcp", 1), "idle": ("tcp", 2), "half-closed": ("tcp", 3), "server-first": ("tcp", 4),
    "lost-syn": ("tcp", 5), "lost-reply": ("tcp", 6), "shared-port": ("tcp", 7), "shared-port-busy": ("tcp", 8),
    "closed-port": ("tcp", 9), "filtered": ("tcp", FILTERED),
    "shared-port-udp": ("udp", 0), "one-way": ("udp", 1), "without-df": ("udp", 2), "with-df": ("udp", 3),
    "port-unreachable": ("udp", 4), "client-gone": ("udp", 5), "ttl": ("udp", 6), "own-port": ("udp", 7),
    "filtered-udp": ("udp", FILTERED),
}


@dataclasses.dataclass(frozen=True)
class Frontend:
    """What a client connects to, and where the server listens. Add a service's offset to both port numbers."""

    address: str
    port: int
    server: str
    server_port: int


class Plan:
    """`number` counts the cases of a round from 1, and keeps their addresses apart."""

    def __init__(self, case, number):
        self.case, self.number = case, number
        self.tenant = f"t{number}"
        self.workload_name = f"workload-{number}"
        self.family = case.family
        self.prefix_length = 24 if case.family == 4 else 64
        self.first_port = 10_000 + 100 * number
        self.first_source_port = 20_000 + 100 * number
        # Published ports also translate the port number.
        self.server_port = 8000 if case.path in ("published", "container-port") else self.first_port
        self.workload = self.inner(1, 11)
        self.lan_router = ROUTER[case.family]
        # The tenant router's address on the LAN, if it shares a NIC.
        self.router_on_lan = self.on_lan(0)
        self.snat_address = self.external(1)

    def pick(self, ipv4, ipv6):
        return ipv4 if self.family == 4 else ipv6

    def inner(self, network, index):
        """An address in a tenant network: 1 is the workload's bridge, 2 the other bridge, and 96 has internal VIPs."""
        return self.pick(f"10.{self.number}.{network}.{index}", f"fd00:{self.number}:{network}::{index}")

    def public(self, index):
        """An address that the LAN's router forwards to the cluster."""
        return self.pick(f"100.96.{self.number}.{index}", f"2001:db8:96:{self.number}::{index}")

    def on_lan(self, index):
        return self.pick(f"192.0.2.{10 + 5 * self.number + index}", f"2001:db8:2::{self.number}:{index}")

    def far(self, index):
        """An address behind the LAN's router."""
        return self.pick(f"198.18.{self.number}.{index}", f"2001:db8:18:{self.number}::{index}")

    def host(self, name):
        return host_address(int(name[1:]), self.family)

    def interface(self, address):
        return f"{address}/{self.prefix_length}"

    def network(self, address):
        return str(ipaddress.ip_interface(self.interface(address)).network)

    def external(self, index):
        """An address of a VIP or NAT rule, in a network that the peer can reach."""
        if self.case.shares_nic or self.case.path == "lan-vip" or self.case.peer == "provider-link":
            return self.on_lan(index)
        return self.inner(96, index) if self.case.peer_is_workload else self.public(index)

    @property
    def peer_network(self):
        return 1 if self.case.peer == "neighbor" else 2

    @property
    def peer_addresses(self):
        """The peer has a second address for use as a second server."""
        if self.case.peer_is_workload:
            return [self.inner(self.peer_network, 12)]
        if self.case.peer == "host":
            return [self.host(self.case.front_host), self.host(SPARE_HOST)]
        addresses = [self.on_lan(3), self.on_lan(4)] if self.case.peer == "lan" else [self.far(10), self.far(11)]
        return addresses if self.case.is_outbound else addresses[:1]

    @property
    def frontends(self):
        """Traffic uses the first. The second lets one source port be used twice, and is a VIP if the path has only one address."""
        case, port = self.case, self.first_port
        if case.is_outbound:
            return [Frontend(address, port, address, port) for address in self.peer_addresses]
        if case.path in ("direct", "routed"):
            fronts = [(self.workload, port), (self.external(2), port)]
        elif case.path in ("host-vip", "published"):
            fronts = [(self.host(case.front_host), port), (self.host(SPARE_HOST), port)]
        elif case.path == "container-port":
            fronts = [(self.host(case.front_host), port), (self.host(case.front_host), port + 50)]
        else:
            fronts = [(self.external(1), port), (self.external(2), port)]
        return [Frontend(address, first, self.workload, self.server_port) for address, first in fronts]


def port_range(first, last_offset=FILTERED):
    return f"{first}-{first + last_offset}"
