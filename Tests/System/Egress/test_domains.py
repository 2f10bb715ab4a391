"""Rules with `domains` open the addresses that a port has resolved, and nothing else."""
import contextlib
import functools
import ipaddress
import json
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import SLOWNESS, Refused
from harness.dns import NXDOMAIN, SERVFAIL, Resolver, lookup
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
from harness.shop import TCP, UDP, VIP, VM, address, report, restart, subnets, upcalls
from harness.waiting import wait_until
from pytest import fixture, mark, param, raises

pytestmark = mark.cluster

FAMILIES = 4, 6
# The far server has all addresses of these networks.
NETWORKS = {4: ipaddress.ip_network("100.96.0.0/16"), 6: ipaddress.ip_network("2001:db8:200::/64")}
PATTERNS = ["*.example.org", "Git.Example.COM."]
EITHER = mark.parametrize("site", ["group", "chain"], indirect=True)


def server(number, family=4):
    return str(NETWORKS[family][number])


def servers(number):
    return [server(number, family) for family in FAMILIES]


def trace(lan, packet, tenant="acme"):
    try:
        return lan.ask("n1", "trace", f"{tenant}/b1/vm", packet)
    except Refused as error:
        return str(error)


def start_hosts(lan):
    if lan.datapath != "kernel":
        lan.start = functools.partial(lambda start, name, **options: start(name, "--threads", "2", **options), lan.start)
    lan.build(2, far_serves=False)
    for family, network in NETWORKS.items():
        sh(lan.router, f"ip route add {network} via {FAR[family]}")
        sh(lan.far, f"ip route add local {network} dev lo")
    serve(lan.far, "far", 80).listen(4096)
    serve(lan.far, "far", 81)
    for own in (own for number in range(1, 4) for own in servers(number)):
        sh(lan.far, f"ip address add {own} dev lo" + " nodad" * (":" in own))
        serve(lan.far, "far", 80, UDP, own)
    lan.resolver = Resolver(lan.router, ROUTER[4], {})
    return lan


class Site:
    """`vm` and `neighbor` may reach PATTERNS at port 80, by a security group or by an egress chain. `db` accepts everybody."""

    def __init__(self, lan, kind, name="acme"):
        self.lan, self.kind, self.name, self.resolver = lan, kind, name, lan.resolver
        self.resolver.reset({
            "mirror.example.org": servers(1), "git.example.com": servers(2), "other.example.net": servers(3), "example.org": servers(4)})
        filters = {"security": "build"} if kind == "group" else {"security": "open", "egress": "leaving"}
        self.vm, self.neighbor = VM(lan, "vm", "n2", 1, 11, **filters), VM(lan, "neighbor", "n2", 1, 12, **filters)
        self.db = VM(lan, "db", "n1", 2, 11)
        serve(self.db.place, "db", 80)
        self.tenant = {
            "pools": {"db": {"members": [{"address": own} for own in self.db.addresses.values()]}},
            "bridges": {
                "b1": {"subnet": subnets(1), "dns": {"forward": ROUTER[4]}, "ports": {"vm": self.vm.port, "neighbor": self.neighbor.port}},
                "b2": {"subnet": subnets(2), "ports": {"db": self.db.port}}},
            "routers": {"gw": {
                "links": ["b1", "b2"], "outside": "hosts", "vips": [{"address": vip, "port": 80, "pool": "db"} for vip in VIP.values()]}}}
        self.allow(PATTERNS)
        for family in FAMILIES:
            answers("far", self.db.place, server(1, family), 80)

    def allow(self, patterns, *more):
        rules = [{"id": protocol, "protocol": protocol, "port": 80, "domains": patterns} for protocol in ("tcp", "udp")] + list(more)
        self.tenant["securityGroups"] = {"open": {}, "build": {"out": rules if self.kind == "group" else []}}
        if self.kind == "chain":
            neighbor_discovery = [{"protocol": "icmpv6", "icmp": kind, "action": "accept"} for kind in (135, 136)]
            accepted = [rule | {"action": "accept"} for rule in rules]
            self.tenant["chains"] = {"leaving": [*accepted, *neighbor_discovery, {"id": "rest", "action": "drop"}]}
        return self.lan.apply({"tenants": {self.name: self.tenant}})

    def resolve(self, name, family=4, kind=UDP, vm=None):
        return lookup((vm or self.vm).place, address(1, 1, family), name, family, kind)

    def open(self, target, kind=TCP):
        client = connect(self.vm.place, target, 80, kind, seconds=20 * SLOWNESS)
        assert say(client).startswith("far")
        return client

    def assert_closed(self, targets, port=80, vm=None):
        attempts = [((vm or self.vm).place, target, port, kind) for target in targets for kind in (TCP, UDP)]
        with ThreadPoolExecutor(len(attempts)) as pool:
            assert [attempt[1:] for attempt, reply in zip(attempts, pool.map(lambda attempt: ask(*attempt), attempts)) if reply] == []


