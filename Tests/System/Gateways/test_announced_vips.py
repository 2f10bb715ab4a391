"""Any host that publishes an announced VIP continues the connections that came in at another."""

import json
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from cluster import SLOWNESS
from harness.lan import FAR, ROUTER, answers, ask, host_address, sh, socket_at
from harness.scripts import released_binary
from harness.server_pool import PORT, ServerPool, exchange
from harness.settings import RELEASES
from harness.shop import TCP, UDP, address, both, upcalls
from harness.stalls import total_loss
from harness.waiting import wait_until
from pytest import mark
from timing import bound

pytestmark = mark.cluster
ON_LAN = {4: "192.0.2.100", 6: "2001:db8:2::100"}
ROUTED = {4: "203.0.113.1", 6: "2001:db8:113::1"}


class Site(ServerPool):
    """n1 and n2 may publish the VIPs. The client is behind the LAN's router."""

    def __init__(self, lan, addresses, hosts=("n1", "n2")):
        super().__init__(lan)
        self.client, self.addresses = lan.far, addresses
        self.publish(*hosts)
        if addresses == ROUTED:
            self.route_through(1)
        self.await_service()

    def publish(self, *hosts):
        common = {"router": "gw", "address": list(self.addresses.values()), "pool": "www", "publish": True, "announce": True, "hosts": hosts}
        self.shop["vips"] = {f"{protocol}{port}": {"protocol": protocol, "port": port, **common} for protocol in ("tcp", "udp") for port in (PORT, 8080)}
        self.lan.apply({"tenants": {"shop": self.shop}})

    def route_through(self, number):
        """Does what an ECMP rehash does to some connections."""
        for family, vip in self.addresses.items():
            sh(self.lan.router, f"ip route replace {vip} via {host_address(number, family)}")

    def await_service(self):
        for vip in self.addresses.values():
            answers("server", self.client, vip, 8080)

    def await_announcers(self, *hosts):
        def announcers():
            return json.loads(self.lan.ask("n3", "describe", "vip", "shop/tcp8080", "--stale", "-o", "json"))["announcedBy"]

        wait_until(lambda: announcers() == {vip: list(hosts) for vip in self.addresses.values()}, f"announcements by {hosts}", 30 * SLOWNESS, pause=0.1)

    def open_all_kinds(self, protocols=(TCP, UDP)):
        return [self.connect(vip, protocol) for vip in self.addresses.values() for protocol in protocols for _ in range(3)]

    def sent_to_router(self, number):
        """The packets that a host has forwarded to the client."""
        table = json.loads(sh(self.lan.places[f"n{number}"], "nft -j list counter inet watch sent"))
        return table["nftables"][1]["counter"]["packets"]


def transfer(connection, size=8 << 20):
    """Moves a TCP connection beyond any window that its last host remembers."""
    with ThreadPoolExecutor() as pool:
        for sender, receiver in (connection.client, connection.server), (connection.server, connection.client):
            sent = pool.submit(sender.sendall, bytes(size))
            assert len(receiver.makefile("rb").read(size)) == size
            sent.result()


def test_connections_follow_a_rehash(lan):
    site = Site(lan, ROUTED)
    for host in lan.hosts:
        sh(host, f"""nft 'table inet watch {{ counter sent {{}}; chain forward {{ type filter hook forward priority 0;
            ct state invalid drop; th sport {PORT} counter name sent; }}; }}'""")
    connections, closing = site.open_all_kinds(), site.open_all_kinds([TCP])
    assert {connection.seen[0] for connection in connections} == set(FAR.values())
    site.await_replication(connections)
    connections += site.open_all_kinds([TCP])
    for number in 2, 1, 2:
        site.route_through(number)
        exchange(connections)
        before = site.sent_to_router(number)
        exchange(connections)
        assert site.sent_to_router(number) >= before + len(connections)
        transfer(connections[0])
    # A host's conntrack doesn't pick a connection up from a FIN.
    for connection in closing:
        connection.client.shutdown(socket.SHUT_WR)
        assert connection.server.recv(9) == b""
        connection.reply()


