"""A host that is busy, paused or briefly cut off changes nothing that lasts. One that has failed does."""

import json
import re
import subprocess
import threading
import time
from itertools import product
from pathlib import Path

import pytest
from cluster import DATAPATH, SLOWNESS
from harness.lan import FAR, answers, connect, say, sh
from harness.shop import PROTOCOLS, TCP, UDP, VM, address, both, subnets, tenant
from harness.stalls import cpu_starvation, paused_nodes, total_loss
from harness.waiting import comes_true, wait_until
from pytest import mark, param

pytestmark = [mark.cluster, mark.alone]
HOSTS = ("n1", "n2", "n3")
GATEWAYS = {1: "n1", 2: "n2"}
FAMILIES = (4, 6)
PORT = 8080
# The VIPs are in network 9, the SNAT addresses in network 8.
POOLS = {"plain": 1, "checked": 2, "sticky": 3}


class Client:
    """Keeps sending requests, and collects the different replies. Each names its server and the source address seen there."""

    def __init__(self, place, destination, port, protocol, reconnects=False):
        self.target, self.reconnects = (place, destination, port, protocol), reconnects
        self.replies, self.last_success, self.error = set(), 0, None
        self.socket = None if reconnects else connect(*self.target, seconds=60 if protocol == TCP else SLOWNESS)
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def request(self):
        if not self.reconnects:
            return say(self.socket)
        with connect(*self.target) as socket:
            return say(socket)

    def run(self):
        while not self.stopping.wait(0.1 * SLOWNESS**2):
            began = time.monotonic()
            try:
                self.replies.add(self.request())
                self.last_success = began
            except TimeoutError:
                continue
            except OSError as error:
                self.error = error
                return

    @property
    def server(self):
        (reply,) = self.replies
        return reply.split()[0]