@fixture
def site(lan, request):
    return Site(start_hosts(lan), getattr(request, "param", "group"))


@fixture(scope="module")
def shared_hosts(module_lan):
    return start_hosts(module_lan)


@fixture
def shared_site(shared_lan, request):
    return Site(shared_lan, getattr(request, "param", "group"), shared_lan.tenant)


@mark.parametrize("shared_site", ["group", "chain"], indirect=True)
def test_an_address_opens_for_the_port_that_resolved_it(shared_site):
    site = shared_site
    site.assert_closed(servers(1) + servers(2))
    assert "resolved no names" in trace(site.lan, f"tcp to {server(1)}:80", site.name)
    for family in FAMILIES:
        for number, name, transport in (1, "MIRROR.example.org", UDP), (2, "git.example.com", TCP):
            assert site.resolve(name, family, transport) == [server(number, family)]
            for kind in TCP, UDP:
                site.open(server(number, family), kind).close()
    site.assert_closed(servers(1), vm=site.neighbor)
    site.assert_closed(servers(1), port=81)

    # Only security groups filter queries.
    for family, transport in zip(FAMILIES, (UDP, TCP)):
        for number, name in (3, "other.example.net"), (4, "example.org"):
            assert site.resolve(name, family, transport) == (NXDOMAIN if site.kind == "group" else [server(number, family)])
    assert ("other.example.net" in site.resolver.queries) == (site.kind == "chain")
    assert site.resolve(f"db.b2.{site.name}.internal") == [site.db.addresses[4]]
    site.assert_closed(servers(3) + servers(4))

    # A rule to any address turns the filter off, and a new rule applies to earlier lookups.
    site.allow(PATTERNS, {"protocol": "udp", "port": 123})
    for family in FAMILIES:
        assert site.resolve("other.example.net", family) == [server(3, family)]
    site.assert_closed(servers(3))
    site.allow(["other.example.net"])
    for own in servers(3):
        site.open(own).close()
    site.assert_closed(servers(1))

    # Some resolvers query each target of a CNAME chain themselves.
    site.allow(PATTERNS)
    site.resolver.zone |= {"www.example.org": "edge.cdn.test", "edge.cdn.test": "a.cdn.test", "a.cdn.test": [server(5)]}
    assert site.resolve("www.example.org") == [server(5)]
    site.open(server(5)).close()
    site.resolver.zone["a.cdn.test"] = servers(6)
    for family in FAMILIES:
        assert site.resolve("a.cdn.test", family) == [server(6, family)]
        site.open(server(6, family)).close()
    site.resolve("a.cdn.test", vm=site.neighbor)
    site.assert_closed(servers(6), vm=site.neighbor)


