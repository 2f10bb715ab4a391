"""A client with a cable to each of two gateway hosts: by an L2 gateway, by uplinks, or by ordinary bridge ports."""

import hosts
from cluster import SLOWNESS

from harness.lan import answers, sh
from harness.server_pool import FAMILIES, PORT, ServerPool
from harness.shop import TCP, UDP, VIP, address, both, subnets
from harness.waiting import wait_until

SECOND_VIP = {4: "10.9.0.2", 6: "fd00:9::2"}


class Segment:
    """The client's switch has a cable to n1 and one to n2."""

    is_redundant = True

    def __init__(self, lan, client, shop):
        self.client = client
        segment = {"segment": "wall"} if self.is_redundant else {}
        ports = {f"wall{n}": {"host": f"n{n}", "interface": "lan0", **segment} for n in (1, 2)}
        shop["bridges"]["hall"] = {"subnet": subnets(3), "ports": ports}
        shop["routers"]["gw"]["links"].append({"bridge": "hall"})
        sh(client, f"""ip link add br0 up address 52:54:00:00:03:32 mtu 1450 type bridge
            ip address add {address(3, 50)}/24 dev br0; ip address add {address(3, 50, 6)}/64 dev br0 nodad
            ip link set eth1 master br0 mtu 1450; ip link set eth2 mtu 1450 {"master br0" if self.is_redundant else ""}
            ip route add default via {address(3, 1)}; ip route add default via {address(3, 1, 6)}""")

    def set_first_cable(self, state):
        sh(self.client, f"ip link set eth1 {state}")


class Bond(Segment):
    """The client uses one of two ordinary ports at a time, as an active-backup bond does."""

    is_redundant = False

    def set_first_cable(self, state):
        old, new = ("eth2", "eth1") if state == "up" else ("eth1", "eth2")
        sh(self.client, f"ip link set {old} nomaster; ip link set {new} master br0")


class Uplinks:
    """Both sides prefer the uplink on n1."""

    def __init__(self, lan, client, shop):
        self.lan, self.client, self.shop = lan, client, shop
        router = shop["routers"]["gw"]
        router["ports"], router["routes"] = {}, []
        sh(client, f"ip address add {address(3, 50)} dev lo; ip address add {address(3, 50, 6)} dev lo")
        for n in 1, 2:
            own = [f"{address(10 + n, 1)}/24", f"{address(10 + n, 1, 6)}/64"]
            router["ports"][f"up{n}"] = {"host": f"n{n}", "interface": "lan0", "address": own}
            router["routes"] += [{"to": to, "via": address(10 + n, 2, f), "weight": n} for to, f in zip(subnets(3), FAMILIES)]
            self.configure(n)

    def configure(self, n):
        sh(self.client, f"ip link set eth{n} up mtu 1450; sysctl -q net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth{n}.rp_filter=0")
        for family, length in (4, 24), (6, 64):
            sh(self.client, f"""ip address replace {address(10 + n, 2, family)}/{length} dev eth{n} {"nodad" * (family == 6)}
                ip route replace default via {address(10 + n, 1, family)} src {address(3, 50, family)} metric {n}""")

    def set_first_cable(self, state):
        if state == "up":
            self.configure(1)
        else:
            sh(self.client, "ip link set eth1 down")
        # A static route ignores the carrier, but not the failure of its port's host.
        if "n1" in self.lan.processes:
            for route in self.shop["routers"]["gw"]["routes"][:2]:
                route["weight"] = 1 if state == "up" else 3
            self.lan.apply({"tenants": {"shop": self.shop}})


class Site(ServerPool):
    """A client, and a pool of two servers on n3."""

    def __init__(self, lan, kind):
        super().__init__(lan)
        shop = self.shop
        self.client = lan.places["client"] = hosts.Place()
        for n in 1, 2:
            self.client.cable(f"eth{n}", lan.places[f"n{n}"], "lan0")
            sh(lan.places[f"n{n}"], "ip link set lan0 up")
        for vip in (*VIP.values(), *SECOND_VIP.values()):
            shop["routers"]["gw"]["vips"] += both(address=vip, port=PORT, pool="www")
        self.edge = kind(lan, self.client, shop)
        lan.apply({"tenants": {"shop": shop}})
        self.await_path("n1")

    def await_path(self, host):
        """Waits until the client's traffic passes a host, in both directions."""

        def leaves_by_host():
            sh(self.client, f"ping -c1 -W0.1 {address(2, 1)} || true")
            return f"on host {host}, via tunnel" in self.lan.ask("n3", "trace", "server1", f"icmp to {address(3, 50)}")

        wait_until(leaves_by_host, f"replies through {host}", 30 * SLOWNESS, pause=0.1)
        for vip in VIP.values():
            answers("server", self.client, vip, 8080)

    def open_all_kinds(self, protocols=(TCP, UDP)):
        destinations = [*VIP.values(), *self.servers[0].addresses.values()]
        return [self.connect(destination, protocol) for destination in destinations for protocol in protocols for _ in range(3)]


def fail_over(site, crashes):
    if crashes:
        site.lan.kill("n1")
        sh(site.lan.places["n1"], "ip link set eth0 down")
    site.edge.set_first_cable("down")
    site.await_path("n2")


def fail_back(site, crashes):
    if crashes:
        sh(site.lan.places["n1"], "ip link set eth0 up")
        site.lan.start("n1")
    site.edge.set_first_cable("up")
    site.await_path("n1")
