"""Idle connections survive while their client reuses their source ports, whatever happens to the cluster meanwhile."""

import contextlib
import re
import socket
import subprocess
import threading
import time
from types import SimpleNamespace

import pytest
from cluster import SLOWNESS
from harness.lan import answers, host_address, say, sh, socket_at
from harness.shop import TCP, UDP, VIP, VM, both, tenant
from harness.waiting import readable, wait_until
from pytest import mark, param

pytestmark = [mark.cluster, mark.heavy]
SECOND_VIP = "10.9.0.2"
TCP_REPAIR = 19


@pytest.fixture
def site(lan):
    """The client is on n1, and the only server on n2. The far client reaches it through a port that all hosts publish."""
    lan.build(3)
    client, server = VM(lan, "client", "n1", 1, 11, security="shut"), VM(lan, "server", "n2", 2, 11, security="web")
    shop = tenant([client, server])
    shop["routers"]["gw"]["vips"] += both(address=SECOND_VIP, port=8080, pool="www")
    shop["routers"]["gw"]["vips"].append({"address": VIP[4], "port": 9000, "pool": "www"})
    shop["securityGroups"]["web"]["in"].append({"protocol": "tcp", "port": 9000})
    lan.apply({"tenants": {"shop": shop}})
    vips = client.place, (VIP[4], 8080), (SECOND_VIP, 8080)
    published = lan.far, (host_address(1), 80), (host_address(3), 80)
    for place, *frontends in vips, published:
        for frontend in frontends:
            answers("server", place, *frontend)
    return SimpleNamespace(lan=lan, shop=shop, client=client, server=server, vips=vips, published=published)


def connect_unbound(place, frontend):
    """Linux then chooses the source port, and shares it between destinations."""
    client = socket_at(place, socket.AF_INET, TCP)
    client.settimeout(10 * SLOWNESS)
    client.connect(frontend)
    assert say(client).startswith("server")
    return client


def log_first_vip(site):
    site.shop["chains"] = {"audit": [{"destination": VIP[4], "action": "log"}]}
    site.shop["bridges"]["b1"]["inbound"] = "audit"
    site.lan.apply({"tenants": {"shop": site.shop}})
    yield


def capture(site):
    lan = site.lan
    command = [lan.binary, "capture", "shop/b1/client", "-w", f"{lan.directory}/client.pcapng", "--socket", lan.socket("n1")]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert "capturing" in process.stderr.readline().lower()
            yield
        finally:
            process.terminate()
    wait_until(lambda: "capture" not in lan.ask("n1", "trace", "shop/b1/client", "icmp to 10.0.1.1"), "the end of the capture", pause=0.5)


def nothing(site):
    yield


def restart_server(site):
    yield
    site.lan.restart("n2")


def move_server(site):
    yield
    site.server.migrate(site.lan, "shop/b2/server", "n3")


def restart_client(site):
    yield
    site.lan.restart("n1")


def move_client(site):
    yield
    site.client.migrate(site.lan, "shop/b1/client", "n3")


@mark.parametrize(("frontends", "event"), [
    ("vips", nothing), ("published", nothing), ("vips", log_first_vip), param("vips", capture, marks=mark.long),
    ("published", restart_server), ("published", move_server), ("vips", restart_client), ("vips", move_client),
])
def test_idle_connections_survive_collisions(site, frontends, event):
    """An event yields while the idle connections open. Over half of their source ports are then used again."""
    place, first, second = getattr(site, frontends)
    sh(place, "sysctl -q net.ipv4.ip_local_port_range='40000 40999' net.ipv4.tcp_tw_reuse=1")
    with contextlib.contextmanager(event)(site):
        idle = {client.getsockname()[1]: client for client in (connect_unbound(place, first) for _ in range(100))}
    reused = set()
    for _ in range(800):
        with connect_unbound(place, second) as client:
            reused.add(client.getsockname()[1])
    assert len(reused & idle.keys()) > 40
    assert all(say(client).startswith("server") for client in idle.values())


