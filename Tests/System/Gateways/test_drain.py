"""`selvage drain` and a system shutdown move a host's roles, so that its reboot costs no request."""

import json
import socket
import subprocess
import threading
import time
from contextlib import contextmanager
from itertools import pairwise, permutations
from pathlib import Path

import psutil
import pytest
from cluster import SLOWNESS, Refused
from harness.gateway_site import PORT, GatewaySite
from harness.lan import (
    FAR,
    ROUTER,
    answers,
    ask,
    host_address,
    say,
    serve,
    sh,
    socket_at,
)
from harness.shop import VM, both, subnets
from harness.waiting import wait_until
from pytest import mark
from timing import bound

pytestmark = mark.cluster
LAN_VIP, VRRP_VIP = "192.0.2.100", "192.0.2.101"
BGP_VIP, EAST_WEST_VIP = "203.0.114.1", "10.9.0.1"


def drain(lan, host, *options):
    """Returns the outcome, whose verdict must match the exit status."""
    done = subprocess.run([lan.binary, "drain", host, "--json", *options, "--socket", lan.socket(host)], capture_output=True, text=True, check=False)
    assert done.stdout, done.stderr
    outcome = json.loads(done.stdout)
    assert done.returncode == (0 if outcome["isSafeToStop"] else 1)
    return outcome


def kinds(roles):
    return {role["kind"] for role in roles}


def publish_on_lan(lan, members, hosts):
    vip = {"router": "gw", "address": LAN_VIP, "port": PORT, "pool": "www", "publish": True, "announce": True, "hosts": hosts}
    lan.apply({"tenants": {"web": {
        "securityGroups": {"web": {"in": both(port=PORT)}},
        "pools": {"www": {"members": [vm.addresses[4] for vm in members], "monitor": {"type": "tcp", "port": PORT}}},
        "bridges": {"b3": {"subnet": subnets(3), "ports": {vm.name: vm.port for vm in members}}},
        "routers": {"gw": {"links": ["b3"], "outside": "hosts", "publish": [{"port": 80, "pool": "www", "target": PORT}]}},
        "vips": {"lan": vip},
    }}})


def await_announcer(lan, host):
    def announcers():
        return json.loads(lan.ask(host, "describe", "vip", "web/lan", "--stale", "-o", "json"))["announcedBy"]

    wait_until(lambda: announcers() == {LAN_VIP: [host]}, f"the VIP's announcement by {host}", 30 * SLOWNESS, pause=0.1)


def serve_on_lan(lan, members):
    """n1 announces the VIP, and any host may."""
    publish_on_lan(lan, members, ["n1"])
    await_announcer(lan, "n1")
    publish_on_lan(lan, members, list(lan.processes))
    answers("member", lan.far, LAN_VIP, PORT)


@contextmanager
def steady_clients(paths):
    """Keeps a connection open on each path, and opens new ones ten times a second. None may fail."""
    failures, is_done = [], threading.Event()

    def use(name, place, address, port):
        def open_connection():
            client = socket_at(place, socket.AF_INET, socket.SOCK_STREAM)
            client.settimeout(5 * SLOWNESS)
            client.connect((address, port))
            return client

        try:
            with open_connection() as lasting:
                while not is_done.wait(0.1):
                    assert say(lasting), "the open connection was closed"
                    with open_connection() as new:
                        assert say(new), "a new connection was closed"
        except (OSError, AssertionError) as error:
            failures.append(f"{name} at {time.strftime('%X')}: {error!r}")

    threads = [threading.Thread(target=use, args=(name, *path)) for name, path in paths.items()]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        is_done.set()
        for thread in threads:
            thread.join()
    assert not failures


def power_down(lan, host):
    """Stops a node, and then silences its host."""
    node = psutil.Process(lan.processes[host].pid)
    daemons = node.children(recursive=True)
    node.terminate()
    assert lan.processes.pop(host).wait(60 * SLOWNESS) == 0
    subprocess.run(["ip", "link", "set", f"to-{host}", "down"], check=True)
    for daemon in daemons:
        if daemon.is_running():
            daemon.kill()