@EITHER
def test_a_hostile_reply_opens_nothing_inside(site):
    lan = site.lan
    serve(lan.places["n1"], "host", 80)
    # Host egress would refuse the hosts' addresses by itself.
    site.tenant["routers"]["gw"]["reach"] = [host_address(1), host_address(1, 6)]
    site.allow(PATTERNS)
    targets = [*site.db.addresses.values(), *VIP.values(), host_address(1), host_address(1, 6)]
    for target in targets[-2:]:
        answers("host", site.db.place, target, 80)
    site.resolver.zone["evil.example.org"] = targets
    for family in FAMILIES:
        assert len(site.resolve("evil.example.org", family)) == 3
    # Hosts tell each other the addresses besides those of their tunnels.
    wait_until(lambda: "domains never match" in trace(site.lan, f"tcp to [{host_address(1, 6)}]:80"), "the hosts' addresses")
    site.assert_closed(targets)


def test_the_hosts_addresses_stay_closed_without_host_egress(lan):
    lan.build(2)
    vm, target = VM(lan, "vm", "n2", 1, 11, security="build"), host_address(1, 6)
    Resolver(lan.router, ROUTER[4], {"evil.example.org": [target]})
    lan.apply({"tenants": {"acme": {
        "securityGroups": {"build": {"out": [{"domains": PATTERNS}]}},
        "bridges": {"b1": {"subnet": subnets(1), "dns": {"forward": ROUTER[4]}, "ports": {"vm": vm.port}}},
        "routers": {"gw": {"links": ["b1"]}}}}})
    assert lookup(vm.place, address(1, 1), "evil.example.org", 6) == [target]
    wait_until(lambda: "domains never match" in trace(lan, f"tcp to [{target}]:80"), "the hosts' addresses")


@mark.parametrize("site", ["group", param("chain", marks=mark.long)], indirect=True)
def test_no_syn_overtakes_its_rule(site):
    """A scan makes the node install flows that drop many connections at once."""
    numbers = range(1000, 1500)
    site.resolver.zone |= {f"host{number}.example.org": servers(number) for number in numbers}
    for family in FAMILIES:
        for number in [*numbers] * 4:
            with socket_at(site.vm.place, socket.AF_INET if family == 4 else socket.AF_INET6, TCP) as scanner:
                scanner.setblocking(False)
                scanner.connect_ex((server(number, family), 80))
            time.sleep(0.0002 * SLOWNESS)
        for number in numbers:
            [found] = site.resolve(f"host{number}.example.org", family)
            with site.open(found) as client:
                # tcpi_total_retrans
                assert client.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 104)[100:] == bytes(4), f"a segment to {found} was lost"


@mark.parametrize("site", ["chain", param("group", marks=mark.long)], indirect=True)
def test_connections_outlast_expiry_restart_and_migration(site):
    lan, grace = site.lan, 4 * int(SLOWNESS)
    # With host egress, a VM that migrates gets another source address.
    site.tenant["egressIPs"] = {"fixed": {
        "group": site.vm.port["security"], "address": ["192.0.2.50/24", "2001:db8:2::50/64"], "via": list(ROUTER.values()),
        "nic": "eth0", "hosts": "n1"}}
    for family in FAMILIES:
        site.resolve("git.example.com", family)
    site.tenant["timeouts"] = {"domains": grace}
    site.allow(PATTERNS)
    site.resolver.ttl = 1
    for family in FAMILIES:
        site.resolve("mirror.example.org", family)
    idle, busy = ([site.open(own, kind) for own in servers(1) for kind in (TCP, UDP)] for _ in range(2))
    denied = [connect(site.vm.place, own, 80, UDP, seconds=0) for own in servers(3)]

    def exchange(connections):
        for connection in connections:
            assert say(connection).startswith("far")
        for connection in denied:
            connection.send(b"?")
            with raises(BlockingIOError):
                connection.recv(100)

    def has_expired():
        exchange(busy)
        return all("was resolved" not in trace(site.lan, f"tcp to {own}:80") for own in (server(1), f"[{server(1, 6)}]"))

    wait_until(has_expired, "the expiry of the name", 10 * grace, pause=0.3)
    site.assert_closed(servers(1))
    for event in (lambda: None), (lambda: restart(lan, "n2")), (lambda: site.vm.migrate(lan, "acme/b1/vm", "n1")):
        event()
        for own in servers(2):
            answers("far", site.vm.place, own, 80)
        exchange(busy + idle)
    site.assert_closed(servers(1))


