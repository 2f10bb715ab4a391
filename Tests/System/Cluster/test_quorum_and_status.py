"""What keeps working without a quorum, and what `status` says about failures."""

import socket
import struct
import subprocess

from cluster import SLOWNESS
from harness.gateway_site import GatewaySite
from harness.lan import answers, connect, sh, socket_at
from harness.shop import TCP, UDP, VM, address, report, subnets, tenant
from harness.waiting import wait_until
from pytest import mark

pytestmark = mark.cluster


def problems(lan, host):
    return [line for line in lan.ask(host, "status", "-o", "wide").splitlines() if line.startswith("problem: ")]


def await_problem(lan, host, words):
    return wait_until(lambda: next(line for line in problems(lan, host) if words in line), f"the problem '{words}'", 30 * SLOWNESS, pause=0.3)


@mark.parametrize("has_lent_block", [False, True], ids=["rows", "lent-block"])
def test_snat_carries_on_while_one_of_two_hosts_is_off(lan, has_lent_block):
    lan.build(2)
    client, server = VM(lan, "client", "n1", 1, 11), VM(lan, "server", "n1", 2, 11)
    shop = tenant([client, server])
    shop["routers"]["gw"] = {"links": ["b1", "b2"], "nat": [{"outPort": "gw/b2", "action": f"snat {address(2, 200)}"}]}
    lan.apply({"tenants": {"shop": shop}})
    listener = socket_at(server.place, socket.AF_INET, TCP)
    listener.bind(("", 9000))
    listener.listen()

    def external_port():
        with connect(client.place, server.addresses[4], 9000):
            connection, (_, port) = listener.accept()
            connection.close()
        return port

    def gets_lent_port():
        return report(lan, "state", f"{address(2, 200)}:{external_port()}", "--host", "n1")["n1"]["lent"]

    def reserved_ports():
        ranges = [text.split("-") for pool in report(lan, "state", "--host", "n1")["n1"]["ports"] for text in pool["ports"]]
        return sum(int(last) - int(first) + 1 for first, last in ranges)

    def await_slow_path():
        answers(f"server {address(2, 200)}", client.place, server.addresses[4], 8080, UDP)

    await_slow_path()
    wait_until(lambda: reserved_ports() > 10_000, "the host's share of the SNAT ports", 30 * SLOWNESS)
    if has_lent_block:
        wait_until(gets_lent_port, "a lent block", 20 * SLOWNESS)
    subprocess.run(["ip", "link", "set", "to-n2", "down"], check=True)
    lan.kill("n2")
    lan.restart("n1")
    # A lent block works at once, but the node waits three seconds for a leader before it reuses its other ports.
    await_slow_path()
    with listener:
        for _ in range(10_000):
            external_port()


@mark.parametrize("family", [4, 6])
def test_an_announced_address_is_reachable_at_once(lan, family):
    lan.build(2)
    shared = address(2, 50, family)
    client, server = VM(lan, "client", "n1", 1, 11), VM(lan, "server", "n2", 2, 11, security="plain", allowed=[shared])
    shop = tenant([client, server])
    shop["securityGroups"]["plain"]["in"].append({})
    lan.apply({"tenants": {"shop": shop}})
    wait_until(lambda: "nreachable" in sh(client.place, f"ping -c1 -W5 {shared} || true"), "the router's giving up", 20 * SLOWNESS)
    if family == 4:
        sh(server.place, f"ip address add {shared}/24 dev eth0")
        mac, ip = bytes.fromhex(server.mac.replace(":", "")), socket.inet_aton(shared)
        with socket_at(server.place, socket.AF_PACKET, socket.SOCK_RAW) as raw:
            raw.sendto(b"\xff" * 6 + mac + struct.pack("!HHHBBH", 0x806, 1, 0x800, 6, 4, 1) + mac + ip + bytes(6) + ip, ("eth0", 0))
    else:
        sh(server.place, f"ip address add {shared}/64 dev eth0 nodad; sysctl -q net.ipv6.conf.eth0.ndisc_notify=1; ip link set eth0 address {server.mac}")
    # Nothing but the announcement can teach the router this MAC.
    wait_until(lambda: server.mac in lan.ask("n1", "trace", "client", f"icmp to {shared}"), "the router's neighbor entry", 10 * SLOWNESS)
    sh(client.place, f"ping -c1 -W{2 * SLOWNESS} {shared}")


@mark.needs("bird")
def test_a_down_bgp_session_is_a_problem(lan):
    site = GatewaySite(lan)
    sh(lan.router, "nft 'table inet cut { chain input { type filter hook input priority 0; iifname up1 drop; }; }'")
    assert "100.64.1.1" in await_problem(lan, "n3", "the BGP session of uplink shop/edge/n1")
    sh(lan.router, "nft delete table inet cut")
    site.await_gateways("n1", "n2")
    assert lan.calm("n1", "bgp")


def test_a_learner_without_a_leader_is_a_problem(lan):
    lan.build(2)
    lan.ask("n1", "cluster", "demote", "n2", "--force")
    lan.kill("n1")
    assert lan.alarm("n2", "leader", "leader")
    lan.start("n1")
    assert lan.calm("n2", "leader")


@mark.alone
def test_a_node_is_ready_during_a_stream_of_changes(lan):
    lan.build(2)
    lan.apply({"tenants": {"shop": {"bridges": {"b": {}}}}})
    for number in range(200):
        assert lan.request("n1", "PUT", f"/v1/ports/shop/b/p{number}", {})[0] == 201
        assert lan.get("n1", "/readyz") == (200, {"status": "ready"})


def test_one_cause_is_one_problem_and_tenants_see_their_own(lan):
    lan.build(1)
    tenants = {
        name: {
            "bridges": {"b": {"subnet": subnets(1)[0], "ports": {f"vm{n}": {} for n in range(3)}}},
            "routers": {"gw": {"links": ["b"], "outside": "hosts"}}}
        for name in ("acme", "beta")}
    lan.apply({"tenants": tenants})
    sh(lan.places["n1"], "ip route delete default")
    assert "acme/gw and 1 more" in await_problem(lan, "n1", "no default route")
    assert len(problems(lan, "n1")) == 1

    tenants["acme"]["routers"]["gw"]["publish"] = [{"port": 80 + n, "to": f"b/vm{n}"} for n in range(3)]
    lan.apply({"tenants": tenants})
    assert "(and 2 more)" in await_problem(lan, "n1", "isn't published")

    def status_of(name):
        key = lan.ask("n1", "cluster", "keys", "create", name, "--role", f"tenant:{name}", "--renew")
        remote = "--server", "192.0.2.1", "--ca", f"{lan.data('n1')}/authorities.pem", "--access-key", key
        return lan.places["n1"].run(lan.binary, "status", *remote)

    assert status_of("beta").startswith("OK")
    wait_until(lambda: "acme/b/vm" in status_of("acme"), "the tenant's problem", 30 * SLOWNESS, pause=0.5)
