"""A provider's router with several uplinks and ECMP, in front of a tenant's VIPs, floating IPs and SNAT."""

import socket

import hosts
from cluster import SLOWNESS

from harness.lan import answers, sh, socket_at
from harness.server_pool import FAMILIES, PORT, Connection, ServerPool
from harness.shop import TCP, UDP, address, both, subnets, upcalls

UPLINKS = {1: "n1", 2: "n1", 3: "n2"}
VIP, FLOATING, SNAT = ({family: address(8, number, family) for family in FAMILIES} for number in (80, 20, 5))
CLIENT = {family: address(3, 50, family) for family in FAMILIES}
# The outside server's ports for SNAT. Only UDP to a well-known port takes the fast path.
SNAT_PORTS = {TCP: PORT, UDP: 443}


def interfaces(network, number):
    return [f"{address(network, number)}/24", f"{address(network, number, 6)}/64"]


class UplinkSite(ServerPool):
    """Only server1 is in the pool, and SNAT applies to it. server2 has the floating IPs."""

    def __init__(self, lan, exits=UPLINKS, snat_ports=None):
        super().__init__(lan)
        self.client = lan.places["client"] = hosts.Place()
        sh(self.client, f"""sysctl -q net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=0 net.ipv4.fib_multipath_hash_policy=1
            ip address add {CLIENT[4]} dev lo; ip address add {CLIENT[6]} dev lo""")
        edge = {"ports": {}, "routes": [{"to": to, "via": address(7, 2, family)} for to, family in zip(subnets(8), FAMILIES)]}
        for n, host in UPLINKS.items():
            self.client.cable(f"eth{n}", lan.places[host], f"isp{n}")
            sh(lan.places[host], f"ip link set isp{n} up")
            sh(self.client, f"ip link set eth{n} up mtu 1450; " + "; ".join(f"ip address add {own} dev eth{n} nodad" for own in interfaces(10 + n, 2)))
            edge["ports"][f"up{n}"] = {"host": host, "interface": f"isp{n}", "address": interfaces(10 + n, 1)}
            edge["routes"] += [{"to": to, "via": address(10 + n, 2, family)} for to, family in zip(("0.0.0.0/0", "::/0"), FAMILIES) if n in exits]
        self.shop["pools"]["www"]["members"] = [{"workload": "b2/server1"}]
        self.shop["routers"]["gw"] = {
            "links": [{"bridge": "b2"}, {"router": "provider/edge", "address": interfaces(7, 2), "peer": interfaces(7, 1)}],
            "routes": [{"to": to, "via": address(7, 1, family)} for to, family in zip(subnets(3), FAMILIES)],
            "vips": [item for vip in VIP.values() for item in both(address=vip, port=[PORT, 8080], pool="www")],
            "floating": {FLOATING[family]: {"target": own, "port": "provider-edge"} for family, own in self.servers[1].addresses.items()},
            "nat": [
                {"source": own, "outPort": "gw/provider-edge", "action": f"snat {SNAT[family]}" + (f" port {snat_ports}" if snat_ports else "")}
                for family, own in self.servers[0].addresses.items()],
        }
        self.edge = edge
        self.apply()
        # Few source ports, so that a short test uses each several times.
        for server in self.servers:
            sh(server.place, "sysctl -q net.ipv4.ip_local_port_range='40960 45055'")
        for n in UPLINKS:
            self.enter_by(n)
            for vip in VIP.values():
                answers("server", self.client, vip, 8080)
        self.outside = {(family, protocol): self.listen(self.client, family, protocol, CLIENT[family]) for family in FAMILIES for protocol in (TCP, UDP)}
        self.well_known = {(family, port): self.listen(self.client, family, UDP, CLIENT[family], port) for family in FAMILIES for port in (53, 443)}

    def apply(self):
        self.lan.apply({"tenants": {"shop": self.shop, "provider": {"routers": {"edge": self.edge}}}})

    def enter_by(self, *uplinks):
        for family, source in CLIENT.items():
            hops = " ".join(f"nexthop via {address(10 + n, 1, family)}" for n in uplinks)
            sh(self.client, f"ip -{family} route replace default src {source} {hops}")

    def connect_out(self, family, protocol, source=FLOATING, port=PORT, source_port=None):
        client = socket_at(self.servers[source is FLOATING].place, FAMILIES[family], protocol)
        listener = self.outside[family, protocol] if port == PORT else self.well_known[family, port]
        client.settimeout(10 * SLOWNESS)
        if source_port:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            client.bind(("", source_port))
        client.connect((CLIENT[family], port))
        if protocol == UDP:
            client.send(b"?")
        server, seen = listener.accept() if protocol == TCP else (listener, listener.recvfrom(9)[1])
        server.settimeout(10 * SLOWNESS)
        assert seen[0] == source[family]
        connection = Connection(client, server, seen)
        connection.reply()
        return connection

    def connect_by_snat(self, family, protocol):
        return self.connect_out(family, protocol, SNAT, SNAT_PORTS[protocol])

    def open_with_lent_ports(self, family, protocol=TCP):
        """Makes server1 busy, and returns open connections that took the fast path."""
        assert self.is_fast(lambda: self.connect_by_snat(family, protocol))
        connections = [self.connect_by_snat(family, protocol) for _ in range(40)]
        # Rows give out the lower half of the ports.
        lent = [one for one in connections if one.seen[1] >= 33280]
        assert len(lent) >= 10
        return lent

    def open_with_loans(self, family):
        """Opens TCP connections until server1 has outgrown its blocks. Returns some whose ports map one to one."""
        connections = []
        for _ in range(6000):
            connection = self.connect_by_snat(family, TCP)
            if connection.seen[1] >= 33280 and (connection.seen[1] ^ connection.client.getsockname()[1]) & 0x3FE == 0:
                connections.append(connection)
                if len(connections) == 60:
                    return connections
            else:
                connection.close_by_server()
        raise AssertionError("no loans")

    def received(self):
        """The packets that have left by each uplink."""
        counters = dict(line.split(":") for line in sh(self.client, "cat /proc/net/dev").splitlines()[2:])
        return {n: int(fields.split()[1]) for name, fields in counters.items() for n in UPLINKS if name.strip() == f"eth{n}"}

    def is_fast(self, connect):
        """Whether connections come to cost less than 0.1 upcalls."""
        for _ in range(15):
            before = upcalls(self.lan)
            for _ in range(200):
                connection = connect()
                if connection.server.type == TCP:
                    connection.close_by_server()
            if upcalls(self.lan) - before < 20:
                return True
        return False