def reboot(lan, host):
    power_down(lan, host)
    witness = next(iter(lan.processes))
    wait_until(lambda: f"{host}: its node isn't responding" in lan.ask(witness, "status"), f"the absence of {host}", 30 * SLOWNESS)
    assert f"drained: {host}" in lan.ask(witness, "status")
    subprocess.run(["ip", "link", "set", f"to-{host}", "up"], check=True)
    lan.start(host)


def test_a_drain_moves_what_others_can_take(lan):
    lan.build(3)
    members = [VM(lan, f"member{n}", f"n{n}", 3, 10 + n, security="web") for n in (1, 3)]
    serve_on_lan(lan, members)
    lan.ask("n1", "cluster", "transfer", "n1")
    wait_until(lambda: {"vip", "leadership"} <= kinds(drain(lan, "n1", "--dry-run")["moved"]), "a forecast of both moves", 20 * SLOWNESS)
    assert "drained" not in lan.ask("n1", "status")

    outcome = drain(lan, "n1")
    assert {"vip", "leadership"} <= kinds(outcome["moved"])
    assert (outcome["remaining"], outcome["workloads"], outcome["isSafeToStop"]) == ([], ["web/b3/member1"], False)
    assert all(ask(lan.far, LAN_VIP, PORT).startswith("member3") for _ in range(8))
    assert "drained: n1" in lan.ask("n2", "status", "--strict") and "drained: false -> true" in lan.ask("n2", "history")

    # Neither a manifest nor a restart ends the drain, and the last member keeps serving.
    lan.apply({"hosts": {"n1": {}}, "tenants": {}})
    lan.restart("n1")
    assert "drained: n1" in lan.ask("n2", "status") and "drained" not in lan.ask("n2", "export")
    publish_on_lan(lan, members[:1], ["n1"])
    await_announcer(lan, "n1")
    answers("member1", lan.far, LAN_VIP, PORT)
    assert drain(lan, "n1")["remaining"] == [{"kind": "vip", "name": LAN_VIP, "canMove": False}]

    publish_on_lan(lan, members, ["n1"])
    lan.ask("n2", "undrain", "n1")
    for member in members:
        wait_until(lambda name=member.name: ask(lan.far, LAN_VIP, PORT).startswith(name), f"a reply of {member.name}", 20 * SLOWNESS)
    with pytest.raises(Refused, match="n9"):
        lan.ask("n1", "drain", "n9")


def serve_by_host_bgp(lan, server, client):
    """All hosts announce a VIP to the LAN's router. The tenant also has an east-west VIP, a published port and host egress."""
    upstream = Path(lan.directory, "upstream.conf")
    upstream.write_text(upstream.read_text() + "".join(
        f"protocol bgp {{ local as 65100; neighbor {host_address(n)} as 65002; passive; ipv4 {{ import all; export none; }}; }}\n" for n in (1, 2, 3)))
    lan.router.run("birdc", "-s", upstream.with_suffix(".sock"), "configure")
    lan.apply({"tenants": {"routed": {
        "pools": {"www": {"members": [server.addresses[4]]}},
        "bridges": {"b4": {"subnet": subnets(4), "ports": {vm.name: vm.port for vm in (server, client)}}},
        "routers": {"gw": {
            "links": ["b4"], "outside": "hosts", "publish": [{"port": 81, "pool": "www", "target": PORT}],
            "vips": [{"address": EAST_WEST_VIP, "port": PORT, "pool": "www"}],
            "hostBgp": {"as": 65002, "peers": [{"address": ROUTER[4], "as": 65100}]}}},
        "vips": {"bgp": {"router": "gw", "address": BGP_VIP, "port": PORT, "pool": "www", "publish": True, "announce": True}},
    }}})
    await_routes_to_vip(lan)
    answers(server.name, lan.far, BGP_VIP, PORT)


def await_routes_to_vip(lan):
    wait_until(lambda: sh(lan.router, f"ip route show {BGP_VIP}").count("via") == 3, "routes through all hosts", 60 * SLOWNESS, pause=0.1)


