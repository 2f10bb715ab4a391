"""A group leaves from a fixed address of the LAN, by whichever host is up."""
import contextlib
import json
import subprocess
import time

from cluster import SLOWNESS
from harness.lan import FAR, ROUTER, answers, ask, connect, host_address, say, serve, sh
from harness.shop import TCP, UDP, VIP, VM, tenant
from harness.waiting import wait_until
from pytest import fixture, mark, param
from timing import bound

pytestmark = mark.cluster

EGRESS_IP = {4: "192.0.2.50", 6: "2001:db8:2::50"}
GATEWAYS = ["n2", "n3"]
ENTRY = {"group": "web", "address": [f"{EGRESS_IP[4]}/24", f"{EGRESS_IP[6]}/64"], "via": list(ROUTER.values()), "nic": "eth0", "hosts": GATEWAYS}


class Site:
    def __init__(self, lan):
        self.lan = lan
        lan.build(3)
        self.member, self.other = VM(lan, "member", "n1", 1, 11, security="web"), VM(lan, "other", "n1", 2, 11, security="plain")
        self.tenant = tenant([self.member, self.other])
        lan.apply({"tenants": {"shop": self.tenant | {"egressIPs": {"billing": ENTRY}}}})
        for family, address in EGRESS_IP.items():
            answers(f"far {address}", self.member.place, FAR[family], 80)

    def active_gateway(self):
        trace = self.lan.ask("n1", "trace", "member", f"icmp to {FAR[4]}")
        [host] = (host for host in GATEWAYS if f"on host {host}, via tunnel" in trace)
        return host

    def has_records(self, host, connections):
        listed = self.lan.ask(host, "state", "--host", host, "-o", "wide")
        return all(f":{connection.getsockname()[1]} " in listed for connection in connections)


@fixture
def site(lan):
    return Site(lan)


def test_only_members_use_the_address(site):
    lan, member = site.lan, site.member.place
    serve(lan.places["n1"], "host", 22)
    for family, address in EGRESS_IP.items():
        answers(f"far {address}", member, FAR[family], 80, UDP)
        answers(f"router {address}", member, ROUTER[family], 80)
        answers(f"far {host_address(1, family)}", site.other.place, FAR[family], 80)
        answers(f"other {site.member.addresses[family]}", member, site.other.addresses[family], 8080)
        for kind in TCP, UDP:
            answers(f"member {FAR[family]}", lan.far, host_address(1, family), 80, kind)
            answers("member", site.other.place, VIP[family], 8080, kind)
        # The hosts' addresses keep host egress, which refuses them.
        answers("host", lan.router, host_address(1, family), 22)
        wait_until(lambda family=family: not ask(member, host_address(1, family), 22), "the refusal of a host's address")
        sh(lan.router, f"ip route add {site.member.addresses[family]} via {address}")
        assert not ask(lan.router, site.member.addresses[family], 8080), "the LAN can route into the tenant"

    for host in GATEWAYS:
        lan.ask("n1", "set", "port", f"shop/lan-eth0/{host}", "enabled=false", "--wait")
    assert [ask(member, far, 80) for far in FAR.values()] == [None, None]
    lan.ask("n1", "set", "port", "shop/gw/egress-billing", "enabled=false", "--wait")
    assert [ask(member, far, 80) for far in FAR.values()] == [None, None]
    lan.ask("n1", "set", "port", "shop/b1/member", "security=plain", "--wait")
    for family in FAR:
        answers(f"far {host_address(1, family)}", member, FAR[family], 80)


def test_a_merge_expands_to_the_same_objects(lan, work):
    lan.build(1)
    plain, entries = tenant([]), {"egressIPs": {"billing": ENTRY | {"hosts": "n1"}}}
    lan.apply({"tenants": {"shop": plain | entries}})
    expanded = lan.ask("n1", "export")
    lan.apply({"tenants": {"shop": plain}})
    assert "fromGroup" in expanded and "egress-" not in lan.ask("n1", "export")
    (work / "entry.yaml").write_text(json.dumps({"tenants": {"shop": entries}}))
    for _ in range(2):
        lan.ask("n1", "apply", "--merge", str(work / "entry.yaml"))
        assert lan.ask("n1", "export").splitlines()[1:] == expanded.splitlines()[1:]


def lose_power(lan, host):
    subprocess.run(["ip", "link", "set", f"to-{host}", "nomaster"], check=True)
    lan.kill(host)


def drain(lan, host):
    lan.ask("n1", "drain", host)


@mark.timing
@mark.parametrize("event", [lose_power, param(drain, marks=mark.long)])
def test_connections_survive_their_gateway(site, event):
    lan = site.lan
    connections = [connect(site.member.place, far, 80, kind, seconds=30 * SLOWNESS) for far in FAR.values() for kind in [TCP] * 10 + [UDP]]
    for _ in range(3):
        before = [say(connection) for connection in connections]
        time.sleep(0.6)
    for host in "n1", *GATEWAYS:
        wait_until(lambda host=host: site.has_records(host, connections), "the records")
    gateway = site.active_gateway()
    event(lan, gateway)
    start = time.monotonic()

    def is_back(connection):
        connection.settimeout(0.02 * SLOWNESS)
        with contextlib.suppress(TimeoutError):
            return say(connection)
        return None

    for connection in connections:
        if connection.type == UDP:
            wait_until(lambda connection=connection: is_back(connection), "a reply through the other gateway", pause=0)
    pause = time.monotonic() - start
    print(f"traffic paused for {pause:.2f} s")
    assert pause < bound(1, 15 * SLOWNESS)
    for connection in connections:
        connection.settimeout(30 * SLOWNESS)
    assert [say(connection) for connection in connections] == before
    for family, address in EGRESS_IP.items():
        answers(f"far {address}", site.member.place, FAR[family], 80)
