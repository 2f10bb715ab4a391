"""Workloads use the addresses that a provider delivers to one host's own MAC."""

import contextlib
import json
import re
import socket
import subprocess
from itertools import product

import pytest
from cluster import SLOWNESS, Refused
from harness.lan import (
    FAR,
    ROUTER,
    answers,
    ask,
    connect,
    host_address,
    say,
    serve,
    sh,
    socket_at,
)
from harness.provider_site import ON_LINK, ROUTED, ProviderSite, assign, on_link, routed
from harness.shop import TCP, UDP, VM, both, restart, subnets, upcalls
from harness.waiting import wait_until
from pytest import mark, param

pytestmark = mark.cluster
FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}
ESP = 50
# These options allow any source address.
TRANSPARENT = {socket.AF_INET: (socket.SOL_IP, socket.IP_TRANSPARENT), socket.AF_INET6: (socket.IPPROTO_IPV6, 75)}


def check_both_directions(site):
    for (vm, public), family, kind in product(site.public.items(), FAMILIES, (TCP, UDP)):
        answers(f"{vm.name} {FAR[family]}", site.lan.far, public[family], 8080, kind)
        answers(f"far {public[family]}", vm.place, FAR[family], 80, kind)


def open_connections(site):
    clients = []
    for (vm, public), family in product(site.public.items(), FAMILIES):
        clients += [connect(site.lan.far, public[family], 8080, seconds=15 * SLOWNESS), connect(vm.place, FAR[family], 80, seconds=15 * SLOWNESS)]
    assert all(map(say, clients))
    return clients


def arrives(sender, source, receiver, destination, own_address, protocol=socket.IPPROTO_UDP, port=53):
    """Whether one of a few packets from a source address reaches the receiver's network stack."""
    family = FAMILIES[6 if ":" in source else 4]
    with socket_at(receiver, family, socket.SOCK_RAW, protocol) as listener, socket_at(sender, family, socket.SOCK_RAW, protocol) as client:
        listener.bind((own_address, 0))
        listener.settimeout(SLOWNESS / 3)
        client.setsockopt(*TRANSPARENT[family], 1)
        client.bind((source, 0))
        for _ in range(3):
            client.sendto((40_000).to_bytes(2) + port.to_bytes(2) + b"\0\x0c\xff\xffping", (destination, 0))
            with contextlib.suppress(TimeoutError):
                return bool(listener.recv(100))
    return False


@mark.parametrize("settings", [param({"security": "web"}, id="group"), param({}, id="open", marks=mark.long)])
def test_workloads_on_any_host_hold_provider_addresses(lan, settings):
    site = ProviderSite(lan, **settings)
    check_both_directions(site)
    for family in FAMILIES:
        answers(f"far {host_address(2, family)}", site.inner.place, FAR[family], 80)
        for vm, public in site.public.items():
            assert bool(ask(lan.far, public[family], 53)) == (not settings)
            answers(vm.name, lan.far, public[family], 8080, UDP, size=4000)
            answers(vm.name, site.inner.place, public[family], 8080)
            for host in lan.hosts:
                answers(vm.name, host, public[family], 8080)
            assert arrives(vm.place, vm.addresses[family], lan.far, FAR[family], FAR[family], ESP)
    for host in "n1", "n2":
        site.ping_gateway(host)
    assert lan.ask("n1", "status").startswith("OK")


def test_a_grant_opens_only_its_own_addresses(lan):
    site = ProviderSite(lan, security="web")
    twin = VM(lan, "twin", "n1", 7, 9, leased=True)
    twin.port["address"] = [f"{routed(3, 4)}/28", f"{routed(3, 6)}/64"]
    sh(twin.place, f"""ip address add {twin.port["address"][0]} dev eth0; ip address add {twin.port["address"][1]} dev eth0 nodad
        ip route add default via {routed(1, 4)}; ip route add default via {routed(1, 6)}""")
    site.tenants["other"] = {
        "bridges": {"b": {"subnet": list(ROUTED.values()), "ports": {"twin": twin.port}}}, "routers": {"gw": {"links": ["b"], "outside": "hosts"}}}
    site.apply()
    check_both_directions(site)
    for number, host in enumerate(lan.hosts, 1):
        serve(host, "host", 2222)
        for family in FAMILIES:
            answers("host", lan.far, host_address(number, family), 2222)
            assert not any(ask(vm.place, host_address(number, family), 2222) for vm in site.public)
    near, far = site.direct
    for family, network in zip(FAMILIES, subnets(1)):
        # Another tenant with the same addresses stays behind SNAT, and reaches the public ones like any client.
        answers(f"far {host_address(1, family)}", twin.place, FAR[family], 80)
        answers("far-nat", twin.place, on_link(2, family), 8080)
        sh(lan.router, f"ip route add {network} via {host_address(1, family)}")
        private = site.floating[0].addresses[family]
        assert not arrives(lan.far, FAR[family], site.floating[0].place, private, private, port=8080)
        # Members of the group may use any port, and nobody outside can pass for one.
        target = near.addresses[family]
        assert arrives(far.place, far.addresses[family], near.place, target, target)
        assert arrives(lan.far, FAR[family], near.place, target, target, port=8080)
        assert not arrives(lan.far, site.inner.addresses[family], near.place, target, target)