@mark.parametrize("event", ["drain", pytest.param("failure", marks=mark.long)])
def test_connections_follow_a_lan_vip(lan, event):
    site = Site(lan, ON_LAN, ["n1"])
    site.publish("n1", "n2")
    site.await_announcers("n1")
    client_first, server_first = site.open_all_kinds(), site.open_all_kinds()
    site.await_replication(client_first + server_first)
    if event == "drain":
        site.publish("n2")
    else:
        subprocess.run(["ip", "link", "set", "to-n1", "down"], check=True)
        lan.kill("n1")
    for host in "n2", "n1":
        site.await_announcers(host)
        site.await_service()
        for connection in server_first:
            connection.reply()
        exchange(client_first + server_first)
        if "n1" not in lan.processes:
            subprocess.run(["ip", "link", "set", "to-n1", "up"], check=True)
            lan.start("n1")
        site.publish("n1")


@mark.timing
@mark.parametrize("stopped_seconds", [pytest.param(None, marks=mark.long), 0, pytest.param(1.5, marks=mark.long)])
def test_a_lan_vip_leaves_a_silent_host(lan, stopped_seconds):
    """A stopped node keeps its VIPs for a restart, but only while its host replies."""
    site = Site(lan, ON_LAN, ["n1"])
    site.publish("n1", "n2")
    site.await_announcers("n1")
    if stopped_seconds is not None:
        node = lan.processes.pop("n1")
        node.terminate()
        node.wait()
        time.sleep(stopped_seconds)
    with total_loss("n1"):
        silent_since = time.monotonic()
        wait_until(lambda: ask(site.client, ON_LAN[4], 8080, TCP, 0, 0.05 * SLOWNESS), "a reply through n2", 30, pause=0)
        seconds = time.monotonic() - silent_since
    print(f"the VIP has moved after {seconds:.2f} s")
    assert seconds < bound(2, 8 * SLOWNESS)


@mark.long
def test_large_datagrams_and_hidden_clients_follow_a_rehash(lan):
    site = Site(lan, ROUTED)
    large = site.open_all_kinds([UDP])
    site.await_replication(large)
    for number in 1, 2, 1:
        site.route_through(number)
        for connection in large[:3]:
            connection.client.send(bytes(4000))
            assert connection.server.recvfrom(5000) == (bytes(4000), connection.seen)
            connection.server.sendto(bytes(4000), connection.seen)
            assert len(connection.client.recv(5000)) == 4000
    # The tenant uses the client's network itself, so the router has to replace the client's address.
    site.shop["routers"]["gw"]["routes"] = [{"to": f"{FAR[family]}/{length}", "via": address(1, 9, family)} for family, length in ((4, 32), (6, 128))]
    site.publish("n1", "n2")
    hidden = site.open_all_kinds()
    assert not {connection.seen[0] for connection in hidden} & set(FAR.values())
    for number in 2, 1:
        site.route_through(number)
        exchange(hidden)


@mark.long
def test_ecmp_between_hosts_needs_no_upcalls(lan):
    site = Site(lan, ROUTED)
    sh(lan.router, f"""sysctl -q net.ipv4.fib_multipath_hash_policy=1
        ip route replace {ROUTED[4]} nexthop via {host_address(1)} nexthop via {host_address(2)}""")
    idle = [site.connect(ROUTED[4], TCP) for _ in range(20)]
    site.await_replication(idle)

    def is_fast():
        before = upcalls(lan)
        for _ in range(200):
            site.connect(ROUTED[4], TCP)
        return upcalls(lan) - before < 20

    assert any(is_fast() for _ in range(20))