class Site:
    """Each host has a client and a server. Both gateways do SNAT, and host egress is the route of last resort."""

    def __init__(self, lan):
        lan.build(3)
        self.lan, self.clients = lan, {}
        self.senders = {host: VM(lan, f"client-{host}", host, 1, 10 + n) for n, host in enumerate(HOSTS)}
        self.servers = {host: VM(lan, f"server-{host}", host, 2, 10 + n, security="web") for n, host in enumerate(HOSTS)}
        shop = tenant([*self.senders.values(), *self.servers.values()])
        members = [{"group": "web"}]
        monitor = {"type": "tcp", "port": PORT, "delay": 0.5 * SLOWNESS, "timeout": 0.5 * SLOWNESS, "fall": 2}
        shop["pools"] = {"plain": {"members": members}, "checked": {"members": members, "healthCheck": monitor},
                         "sticky": {"members": members, "persistence": 600}}
        shop["routers"]["gw"] = {
            "links": ["b1", "b2"], "outside": "hosts", "ports": {}, "routes": [], "nat": [],
            "vips": [vip for pool, family in product(POOLS, FAMILIES) for vip in both(address=address(9, POOLS[pool], family), port=PORT, pool=pool)],
        }
        for number in GATEWAYS:
            self.add_uplink(number, shop["routers"]["gw"])
        sh(lan.router, "sysctl -q net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.up1.rp_filter=0 net.ipv4.conf.up2.rp_filter=0")
        for family in FAMILIES:
            hops = " ".join(f"nexthop via {address(10 + number, 1, family)}" for number in GATEWAYS)
            sh(lan.router, f"ip -{family} route add {address(8, 5, family)} {hops}")
        lan.apply({"tenants": {"shop": shop}})
        self.await_tunnels()
        for sender, family in product(self.senders.values(), FAMILIES):
            answers(f"far {address(8, 5, family)}", sender.place, FAR[family], 80)
            for server in self.servers.values():
                answers(server.name, sender.place, server.addresses[family], PORT)

    def add_uplink(self, number, router):
        host, network = GATEWAYS[number], 10 + number
        self.lan.router.cable(f"up{number}", self.lan.places[host], "isp")
        sh(self.lan.places[host], "ip link set isp up")
        sh(self.lan.router, f"""ip address add {address(network, 2)}/24 dev up{number}
            ip address add {address(network, 2, 6)}/64 dev up{number} nodad""")
        router["ports"][host] = {"host": host, "interface": "isp", "address": [f"{address(network, 1)}/24", f"{address(network, 1, 6)}/64"]}
        for family, default, source in zip(FAMILIES, ("0.0.0.0/0", "::/0"), subnets(1)):
            router["routes"].append({"to": default, "via": address(network, 2, family)})
            router["nat"].append({"source": source, "outPort": f"gw/{host}", "action": f"snat {address(8, 5, family)}"})

    def start_clients(self):
        """The keys of `clients` are (host, kind, family, protocol, number)."""
        for (number, host), family in product(enumerate(HOSTS), FAMILIES):
            place, neighbor = self.senders[host].place, self.servers[HOSTS[number - 1]]
            for protocol, name in PROTOCOLS.items():
                self.clients[host, "direct", family, name, 0] = Client(place, neighbor.addresses[family], PORT, protocol)
                self.clients[host, "snat", family, name, 0] = Client(place, FAR[family], 80, protocol)
            # Round robin gives each host a session with each member.
            for pool, (turn, protocol) in product(("plain", "checked"), enumerate((UDP, UDP, UDP, TCP))):
                self.start((host, pool, family, PROTOCOLS[protocol], turn), place, address(9, POOLS[pool], family), PORT, protocol)
            self.start((host, "sticky", family, "tcp", 0), place, address(9, POOLS["sticky"], family), PORT, TCP, reconnects=True)
        self.await_traffic()
        # A crash may lose the connections of its last second.
        time.sleep(2 * SLOWNESS)
        self.log_starts = {host: len(self.lan.log(host)) for host in HOSTS}

    def start(self, key, *target, **options):
        client = self.clients[key] = Client(*target, **options)
        wait_until(lambda: client.replies, f"a reply for {key}")

    def stop_clients(self):
        for client in self.clients.values():
            client.stopping.set()

    @property
    def checker(self):
        """The host that runs the health checks."""
        (name,) = {match for host in HOSTS for match in re.findall(r"health checks assigned host=(\w+)", self.lan.log(host))}
        return name

    def checked_sessions(self):
        """The keys of the clients that move to another member if a health check fails."""
        return [key for key in self.clients if key[1] == "checked" and key[3] == "udp"]

    def renice(self, host, niceness):
        threads = [path.name for path in Path(f"/proc/{self.lan.processes[host].pid}/task").iterdir()]
        subprocess.run(["renice", str(niceness), *threads], check=True, capture_output=True)

    def tunnels(self, host):
        return self.lan.get(host, "/v1/node/tunnels")[1]

    def await_tunnels(self):
        for host in HOSTS:
            wait_until(lambda host=host: [tunnel["state"] for tunnel in self.tunnels(host)] == ["up", "up"], f"the tunnels of {host}")

    def tunnel_failures(self, host):
        return sum(tunnel["failures"] for tunnel in self.tunnels(host))

    def await_traffic(self):
        since = time.monotonic()
        for key, client in self.clients.items():
            wait_until(lambda client=client: client.last_success > since or client.error, f"traffic of {key}")

    def check_nothing_changed(self, event):
        self.await_tunnels()
        self.await_traffic()
        changed = {key: client.error or client.replies for key, client in self.clients.items() if client.error or len(client.replies) > 1}
        assert not changed, f"after {event}"

    def raised_alarms(self, host):
        """The kinds of all alarms since the clients started."""
        log = self.lan.log(host)[self.log_starts[host]:]
        return set(re.findall(r"(?:warning|error) .*alarm.* kind=(\S+)", log, re.IGNORECASE))


@pytest.fixture
def site(lan):
    site = Site(lan)
    try:
        site.start_clients()
        yield site
    finally:
        site.stop_clients()


DURATIONS = [param(0.5, marks=mark.long), 3, param(8, marks=mark.long)]


@mark.parametrize("seconds", DURATIONS)
def test_paused_nodes_change_nothing(site, seconds):
    for hosts in ("n1",), ("n2",), ("n3",), ("n1", "n2"):
        failures = {host: site.tunnel_failures(host) for host in hosts}
        with paused_nodes(site.lan, *hosts):
            halfway = time.monotonic() + seconds / 2
            time.sleep(seconds)
            if DATAPATH == "kernel" and seconds > 1:
                assert not [key for key, client in site.clients.items() if key[1] == "direct" and client.last_success < halfway - 1]
        site.check_nothing_changed(f"a pause of {hosts}")
        assert {host: site.tunnel_failures(host) for host in hosts} == failures, "a stalled node has blamed others"
    if seconds == 3:
        for host in HOSTS:
            site.lan.alarm(host, "stall", "the node was stalled")
            assert site.raised_alarms(host) == {"stall"}
            metric = re.search(r"^selvage_node_stall_seconds_total (\S+)", site.lan.get(host, "/metrics")[1].decode(), re.MULTILINE)
            assert float(metric[1]) > 2.5