def test_only_an_operator_grants_addresses(lan, work):
    site = ProviderSite(lan)
    subprocess.run(["ip", "address", "add", "192.0.2.200/24", "dev", "switch"], check=True)
    (work / "key").write_text(lan.ask("n1", "cluster", "keys", "create", "shop", "--role", "tenant:shop"))
    as_tenant = ["--server", host_address(1), "--ca", f"{lan.data('n1')}/authorities.pem", "--access-key", work / "key"]

    def apply_as_tenant():
        (work / "own.json").write_text(json.dumps({"tenants": site.tenants}))
        lan.run("apply", work / "own.json", *as_tenant)

    site.router["floating"][on_link(3, 4)] = site.inner.addresses[4]
    apply_as_tenant()
    answers("inner", lan.far, on_link(3, 4), 8080)
    site.router["providerAddresses"].append({"network": "198.51.100.64/28", "host": "n2"})
    with pytest.raises(Refused, match="may not change providerAddresses"):
        apply_as_tenant()


def test_status_and_drain_name_provider_addresses_at_risk(lan):
    site = ProviderSite(lan)
    forecast = subprocess.run([lan.binary, "drain", "n1", "--dry-run", "--socket", lan.socket("n1")], capture_output=True, text=True, check=False)
    assert f"remains: provider address {ROUTED[4]}" in forecast.stdout
    site.router["floating"][host_address(2, 6)] = site.inner.addresses[6]
    site.apply()
    lan.alarm("n1", "outside", f"{host_address(2, 6)} of shop/gw doesn't work: it belongs to a host")
    del site.router["floating"][host_address(2, 6)]
    site.router["providerAddresses"][0]["host"] = "n9"
    site.apply()
    lan.alarm("n1", "outside", "its host n9 isn't a node")
    site.move_to("n1")
    lan.calm("n1", "outside")
    lan.ask("n1", "remove", "router", "shop/gw", "providerAddresses", f"network={ROUTED[4]}")
    wait_until(lambda: not ask(lan.far, routed(2, 4), 8080), "the end of the grant")


def test_the_provider_learns_at_once_that_addresses_on_its_link_have_moved(lan):
    site = ProviderSite(lan)
    check_both_directions(site)
    assign(lan, "n2")
    site.router["providerAddresses"][0]["host"] = "n2"
    site.apply()
    mac = sh(lan.places["n2"], "ip -brief link show eth0").split()[2]
    for family in FAMILIES:
        wait_until(lambda family=family: mac in sh(lan.router, f"ip neighbor show {on_link(1, family)}"), "the new MAC in the provider's cache")


def test_nat_rules_and_vips_use_provider_addresses(lan):
    site = ProviderSite(lan, security="web")
    site.tenants["shop"]["pools"] = {"www": {"members": list(site.inner.addresses.values())}}
    site.router["vips"] = [item for family in FAMILIES for item in both(address=on_link(3, family), port=8080, pool="www")]
    site.router["nat"] = [
        rule for family, own in site.inner.addresses.items() for rule in [
            *both(destination=on_link(4, family), destinationPort=80, action=f"dnat {own} port 8080"),
            {"source": own, "notDestination": subnets(1), "action": f"snat {on_link(4, family)}"}]]
    site.router["publish"] = [*both(port=81, to="public/far", target=8080), *both(port=82, to="b1/far-nat", target=8080)]
    site.apply()
    for family, kind in product(FAMILIES, (TCP, UDP)):
        answers(f"inner {FAR[family]}", lan.far, on_link(3, family), 8080, kind)
        answers(f"inner {FAR[family]}", lan.far, on_link(4, family), 80, kind)
        answers(f"far {on_link(4, family)}", site.inner.place, FAR[family], 80, kind)
        for host, (port, name) in product((1, 2), [(81, "far"), (82, "far-nat")]):
            answers(f"{name} {FAR[family]}", lan.far, host_address(host, family), port, kind)