@mark.long
@mark.needs("bird")
def test_hosts_reboot_in_turn_without_a_failed_request(lan):
    site = GatewaySite(lan)
    member, server, client = VM(lan, "member", "n3", 3, 11, security="web"), VM(lan, "server", "n1", 4, 11), VM(lan, "client", "n2", 4, 12)
    serve_on_lan(lan, [member])
    serve_by_host_bgp(lan, server, client)
    workloads = {"shop/b1/server1": site.servers[0], "shop/b2/server2": site.servers[1], "web/b3/member": member,
                 "routed/b4/server": server, "routed/b4/client": client}
    paths = {"LAN VIP": (lan.far, LAN_VIP, PORT), "hostBgp VIP": (lan.far, BGP_VIP, PORT), "east-west VIP": (client.place, EAST_WEST_VIP, PORT)}
    moved = set()
    with steady_clients(site.paths | paths):
        for host, refuge in ("n1", "n3"), ("n2", "n1"), ("n3", "n2"):
            # These two use a host's own address, so it must be another host's.
            sender = client if client.host != host else server
            own = {"published port": (lan.far, lan.places[refuge].address, 81), "host egress": (sender.place, FAR[4], 80)}
            with steady_clients(own):
                outcome = drain(lan, host)
                moved |= kinds(outcome["moved"])
                assert not outcome["remaining"] and host not in site.next_hops()
                for path in outcome["workloads"]:
                    workloads[path].migrate(lan, path, refuge)
                assert drain(lan, host)["isSafeToStop"]
                reboot(lan, host)
            assert host not in site.next_hops()
            lan.ask(host, "undrain", host)
            wait_until(lambda: site.next_hops() == ("n1", "n2"), "routes through both gateways", 60 * SLOWNESS, pause=0.1)
            await_routes_to_vip(lan)
            wait_until(lambda host=host: lan.ask(host, "status", "--strict"), "a healthy cluster", 60 * SLOWNESS)
    assert moved >= {"vip", "uplink", "segment"}


@mark.long
@mark.needs("bird")
def test_the_last_gateway_keeps_its_roles(lan):
    site = GatewaySite(lan)
    with steady_clients(site.paths):
        assert drain(lan, "n1")["remaining"] == []
        outcome = drain(lan, "n2")
        assert {(role["kind"], role["canMove"]) for role in outcome["remaining"]} == {("uplink", False), ("segment", False)}
        assert "n2" in site.next_hops()


def fake_systemd(lan):
    """Returns the file with the system's state, and a function that restarts n1 below that systemd."""
    state, wrapper = Path(lan.directory, "system-state"), Path(lan.directory, "with-systemd")
    wrapper.write_text(f"""#!/bin/sh
        exec unshare --mount sh -ec 'mount -t tmpfs none /run; mkdir -p /run/systemd/system; mount -t tmpfs none /usr/local/sbin
            printf "#!/bin/sh\\ncat {state}\\n" >/usr/local/sbin/systemctl; chmod +x /usr/local/sbin/systemctl
            exec "$@"' - {lan.binary} "$@"\n""")
    wrapper.chmod(0o755)
    state.write_text("running\n")

    def restart():
        binary, lan.binary = lan.binary, str(wrapper)
        lan.restart("n1")
        lan.binary = binary

    return state, restart


def test_a_system_shutdown_hands_vips_over_but_a_restart_keeps_them(lan):
    lan.build(3)
    state, restart_under_systemd = fake_systemd(lan)
    restart_under_systemd()
    serve_on_lan(lan, [VM(lan, "member", "n3", 3, 11, security="web")])
    wait_until(lambda: "vip" in kinds(drain(lan, "n1", "--dry-run")["moved"]), "other candidates for the VIP", 20 * SLOWNESS)
    restart_under_systemd()
    wait_until(lambda: "vip" in kinds(drain(lan, "n1", "--dry-run")["moved"]), "the VIP's return", 20 * SLOWNESS)
    assert "no longer announces" not in lan.log("n1")

    state.write_text("stopping\n")
    with steady_clients({"LAN VIP": (lan.far, LAN_VIP, PORT)}):
        power_down(lan, "n1")
        assert "no longer announces" in lan.log("n1")
        assert ask(lan.far, LAN_VIP, PORT).startswith("member")


