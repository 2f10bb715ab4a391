"""What both sides of the comparison have: namespaces for the workload and its peer, and the LAN's router."""

import dataclasses
import subprocess

from harness.lan import sh
from hosts import Place


@dataclasses.dataclass
class Ends:
    """The namespaces of a case. `servers` has one for each frontend."""

    client: Place
    servers: list


class Site:
    """A subclass builds the network between the ends, and has `router`, `host(name)` and `plug_into_lan(place, name)`."""

    def __init__(self, plans):
        self.plans = plans
        self.underlay_mtu, self.overlay_mtu = plans[0].case.underlay_mtu, plans[0].case.overlay_mtu
        self.workloads, self.peers = {}, {}
        self._places = []

    def new_place(self):
        self._places.append(Place())
        return self._places[-1]

    def close(self):
        for place in self._places:
            place.end()

    def ends(self, plan):
        case = plan.case
        workload = self.workloads[plan]
        peer = self.host(case.front_host) if case.peer == "host" else self.peers[plan]
        if not case.is_outbound:
            return Ends(peer, [workload, workload])
        return Ends(workload, [peer, self.host("n3") if case.peer == "host" else peer])

    def new_workload(self, plan, network, address, host, interface):
        """A namespace behind a veth pair. Both ends have the overlay's MTU, as with the container plugins."""
        place = self.new_place()
        connect(place, host, interface, self.overlay_mtu)
        configure(place, plan, [address], plan.inner(network, 1))
        return place

    def add_outside_peer(self, plan):
        """Creates the peer if it is on the LAN or behind the LAN's router."""
        if plan.case.peer_is_workload or plan.case.peer == "host":
            return
        place = self.peers[plan] = self.new_place()
        name = f"peer{plan.number}"
        if plan.case.peer == "lan":
            self.plug_into_lan(place, name)
            configure(place, plan, plan.peer_addresses, plan.lan_router)
        else:
            connect(place, self.router, name)
            sh(self.router, add_address(plan, plan.far(1), name))
            configure(place, plan, plan.peer_addresses, plan.far(1))

    def before_traffic(self):
        """Starts the early events. Linux has none."""

    def while_idle(self):
        """Ends the early events, and runs all others."""


def connect(place, other, interface, mtu=1500):
    """Connects `eth0` of a namespace to an interface in another."""
    subprocess.run(
        ["ip", "link", "add", interface, "netns", str(other.process.pid), "mtu", str(mtu), "up", "type", "veth",
         "peer", "name", "eth0", "netns", str(place.process.pid), "mtu", str(mtu)], check=True)


def add_address(plan, address, interface):
    return f"ip address add {plan.interface(address)} dev {interface}{plan.pick('', ' nodad')}"


def configure(place, plan, addresses, gateway):
    commands = ["ip link set eth0 up", *(add_address(plan, address, "eth0") for address in addresses), f"ip route add default via {gateway}"]
    sh(place, "; ".join(commands))
