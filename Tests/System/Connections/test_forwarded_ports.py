"""A forwarded port is its workload's own in both directions, whichever side speaks first."""

import socket
from itertools import product

from cluster import SLOWNESS
from harness.lan import FAR, ROUTER, answers, host_address, sh, socket_at
from harness.shop import TCP, UDP, VM, subnets
from harness.waiting import wait_until
from pytest import mark, param

pytestmark = mark.cluster
FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}
EXTERNAL = {4: "192.0.2.50", 6: "2001:db8:2::50"}
# External and internal port numbers, as in WireGuard, RTP and IKE.
FORWARDED = [(51820, 51820), (5000, 6000), (20_007, 20_007), (30_003, 31_003), (500, 500)]
SETTINGS = [("51820", None), ("5000", "6000"), ("20000-20999", None), ("30000-30009", "31000-31009"), ("500", None)]


def bound(place, address, port, kind=UDP):
    own = socket_at(place, FAMILIES[6 if ":" in address else 4], kind)
    own.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    own.settimeout(5 * SLOWNESS)
    own.bind((address, port))
    return own


def source_of(sender, destination, receiver, size=10):
    sender.sendto(bytes(size), destination)
    return receiver.recvfrom(9000)[1][:2]


def check_session(lan, vm, external, internal, peer_port=None):
    """The workload speaks first. `external` is the address and port that its peer must see throughout."""
    family = 6 if ":" in external[0] else 4
    with bound(vm.place, vm.addresses[family], internal) as own, bound(lan.far, FAR[family], peer_port or external[1]) as peer:
        far = peer.getsockname()[:2]
        for size in 10, 10, 3000:
            assert source_of(own, far, peer, size) == external
            assert source_of(peer, external, own) == far


def start(lan, router, bridges=None, **settings):
    lan.build(2)
    vms = VM(lan, "pbx", "n2", 1, 11, **settings), VM(lan, "other", "n1", 1, 12, **settings)
    own = {"b1": {"subnet": subnets(1), "ports": {vm.name: vm.port for vm in vms}}}
    tenant = {"securityGroups": {"udp": {"in": [{"protocol": "udp"}]}}, "bridges": own | (bridges or {}), "routers": {"gw": router(vms[0])}}
    lan.apply({"tenants": {"shop": tenant}})
    for vm, family, kind in product(vms, FAMILIES, (TCP, UDP)):
        answers("far", vm.place, FAR[family], 80, kind)
    return vms


def with_nat_rules(vm):
    rules = [
        {"protocol": "udp", "destination": EXTERNAL[family], "destinationPort": ports, "action": f"dnat {address}" + (f" port {target}" if target else "")}
        for family, address in vm.addresses.items() for ports, target in SETTINGS]
    rules += [{"protocol": "tcp", "destination": EXTERNAL[family], "destinationPort": 5060, "action": f"dnat {address}"} for family, address in vm.addresses.items()]
    return {
        "links": ["b1", {"bridge": "lan", "address": [f"{EXTERNAL[4]}/24", f"{EXTERNAL[6]}/64"]}],
        "routes": [{"to": "0.0.0.0/0", "via": ROUTER[4]}, {"to": "::/0", "via": ROUTER[6]}],
        "nat": [*rules, {"outPort": "gw/lan", "action": "masquerade"}],
    }


def with_published_ports(**where):
    items = [{"protocol": "udp", "port": ports, "to": "b1/pbx", **({"target": int(target.split("-")[0])} if target else {}), **where} for ports, target in SETTINGS]
    return lambda _: {"links": ["b1"], "outside": "hosts", "publish": [*items, {"port": [443, 5060], "to": "b1/pbx"}]}


def tcp_source_port(lan, vm, family, port):
    with bound(lan.far, FAR[family], 2049, TCP) as listener:
        listener.listen()
        with bound(vm.place, vm.addresses[family], port, TCP) as own:
            own.connect((FAR[family], 2049))
            connection, client = listener.accept()
            connection.close()
            return client[1]


@mark.parametrize("settings", [param({}, id="open"), param({"security": "udp"}, id="group", marks=mark.long)])
def test_a_router_keeps_the_port_of_a_dnat_rule(lan, settings):
    pbx, other = start(lan, with_nat_rules, {"lan": {"ports": {"n1": {"host": "n1", "nic": "eth0"}}}}, **settings)
    for family in FAMILIES:
        for external, internal in FORWARDED:
            check_session(lan, pbx, (EXTERNAL[family], external), internal)
        assert tcp_source_port(lan, pbx, family, 5060) == 5060
        with bound(lan.far, FAR[family], 3478) as peer:
            for port in [51820, *range(20_000, 20_200)]:
                with bound(other.place, other.addresses[family], port) as own:
                    seen = source_of(own, (FAR[family], 3478), peer)[1]
                assert seen != 51820 and seen not in range(20_000, 21_000)


@mark.parametrize(("where", "host", "settings"), [
    param({}, 2, {}, id="all-hosts"),
    param({"hosts": ["n1"]}, 1, {"security": "udp"}, id="other-host"),
    param({}, 2, {"security": "udp"}, id="all-hosts-group", marks=mark.long),
    param({"hosts": ["n1"]}, 1, {}, id="other-host-open", marks=mark.long),
])
def test_a_host_keeps_a_published_port(lan, where, host, settings):
    pbx, _ = start(lan, with_published_ports(**where), **settings)
    for family in FAMILIES:
        for external, internal in FORWARDED:
            check_session(lan, pbx, (host_address(host, family), external), internal)
        assert tcp_source_port(lan, pbx, family, 5060) == 5060
        # An NFS server would take these for the host's root.
        assert tcp_source_port(lan, pbx, family, 443) >= 1024
        with bound(pbx.place, pbx.addresses[family], 500) as own, bound(lan.far, FAR[family], 2049) as peer:
            assert source_of(own, (FAR[family], 2049), peer)[1] >= 1024
    assert "the published port 5000" in lan.ask("n1", "trace", "pbx", f"udp {pbx.addresses[4]}:6000 > {FAR[4]}:3478")


@mark.needs("conntrack")
def test_a_session_keeps_its_ports_when_the_host_has_forgotten_it(lan):
    pbx, _ = start(lan, with_published_ports())
    external = host_address(2), 51820
    with bound(pbx.place, pbx.addresses[4], 51820) as own, bound(lan.far, FAR[4], 51820) as peer:
        steps = [(own, (FAR[4], 51820), peer, external), (peer, external, own, (FAR[4], 51820))]
        for order in steps, steps[::-1], steps:
            for sender, destination, receiver, expected in order:
                assert source_of(sender, destination, receiver) == expected
            sh(lan.places["n2"], f"conntrack -D -p udp --reply-src {FAR[4]} --reply-dst {external[0]} || conntrack -D -p udp --dst {external[0]}")


def test_a_port_that_is_published_for_another_workload_follows_at_once(lan):
    pbx, other = start(lan, with_published_ports())
    external = host_address(2), 51820
    check_session(lan, pbx, external, 51820)
    lan.ask("n1", "set", "router", "shop/gw", "publish=[{protocol: udp, port: 51820, to: b1/other}]", "--wait")
    with bound(other.place, other.addresses[4], 51820) as own, bound(lan.far, FAR[4], 51820) as peer:
        own.settimeout(SLOWNESS / 2)
        wait_until(lambda: source_of(peer, external, own), "the peer's datagram at the new workload", 5 * SLOWNESS)