def test_new_connections_renew_a_name_without_upcalls(site):
    lifetime = 4 * int(SLOWNESS)
    site.tenant["timeouts"] = {"domains": lifetime}
    site.allow(PATTERNS)
    site.resolver.ttl = 0
    for family in FAMILIES:
        site.resolve("mirror.example.org", family)
        site.open(server(1, family)).close()
    end, before, count = time.monotonic() + 2 * lifetime, upcalls(site.lan), 0
    while time.monotonic() < end:
        site.open(servers(1)[count % 2]).close()
        count += 1
        time.sleep(0.005)
    # Neighbor discovery and the first flows of each kind cause a few.
    assert upcalls(site.lan) - before < 60 < count / 2


def test_names_are_read_from_disk_when_no_other_host_runs(site):
    site.resolve("mirror.example.org")
    for name in "n1", "n2":
        site.lan.processes[name].terminate()
        site.lan.processes[name].wait()
    site.lan.start("n2")
    answers("far", site.vm.place, server(1), 80)


@mark.needs("musl-gcc", "gcc")
def test_search_lists_of_glibc_and_musl(shared_site, work):
    site = shared_site
    (work / "resolv.conf").write_text(f"nameserver {address(1, 1)}\nsearch corp.test svc.corp.test {site.name}.internal\noptions ndots:5\n")
    for vm, compiler in (site.vm, ["gcc"]), (site.neighbor, ["musl-gcc", "-static"]):
        subprocess.run([*compiler, "-o", work / "resolve", Path(__file__).with_name("resolve.c")], check=True)

        def resolve(name, vm=vm):
            script = f"mount --bind {work}/resolv.conf /etc/resolv.conf; exec {work}/resolve {name}"
            return set(vm.place.run("unshare", "--mount", "sh", "-ec", script).split())

        assert resolve("mirror.example.org") == set(servers(1))
        assert resolve("other.example.net") == set()
        assert resolve("db.b2") == set(site.db.addresses.values())
        for own in servers(1):
            answers("far", vm.place, own, 80)
    assert set(site.resolver.queries) == {"mirror.example.org"}