@mark.parametrize("sizes", [(3000, 1), (1, 3000), (3000, 3000)], ids=str)
def test_fragmented_sessions_keep_their_tuple_at_the_server(lan, sizes):
    """One socket sends to two hosts' published ports before either request gets its reply."""
    lan.build(3)
    members = [VM(lan, f"server{n}", f"n{n}", 2, 10 + n, security="web") for n in (2, 3)]
    shop = tenant(members)
    shop["routers"]["gw"]["publish"] += both(port=9000, pool="www")
    shop["securityGroups"]["web"]["in"] += both(port=9000)
    lan.apply({"tenants": {"shop": shop}})
    frontends = [(host_address(n), 9000) for n in (1, 3)]
    for host, _ in frontends:
        answers("server", lan.far, host, 80)
    servers = [socket_at(member.place, socket.AF_INET, UDP) for member in members]
    for server in servers:
        server.bind(("", 9000))
    collisions = 0
    for port in range(40_000, 40_040):
        with socket_at(lan.far, socket.AF_INET, UDP) as client:
            client.settimeout(10 * SLOWNESS)
            client.bind(("", port))
            # A lone request shifts the first host's round robin against the second's.
            targets = frontends[:1] if port % 5 == 0 else frontends
            requests = []
            for frontend, size in zip(targets, sizes):
                client.sendto(bytes(size), frontend)
                [server] = readable(servers, 10 * SLOWNESS)
                requests.append((frontend, server, *server.recvfrom(9000)))
            for frontend, server, data, sender in requests:
                server.sendto(data, sender)
                assert client.recvfrom(9000) == (data, frontend)
                collisions += sender[1] != port
    assert collisions > 0


def test_trace_knows_that_a_fragment_has_moved_a_session_to_the_slow_path(site):
    with socket_at(site.client.place, socket.AF_INET, UDP) as client:
        client.settimeout(10 * SLOWNESS)
        client.connect((VIP[4], 8080))
        packet = "udp {}:{} > {}:8080".format(*client.getsockname(), VIP[4])
        for size, path in (1, "fast path"), (3000, "slow path"):
            client.send(bytes(size))
            client.recv(9000)
            assert path in site.lan.ask("n1", "trace", "shop/b1/client", packet)


def restore_milliseconds(lan, host):
    found = re.search(r"conntrack restore milliseconds +(\d+)", lan.ask(host, "datapath", "--host", host))
    return int(found[1]) if found else 0


@mark.parametrize("count", [100, param(20_000, marks=[mark.long, mark.alone])])
def test_a_migration_keeps_all_connections(site, count):
    """Prints how long the barrier holds the port, and the longest pause of a busy connection, which includes moving the interface."""
    kept = []
    with socket_at(site.server.place, socket.AF_INET, TCP) as listener:
        listener.bind(("", 9000))
        listener.listen()
        for number in range(count):
            client = socket_at(site.client.place, socket.AF_INET, TCP)
            client.settimeout(10 * SLOWNESS)
            client.bind(("", 10_000 + number))
            client.connect((VIP[4], 9000))
            ends = client, listener.accept()[0]
            if number % (count // 100) == 0:
                kept.append(ends)
                continue
            # In repair mode a socket closes without a packet, so the connection stays open for the network.
            for end in ends:
                end.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)
                end.close()
    with socket_at(site.client.place, socket.AF_INET, socket.SOCK_DGRAM) as busy:
        busy.connect((VIP[4], 8080))
        busy.settimeout(0.005)
        replies, stopping = [], threading.Event()

        def keep_asking():
            while not stopping.wait(0.001):
                with contextlib.suppress(OSError):
                    say(busy)
                    replies.append(time.monotonic())

        thread = threading.Thread(target=keep_asking)
        thread.start()
        try:
            wait_until(lambda: len(replies) > 1500, "a stream that has outlived a sweep")
            first, held_before = len(replies) - 1, restore_milliseconds(site.lan, "n3")
            site.client.migrate(site.lan, "shop/b1/client", "n3")
            moved = len(replies)
            wait_until(lambda: len(replies) > moved + 500, "replies after the migration")
        finally:
            stopping.set()
            thread.join()
    print(f"barrier: {restore_milliseconds(site.lan, 'n3') - held_before} ms")
    print(f"longest pause: {max(b - a for a, b in zip(replies[first:], replies[first + 1:])) * 1000:.0f} ms")
    for client, server in kept:
        server.send(b"!")
        assert client.recv(1) == b"!"