@contextmanager
def longest_silence(place, address):
    """Sends a request every 10 ms. Yields a list that ends up with the longest time between two replies, in seconds."""
    result, replies, is_done = [], [time.monotonic()], threading.Event()

    def probe():
        while not is_done.wait(0.01):
            with socket_at(place, socket.AF_INET, socket.SOCK_STREAM) as client:
                client.settimeout(0.05)
                if client.connect_ex((address, PORT)) == 0:
                    replies.append(time.monotonic())

    thread = threading.Thread(target=probe)
    thread.start()
    try:
        yield result
        ended = time.monotonic()
        wait_until(lambda: replies[-1] > ended + 1, "replies after the reboot", 30 * SLOWNESS)
    finally:
        is_done.set()
        thread.join()
    result.append(max(later - earlier for earlier, later in pairwise(replies)))


@mark.long
@mark.timing
@mark.needs("keepalived")
def test_a_reboot_moves_a_vip_no_slower_than_keepalived(lan, work):
    lan.build(3)
    state, restart_under_systemd = fake_systemd(lan)
    restart_under_systemd()
    serve_on_lan(lan, [VM(lan, "member", "n3", 3, 11, security="web")])
    wait_until(lambda: "vip" in kinds(drain(lan, "n1", "--dry-run")["moved"]), "other candidates for the VIP", 20 * SLOWNESS)
    daemons = {}
    for host, priority in ("n1", 150), ("n2", 100):
        serve(lan.places[host], host, PORT)
        (work / f"{host}.conf").write_text(
            f"vrrp_instance peer {{\n interface eth0\n virtual_router_id 7\n priority {priority}\n"
            f" virtual_ipaddress {{\n {VRRP_VIP}/24\n }}\n}}\n")
        files = ["-f", work / f"{host}.conf", "-p", work / f"{host}.pid", "-r", work / f"{host}.vrrp"]
        daemons[host] = subprocess.Popen(lan.places[host].command("keepalived", "-n", "-P", *files))
    try:
        answers("n1", lan.far, VRRP_VIP, PORT)
        state.write_text("stopping\n")
        with longest_silence(lan.far, LAN_VIP) as ours, longest_silence(lan.far, VRRP_VIP) as theirs:
            daemons["n1"].terminate()
            power_down(lan, "n1")
    finally:
        for daemon in daemons.values():
            daemon.terminate()
            daemon.wait()
    print(f"longest silence: Selvage {ours[0]:.2f} s, keepalived {theirs[0]:.2f} s")
    assert ours[0] <= bound(theirs[0], 5 * SLOWNESS)


def test_hosts_that_were_called_safe_can_all_stop_in_any_order_of_drains(lan):
    lan.build(3)
    members = [VM(lan, f"member{number}", f"n{number}", 3, 10 + number, security="web") for number in (1, 2)]
    publish_on_lan(lan, members, ["n1", "n2"])
    drain(lan, "n2")
    header, *hosts = lan.ask("n1", "get", "hosts").splitlines()
    assert [row.split()[0] for row in hosts if row[header.index("DRAINED"):].startswith(("true", "yes"))] == ["n2"], hosts
    assert {node["name"] for node in lan.get("n1", "/v1/cluster")[1]["nodes"] if node.get("isDrained")} == {"n2"}
    rows = lan.ask("n1", "member", "web/www").splitlines()[1:]
    assert ["drained" in row.split()[:5] for row in rows] == [False, True], rows
    lan.ask("n1", "undrain", "n2")
    for vm in members:
        lan.ask("n1", "unbind", f"web/b3/{vm.name}", "--wait")

    for order in permutations(["n1", "n2", "n3"], 2):
        first, second = (drain(lan, host) for host in order)
        assert first["isSafeToStop"] and not first["remaining"], (order, first)
        assert not second["isSafeToStop"] and second["drainedVoters"] == [order[0]], (order, second)
        for host in order:
            lan.ask("n1", "undrain", host)