def test_a_workload_cannot_send_as_the_vip(lan):
    """Replies from a VIP bypass the host's egress policy."""
    site = Site(lan, ON_LAN, ["n3"])
    del site.shop["bridges"]["b2"]["ports"]["server2"]["security"]
    site.publish("n3")
    victim, accomplice = site.listen(lan.router, 4, UDP), site.listeners[1]
    for listener in site.listeners[4:]:
        listener.close()
    # First as the VIP itself, then by a request in the victim's name.
    for source, destination in (ON_LAN[4], ROUTER[4]), (ROUTER[4], ON_LAN[4]):
        with socket_at(site.servers[1].place, socket.AF_INET, UDP) as forger:
            forger.setsockopt(socket.IPPROTO_IP, socket.IP_TRANSPARENT, 1)
            forger.bind((source, PORT))
            forger.sendto(b"forged", (destination, PORT))
    accomplice.sendto(b"forged", accomplice.recvfrom(9)[1])
    victim.sendto(b"?", (ON_LAN[4], 8080))
    assert victim.recv(99).startswith(b"server1")


@mark.long
def test_a_firewall_that_admits_only_dnat_keeps_the_service(lan):
    site = Site(lan, ON_LAN, ["n1"])
    sh(lan.hosts[0], """nft 'table inet strict { chain forward { type filter hook forward priority 0; policy drop;
        ct state established accept; ct status dnat accept; iifname "sel-way*" accept; }; }'""")
    assert lan.alarm("n1", "firewall", "falls back to DNAT")
    site.await_service()
    translated = site.open_all_kinds()
    sh(lan.hosts[0], """nft 'insert rule inet strict forward oifname "sel-way*" accept'""")
    assert lan.calm("n1", "firewall")
    exchange(translated)
    assert "without NAT" in lan.ask("n1", "trace", "outside", f"tcp to {ON_LAN[4]}:{PORT}")


def test_bgp_sessions_survive_a_restart_but_not_a_stop(lan):
    site = Site(lan, ROUTED)
    peer = Path(lan.directory, "peer")
    peer.write_text(f"""router id {ROUTER[4]}; log "{peer}.log" {{ trace }}; protocol device {{}}
        protocol bgp {{ local as 65000; neighbor {host_address(1)} as 65001; passive; graceful restart off; debug {{ states, routes }};
            ipv4 {{ import all; export none; }}; }}""")
    lan.router.run("bird", "-c", peer, "-s", f"{peer}.sock")
    site.shop["routers"]["gw"]["hostBgp"] = {"as": 65001, "peers": [{"address": router, "as": 65000} for router in ROUTER.values()]}
    site.publish("n1", "n2")
    site.await_announcers("n1", "n2")

    def has_route():
        return ROUTED[4] in lan.router.run("birdc", "-s", f"{peer}.sock", "show route")

    wait_until(has_route, "the route", 30 * SLOWNESS, pause=0.1)
    log = Path(f"{peer}.log").read_text()
    for crashes in False, True:
        if crashes:
            lan.kill("n1")
            lan.start("n1")
        else:
            lan.restart("n1")
        wait_until(lambda: "established" in lan.ask("n1", "bgp", "status", "--host", "n1"), "the session", 30 * SLOWNESS, pause=0.1)
    assert Path(f"{peer}.log").read_text() == log
    lan.kill("n1")
    wait_until(lambda: not has_route(), "the end of the session", 30 * SLOWNESS, pause=0.1)


@mark.long
def test_connections_survive_an_upgrade(lan):
    new, lan.binary = lan.binary, str(released_binary(RELEASES[0]))
    site = Site(lan, ROUTED)
    site.shop["routers"]["gw"]["publish"] += both(port=PORT, pool="www")
    site.publish("n1", "n2")
    connections = site.open_all_kinds() + [site.connect(host_address(2, family), kind) for family in FAR for kind in (TCP, UDP)]
    site.await_replication(connections)
    lan.binary = new
    for host in "n1", "n2", "n3":
        lan.restart(host)
        wait_until(lambda host=host: lan.get(host, "/readyz")[0] == 200, f"readiness of {host}", 30 * SLOWNESS)
        site.await_service()
        exchange(connections)
    wait_until(lambda: lan.ask("n1", "cluster", "upgrade"), "the upgrade", 30 * SLOWNESS)
    exchange(connections)
    later = site.open_all_kinds()
    site.await_replication(later)
    site.route_through(2)
    exchange(later)