def test_trace_and_reach_know_provider_addresses(lan):
    site = ProviderSite(lan, security="web")
    check_both_directions(site)

    def verdict(*arguments):
        text = lan.ask("n2", "trace", *arguments)
        return re.search(r"^verdict +(\w+)", text, re.MULTILINE)[1], text

    for (vm, public), family in product(site.public.items(), FAMILIES):
        assert [verdict("outside", public[family], "tcp", port)[0] for port in ("8080", "53")] == ["forward", "drop"]
        outcome, text = verdict(vm.name, FAR[family], "tcp", "80")
        assert outcome == "forward" and "leaves via eth0, without NAT" in text
        outcome, text = verdict(vm.name, host_address(1, family), "tcp", "22")
        assert outcome == "drop" and "refused by the host" in text
    assert verdict("outside", on_link(5, 4), "tcp", "80")[0] == "drop"
    for vm in site.public:
        assert "8080" in lan.ask("n1", "reach", "outside", vm.name)
    assert "8080" not in lan.ask("n1", "reach", "outside", "inner")


def test_the_router_reports_a_small_mtu_from_an_address_that_the_provider_accepts(lan):
    site = ProviderSite(lan)
    for vm in site.public:
        sh(lan.places[vm.host], f"ip link set {vm.interface} mtu 1300")
    for public, family in product(site.public.values(), FAMILIES):
        ping = f"ip -{family} route flush cache; ping -c1 -W{SLOWNESS} -M do -s 1350 {public[family]} 2>&1 || true"
        wait_until(lambda ping=ping: re.search(r"mtu ?= ?1300", sh(lan.far, ping)), "an error with the MTU", 15 * SLOWNESS)


def test_connections_survive_changes_and_end_with_the_grant(lan):
    site = ProviderSite(lan, security="web")
    check_both_directions(site)
    clients = open_connections(site)
    before = upcalls(lan)
    for vm, family in product(site.direct, FAMILIES):
        for _ in range(50):
            assert ask(lan.far, vm.addresses[family], 8080) and ask(vm.place, FAR[family], 80)
    assert upcalls(lan) - before < 200, "400 connections should need no upcalls"

    site.router["publish"] = [{"port": 81, "to": "public/far"}]
    site.apply()
    assert all(map(say, clients))
    for host in "n1", "n2":
        restart(lan, host)
        assert all(map(say, clients))
    for vm, bridge in zip([*site.direct, *site.floating], ["public", "public", "b1", "b1"]):
        vm.migrate(lan, f"shop/{bridge}/{vm.name}", "n2" if vm.host == "n1" else "n1")
        vm.port["host"] = vm.host
    assert all(map(say, clients))
    site.move_to("n2")
    check_both_directions(site)
    assert all(map(say, clients))

    del site.router["providerAddresses"], site.router["floating"]
    site.apply()
    for client in clients:
        client.settimeout(SLOWNESS / 4)
        with pytest.raises(OSError):
            assert say(client)
    assert not any(ask(lan.far, vm.addresses[family], 8080) for vm, family in product(site.direct, FAMILIES))
    sh(lan.router, f"ip neighbor flush dev eth0; ping -c1 -W1 {on_link(1, 4)} || true")
    assert "lladdr" not in sh(lan.router, f"ip neighbor show {on_link(1, 4)}")


def test_a_firewall_that_blocks_provider_addresses_raises_an_alarm(lan):
    ProviderSite(lan)
    rule = f"ip daddr {{ {ROUTED[4]}, {ON_LINK[4]} }} ip saddr != {ROUTER[4]} ct state new drop"
    sh(lan.places["n1"], f"nft 'table inet own {{ chain forward {{ type filter hook forward priority 0; {rule}; }}; }}'")
    lan.alarm("n1", "firewall", "provider address")