@mark.parametrize("seconds", DURATIONS)
def test_brief_total_loss_changes_nothing(site, seconds):
    for host in HOSTS:
        with total_loss(host):
            time.sleep(seconds)
        site.check_nothing_changed(f"total loss at {host}")
    if seconds <= 3:
        assert [site.raised_alarms(host) for host in HOSTS] == [set()] * 3


@mark.long
def test_a_slow_restart_after_a_crash_changes_nothing(site):
    for host in HOSTS:
        site.lan.kill(host)
        time.sleep(3)
        site.lan.start(host)
        site.check_nothing_changed(f"a crash of {host}")


@mark.long
def test_a_drain_and_a_restart_move_no_udp_session(site):
    # Clients with affinity leave a drained host.
    for key in [key for key in site.clients if key[1] == "sticky"]:
        site.clients.pop(key).stopping.set()
    for host in HOSTS:
        # The host's workloads stay, so the exit status says that it isn't safe to stop.
        done = subprocess.run([site.lan.binary, "drain", host, "--json", "--socket", site.lan.socket(host)], capture_output=True, check=False)
        assert json.loads(done.stdout)["workloads"]
        site.lan.restart(host)
        site.check_nothing_changed(f"a drain of {host}")
        wait_until(lambda host=host: site.lan.ask(host, "undrain", host), "the end of the drain")
        site.check_nothing_changed(f"the return of {host}")


@mark.long
def test_sessions_and_affinities_leave_a_host_that_has_failed(site):
    balanced = {key: client for key, client in site.clients.items() if key[1] in POOLS and (key[3] == "udp" or client.reconnects)}
    # Some client with affinity must be on another host than its server.
    host = next(client.server.removeprefix("server-") for key, client in balanced.items() if client.reconnects and client.server != f"server-{key[0]}")
    moving = {key: client for key, client in balanced.items() if client.server == f"server-{host}" and key[0] != host}
    assert {key[1] for key in moving} == set(POOLS)
    with total_loss(host):
        for key, client in moving.items():
            wait_until(lambda client=client: len(client.replies) == 2, f"another member for {key}", 15)
    assert f"{host} is still unreachable" in site.lan.log(next(iter(moving))[0])


@mark.long
def test_frequent_stalls_hide_no_dead_member(site):
    checker = site.checker
    member = site.servers[HOSTS[HOSTS.index(checker) - 1]]
    sh(member.place, "nft 'table inet off { chain input { type filter hook input priority 0; policy drop; }; }'")

    def is_found_after_a_stall():
        with paused_nodes(site.lan, checker):
            time.sleep(0.35)
        return f"member {member.addresses[4]} is down" in site.lan.log(checker)

    wait_until(is_found_after_a_stall, "the member's failure", 25, pause=0.5)


@mark.long
@mark.userspace
def test_an_overloaded_host_loses_no_tunnel(site):
    # One node loses its priority, as in a rootless lab. Its packet thread then needs nearly all of its share of a CPU, so the
    # UDP sessions that depend on health checks are left to the next test.
    site.renice("n3", 0)
    for key in site.checked_sessions():
        site.clients.pop(key).stopping.set()
    failures = [site.tunnel_failures(host) for host in HOSTS]
    with cpu_starvation():
        time.sleep(600)
    site.check_nothing_changed("the load")
    assert [site.tunnel_failures(host) for host in HOSTS] == failures
    assert not {kind for host in HOSTS for kind in site.raised_alarms(host)} - {"stall", "pool"}


@mark.long
@mark.userspace
@mark.xfail(reason="replies wait in the checking node's tunnel socket until the checks have timed out", raises=AssertionError, strict=True)
def test_a_checking_node_that_falls_behind_moves_no_session(site):
    checker = site.checker
    bystanders = {key: site.clients[key] for key in site.checked_sessions() if key[0] != checker and site.clients[key].server != f"server-{checker}"}
    # The packet thread gets less than half of the CPU time that it needs.
    site.renice(checker, 5)
    with cpu_starvation():
        assert not comes_true(lambda: any(len(client.replies) > 1 for client in bystanders.values()), 300), "a session has moved"