def test_a_port_at_its_limit_gets_servfail(shared_site):
    site = shared_site
    limit, size = 16_384, 2048
    for part in range(limit // size + 1):
        site.resolver.zone[f"s3-{part}.example.org"] = [server(number) for number in range(1 + part * size, 1 + (part + 1) * size)]
    for part in range(limit // size):
        assert len(site.resolve(f"s3-{part}.example.org", kind=TCP)) == size
    assert site.resolve(f"s3-{limit // size}.example.org", kind=TCP) == SERVFAIL
    site.lan.alarm("n2", "capacity", f"resolved names at port {site.name}/b1/vm")
    for number in 1, limit:
        site.open(server(number)).close()
    assert site.resolve("git.example.com", vm=site.neighbor) == [server(2)]
    answers("far", site.neighbor.place, server(2), 80)


@EITHER
def test_queries_for_a_dns_proxy_are_relayed_if_rules_allow_them(site):
    other = Resolver(site.lan.router, ROUTER[6], site.resolver.zone)
    del site.tenant["bridges"]["b1"]["dns"]
    site.vm.port["dnsProxy"] = list(ROUTER.values())
    site.allow(PATTERNS)
    for resolver, kind in zip(ROUTER.values(), (UDP, TCP)):
        with raises(TimeoutError):
            lookup(site.vm.place, resolver, "mirror.example.org", kind=kind, seconds=SLOWNESS / 2)
    assert site.resolver.queries == other.queries == []
    site.allow(PATTERNS, *({"protocol": protocol, "port": 53, "destination": list(ROUTER.values())} for protocol in ("udp", "tcp")))
    for family in FAMILIES:
        for number, name, kind in (1, "mirror.example.org", UDP), (2, "git.example.com", TCP):
            for vm in site.vm, site.neighbor:
                assert lookup(vm.place, ROUTER[family], name, family, kind) == [server(number, family)]
            site.open(server(number, family)).close()
    # The neighbor has asked the same servers directly.
    site.assert_closed(servers(1) + servers(2), vm=site.neighbor)


def test_reports_show_names(site):
    lan = site.lan
    assert "group acme/build, rule tcp" in trace(site.lan, f"dns mirror.example.org to {address(1, 1)}")
    assert "no domains of the port's security groups match" in trace(site.lan, f"dns other.example.net to {address(1, 1)}")
    site.resolve("mirror.example.org")
    site.open(server(1)).close()
    site.assert_closed([server(1)], port=81)
    for name, kind in ("other.example.net", UDP), ("example.org", TCP):
        assert site.resolve(name, kind=kind) == NXDOMAIN

    def seen(*words):
        return {(what.get("domain") or what.get("query"), what.get("port"), what["verdict"])
                for what in (item["what"] for item in report(lan, "observe", *words)["items"])}

    expected = {("mirror.example.org", 80, "passed"), ("mirror.example.org", 81, "dropped"),
                ("other.example.net", 53, "dropped"), ("example.org", 53, "dropped")}
    wait_until(lambda: expected <= seen("vm"), "the observations")
    assert {name for name, _, _ in seen("*.example.org")} == {"mirror.example.org"}
    assert "dns other.example.net" in lan.ask("n1", "observe", "--dropped")
    roles = {item["what"]["toRole"] for item in lan.get("n1", "/v1/observe?view=map")[1]["items"]}
    assert {"domain:mirror.example.org", "domain:other.example.net"} <= roles

    def denial(packet):
        return lan.get("n1", f"/v1/node/trace?port=acme/b1/vm&packet={packet.replace(' ', '%20')}")[1]["denial"]

    assert {"domain": "mirror.example.org", "port": 81, "list": "out"}.items() <= denial("mirror.example.org tcp 81").items()
    assert {"domain": "other.example.net", "isQuery": True}.items() <= denial(f"dns other.example.net to {address(1, 1)}").items()
    assert "only if resolved for *.example.org git.example.com" in lan.ask("n1", "reach", "acme/b1/vm", "outside")


def test_suggest_writes_the_names_that_a_workload_needed(shared_site, work):
    site, lan = shared_site, shared_site.lan
    site.tenant["securityGroups"]["build"] = {}
    lan.apply({"tenants": {site.name: site.tenant}})
    site.resolver.zone |= {"www.example.org": "edge.cdn.test", "edge.cdn.test": servers(5)}

    def work_as_usual():
        for family in FAMILIES:
            for name in "mirror.example.org", "www.example.org":
                site.open(*site.resolve(name, family)).close()

    site.resolve("other.example.net")
    with ThreadPoolExecutor(1) as pool:
        suggestion = pool.submit(lan.ask, "n1", "suggest", "vm", "--seconds", str(3 * int(SLOWNESS)), "--json")
        while not suggestion.done():
            work_as_usual()
            with contextlib.suppress(TimeoutError):
                suggestion.result(0.2)
    manifest = json.loads(suggestion.result())["manifest"]
    assert "domains: [mirror.example.org, www.example.org]" in manifest
    (work / "suggested.yaml").write_text(manifest)
    lan.ask("n1", "apply", "--merge", str(work / "suggested.yaml"), "--wait")
    lan.ask("n1", "set", "port", f"{site.name}/b1/vm", "security=vm-observed", "--wait")
    work_as_usual()
    assert site.resolve("git.example.com") == NXDOMAIN
    site.assert_closed([server(3)])
