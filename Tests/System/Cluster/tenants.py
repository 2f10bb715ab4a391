#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""What a tenant's key may do, with real nodes and by TLS. Each check has tenants of its own, and reports by itself.

    tenants.py BINARY
"""
import concurrent.futures
import http.client
import itertools
import json
import os
import pathlib
import re
import ssl
import sys
import tempfile
import time

from cluster import Cluster, Refused, wait_for
from hosts import isolate

# Two tenants whose routers the operator linked to a provider's bridge. Hosts run no node: nothing is plugged in.
NETWORK = """
hosts: { rackone: { address: 192.0.2.11 }, racktwo: { address: 192.0.2.12 } }
tenants:
  PROVIDER:
    bridges: { outside: {}, security: { ports: [ids] } }
  ACME:
    pools: { www: { members: [10.0.1.11] } }
    mirrors:
      watched: { from: web/vm, to: PROVIDER/security/ids }
      recorded: { from: web/vm, to: ipfix 198.51.100.9 port 4739 }
      own: { from: web/vm, to: web/spare }
    bridges:
      web: { subnet: [10.0.1.0/24, "fd00:1::/64"], ports: [vm, spare] }
      floor: { ports: { wall: { host: rackone, interface: ACME, trunk: [100], native: none } } }
    routers:
      gw:
        links: [{ bridge: web }, { bridge: PROVIDER/outside, name: out, address: [203.0.113.11/24, "2001:db8::11/64"] }]
        floating: { 203.0.113.21: 10.0.1.11 }
  BETA:
    bridges: { web: { subnet: 10.0.1.0/24, ports: [vm] } }
    routers:
      gw:
        links: [{ bridge: web }, { bridge: PROVIDER/outside, name: out, address: 203.0.113.12/24 }]
        floating: { 203.0.113.22: 10.0.1.11 }
"""
# Times that two requests are sent at the same moment. Without a guard, most of them overlap.
ROUNDS = 20
LINK, ROUTER, WALL = "/v1/ports/ACME/gw/out", "/v1/routers/ACME/gw", "/v1/ports/ACME/floor/wall"
FLOATING = {"address": "203.0.113.21", "target": "10.0.1.11"}
numbers = itertools.count(1)
checks = []


def check(case):
    """Adds a check, which its docstring names."""
    checks.append(case)
    return case


class Site:
    """A fresh copy of NETWORK. ACME, BETA and PROVIDER stand for its tenants. ACME's key asks a follower."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.number = next(numbers)
        self.leader = wait_for(cluster.leader, 30, "a leader")
        self.follower = next(name for name in cluster.processes if name != self.leader)
        self.apply(NETWORK)
        self.key = cluster.ask(self.leader, *self.named("cluster keys create ACME --role tenant:ACME").split())
        self.context = ssl.create_default_context(cafile=f"{cluster.data('n1')}/authorities.pem")
        self.context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        wait_for(lambda: self.tenant("GET", ROUTER)[0] == 200, 30, "a follower that knows the key")

    def named(self, text):
        for name in "ACME", "BETA", "PROVIDER":
            text = text.replace(name, f"{name.lower()}{self.number}")
        return text

    def apply(self, manifest):
        file = pathlib.Path(self.cluster.directory, "manifest.yaml")
        file.write_text(self.named(manifest))
        self.cluster.ask(self.leader, "apply", file)

    def operator(self, method, path, body=None):
        text = None if body is None else self.named(json.dumps(body))
        return self.cluster.request(self.leader, method, self.named(path), text)

    def arrange(self, method, path, body=None):
        """A request of the operator that must succeed."""
        status, answer = self.operator(method, path, body)
        assert status < 300, f"the operator's {method} {path}: {status} {answer}"
        return answer

    def connect(self):
        port = self.cluster.ports[self.follower][1]
        link = http.client.HTTPSConnection("127.0.0.1", port, context=self.context, timeout=30)
        link.connect()
        return link

    def tenant(self, method, path, body=None, link=None):
        """Status and text of the answer to ACME's key. A body that is text is a manifest."""
        is_manifest = isinstance(body, str)
        kind = "application/yaml" if is_manifest else "application/json"
        headers = {"Authorization": f"Bearer {self.key}", "Content-Type": kind}
        text = None if body is None else self.named(body if is_manifest else json.dumps(body))
        link = link or self.connect()
        try:
            link.request(method, self.named(path), text, headers)
            answer = link.getresponse()
            return answer.status, answer.read().decode()
        finally:
            link.close()

    def allowed(self, method, path, body=None):
        status, text = self.tenant(method, path, body)
        assert status < 300, f"{method} {path} {body}: {status} {text}"
        return text

    def refused(self, method, path, body=None, status=403):
        """The request gets this status and changes nothing. Returns the answer's text."""
        before = self.drawn()
        found, text = self.tenant(method, path, body)
        assert found == status, f"{method} {path} {str(body)[:200]}: {found}, not {status}: {text}"
        assert self.drawn() == before, f"{method} {path} was refused, and changed something"
        return text

    def drawn(self):
        return self.arrange("GET", "/v1/export?tenant=ACME")

    def limit(self, **limits):
        self.arrange("PUT", "/v1/tenants/ACME", {"limits": limits})


def names_none(text, *words):
    found = [word for word in words if word in text]
    assert not found, f"the answer names {found}: {text}"


# Addresses on a shared bridge.

@check
def link_address(site):
    """a tenant can't change the address or the MAC of its link to a provider's bridge"""
    site.refused("PATCH", LINK, {"addresses": ["203.0.113.1/24", "2001:db8::11/64"]})
    site.refused("PATCH", LINK, {"addresses": ["203.0.113.11/24", "2001:db8::1/64"]})
    site.refused("PATCH", LINK, {"mac": "02:00:00:00:00:01"})
    site.allowed("PATCH", "/v1/ports/ACME/gw/web", {"addresses": ["10.0.1.2/24", "fd00:1::2/64"]})


@check
def link_address_otherwise(site):
    """nor by PUT, by a transaction or by a manifest"""
    port = json.loads(site.allowed("GET", LINK))
    site.allowed("PUT", LINK, port)
    changed = {**port, "addresses": ["203.0.113.1/24"]}
    site.refused("PUT", LINK, changed)
    operation = {"kind": "port", "name": "ACME/gw/out", "action": "put", "port": changed}
    site.refused("POST", "/v1/transactions", {"operations": [operation]})
    manifest = site.allowed("GET", "/v1/export")
    site.allowed("POST", "/v1/apply", manifest)
    site.refused("POST", "/v1/apply", manifest.replace("203.0.113.11/", "203.0.113.1/"))


@check
def floating(site):
    """a tenant can't take the gateway's or another tenant's address as a floating address"""
    for address, target in ("203.0.113.1", "10.0.1.12"), ("203.0.113.22", "10.0.1.12"), ("2001:db8::1", "fd00:1::12"):
        text = site.refused("PATCH", ROUTER, {"floating": [FLOATING, {"address": address, "target": target}]})
        names_none(text, "beta")
    site.allowed("PATCH", ROUTER, {"floating": [{**FLOATING, "target": "10.0.1.12"}]})
    site.allowed("PATCH", ROUTER, {"floating": []})


@check
def translated(site):
    """nor as a virtual address, or in NAT rules"""
    site.refused("PATCH", ROUTER, {"vips": [{"address": "203.0.113.1", "ports": ["80"], "pool": "www"}]})
    site.refused("PATCH", ROUTER, {"nat": [{"action": "snat 203.0.113.1"}]})
    site.refused("PATCH", ROUTER, {"nat": [{"action": "dnat 10.0.1.12", "match": {"destination": ["203.0.113.1/32"]}}]})
    site.allowed("PATCH", ROUTER, {"nat": [{"action": "masquerade", "match": {"outPort": ["gw/out"]}}]})


@check
def granted(site):
    """a tenant may use the addresses that the operator granted to its link, and can't grant itself more"""
    site.arrange("PATCH", LINK, {"granted": ["203.0.113.32/30"]})
    site.allowed("PATCH", ROUTER, {"floating": [FLOATING, {"address": "203.0.113.33", "target": "10.0.1.12"}]})
    site.refused("PATCH", ROUTER, {"floating": [FLOATING, {"address": "203.0.113.36", "target": "10.0.1.12"}]})
    site.refused("PATCH", LINK, {"granted": ["203.0.113.0/24"]})


@check
def twice(site):
    """not even an operator gives two routers one address on a bridge"""
    status, answer = site.operator("PATCH", ROUTER, {"floating": [{"address": "203.0.113.22", "target": "10.0.1.12"}]})
    assert status == 422, f"{status} {answer}"


# VLANs of a cable.

@check
def trunk(site):
    """a tenant can't choose the VLANs of a cable, but those of a port that isn't bound"""
    site.refused("PATCH", WALL, {"trunk": {"vlans": [200]}})
    site.refused("PATCH", WALL, {"trunk": None})
    site.refused("PATCH", WALL, {"trunk": None, "vlan": 200})
    site.allowed("PUT", "/v1/ports/ACME/floor/desk", {"trunk": {"vlans": [200]}})


# Shares.

@check
def objects(site):
    """a tenant's objects end at its limit, and the refusal names it; the operator's don't"""
    site.limit(bridges=3)
    site.allowed("PUT", "/v1/bridges/ACME/third", {})
    problem = site.refused("PUT", "/v1/bridges/ACME/fourth", {}, 409)
    assert json.loads(problem)["type"].endswith("over-limit") and "bridges" in problem, problem
    site.arrange("PUT", "/v1/bridges/ACME/fourth", {})
    site.allowed("PATCH", "/v1/bridges/ACME/fourth", {"enabled": False})
    site.allowed("DELETE", "/v1/bridges/ACME/fourth")


@check
def objects_at_once(site):
    """a limit is exact for requests that come at the same time"""
    site.limit(bridges=7)
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        paths = [f"/v1/bridges/ACME/b{number}" for number in range(16)]
        statuses = sorted(pool.map(lambda path: site.tenant("PUT", path, {})[0], paths))
    assert statuses == [201] * 5 + [409] * 11, statuses


@check
def large_change(site):
    """without any setting, a tenant can't add 5,000 ports in one change"""
    ports = ", ".join(f"p{number}" for number in range(5000))
    manifest = f"tenants: {{ ACME: {{ bridges: {{ large: {{ ports: [{ports}] }} }} }} }}"
    site.refused("POST", "/v1/apply?keep=true", manifest, 409)


@check
def health_checks(site):
    """without any setting, a tenant can't have 17 routers check pools"""
    def manifest(count):
        bridges = {f"b{number}": {"subnet": "10.0.1.0/24"} for number in range(count)}
        vips = [{"address": "10.0.1.80", "port": 80, "pool": "checked"}]
        routers = {f"r{name}": {"links": [{"bridge": name}], "vips": vips} for name in bridges}
        pools = {"checked": {"monitor": {"type": "ping", "delay": 600}, "members": ["10.0.1.11"]}}
        return json.dumps({"tenants": {"ACME": {"bridges": bridges, "routers": routers, "pools": pools}}})

    site.refused("POST", "/v1/apply?keep=true", manifest(17), 409)
    site.allowed("POST", "/v1/apply?keep=true", manifest(1))


@check
def floating_quota(site):
    """without any setting, a project of Neutron's API can't take all floating addresses"""
    root = "/neutron/v2.0"
    network = site.arrange("POST", f"{root}/networks", {"network": {"router:external": True}})["network"]["id"]
    subnet = {"network_id": network, "cidr": "198.51.100.0/24", "ip_version": 4}
    site.arrange("POST", f"{root}/subnets", {"subnet": subnet})
    one = {"floating_network_id": network}
    site.allowed("POST", f"{root}/floatingips", {"floatingips": [one] * 64})
    assert "OverQuota" in site.refused("POST", f"{root}/floatingips", {"floatingip": one}, 409)


# Mirrors and names.

@check
def mirrors(site):
    """a tenant can't delete or retarget the operator's mirrors of its port, but its own"""
    for name in "watched", "recorded":
        site.refused("DELETE", f"/v1/mirrors/ACME/{name}")
        site.refused("PUT", f"/v1/mirrors/ACME/{name}", {"from": ["web/vm"], "to": "ACME/web/spare"})
    site.allowed("DELETE", "/v1/mirrors/ACME/own")


@check
def peers(site):
    """a refused link doesn't tell whether another tenant's port exists"""
    answers = [site.refused("PUT", "/v1/ports/ACME/web/probe", {"peer": f"BETA/web/{name}"}) for name in ("vm", "no")]
    assert answers[0].replace("/vm", "/no") == answers[1], answers


@check
def lab_manifest(site):
    """a refused manifest for a lab names no other tenant"""
    text = site.refused("POST", "/v1/apply?lab=true", site.allowed("GET", "/v1/export"))
    assert set(re.findall(r"(?:acme|beta|provider)\d+", text)) <= {site.named("ACME")}, text


@check
def unknown_host(site):
    """a manifest with an unknown host lists no hosts that the tenant doesn't use"""
    manifest = "tenants: { ACME: { bridges: { new: { ports: { vm: { host: nowhere, interface: tap0 } } } } } }"
    status, text = site.tenant("POST", "/v1/apply?keep=true", manifest)
    assert status in (400, 403, 422), f"{status} {text}"
    names_none(text, "racktwo")


@check
def cluster_status(site):
    """a tenant doesn't get the addresses of nodes"""
    names_none(site.tenant("GET", "/v1/cluster")[1], *(str(peer) for peer, _ in site.cluster.ports.values()))


@check
def spelling(site):
    """BGP and VXLAN are refused for a tenant's role, not for their spelling"""
    site.refused("PATCH", ROUTER, {"bgp": {"as": 65001}})
    site.refused("PATCH", "/v1/ports/ACME/web/spare", {"vxlan": {"vni": 5, "vteps": ["192.0.2.50"]}})


# Changes at the same time.

def race(site, before, change, request, parent="/v1/ports/ACME/web"):
    """Sends the operator's change of an object and a tenant's request at once. An acknowledged change must last.

    `before(round)` is the object, `change(round)` the operator's patch, `request(path, object)` the tenant's request.
    """
    # One after the other, the tenant is refused.
    site.arrange("PUT", f"{parent}/serial", {**before(ROUNDS), **change(ROUNDS)})
    site.refused(*request(f"{parent}/serial", before(ROUNDS)))
    acknowledged = 0
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for number in range(ROUNDS):
            path = f"{parent}/p{number}"
            site.arrange("PUT", path, before(number))
            tenant = pool.submit(site.tenant, *request(path, before(number)), link=site.connect())
            # Each round has another head start, from none to 2 ms.
            time.sleep(number % 5 / 2000)
            status = site.operator("PATCH", path, change(number))[0]
            assert tenant.result()[0] in (200, 403), tenant.result()
            assert status in (200, 404), status
            if status == 200:
                acknowledged += 1
                found = site.operator("GET", path)[1]
                lost = {key: value for key, value in change(number).items() if found.get(key) != value}
                assert not lost, f"round {number}: the tenant undid {lost}"
    assert acknowledged, "the tenant always came first"


def limited(_):
    return {"qos": {"egress": ["10M"]}}


def put(path, port):
    return "PUT", path, {**port, "enabled": False}


@check
def put_and_qos(site):
    """a tenant's PUT never undoes an operator's change of qos"""
    race(site, lambda _: {}, limited, put)


@check
def put_and_binding(site):
    """a tenant's PUT never undoes an operator's change of a binding"""
    def bound(host):
        return lambda number: {"host": host, "interface": f"tap{site.number}x{number}"}

    race(site, bound("rackone"), bound("racktwo"), put)


@check
def delete_and_qos(site):
    """a tenant's DELETE never removes a bridge that an operator has just limited"""
    race(site, lambda _: {}, limited, lambda path, _: ("DELETE", path, None), "/v1/bridges/ACME")


@check
def transaction_and_qos(site):
    """a tenant's transaction never undoes an operator's change of qos"""
    def transaction(path, _):
        name = path.removeprefix("/v1/ports/")
        operation = {"kind": "port", "name": name, "action": "put", "port": {"enabled": False}}
        return "POST", "/v1/transactions", {"operations": [operation]}

    race(site, lambda _: {}, limited, transaction)


def run(cluster):
    """Returns how many checks failed."""
    failed = 0
    for case in checks:
        try:
            case(Site(cluster))
            print(f"ok      {case.__doc__}", flush=True)
        except (AssertionError, Refused, OSError, LookupError, http.client.HTTPException) as error:
            failed += 1
            print(f"FAILED  {case.__doc__}\n        {type(error).__name__}: {str(error)[:400]}", flush=True)
    return failed


def main():
    isolate()
    with tempfile.TemporaryDirectory(prefix="selvage-tenants-") as directory:
        cluster = Cluster(os.path.abspath(sys.argv[1]), directory)
        try:
            cluster.found("n1")
            cluster.join("n2", "n1")
            cluster.join("n3", "n1")
            wait_for(lambda: list(cluster.roles("n1").values()) == ["voter"] * 3, 30, "three voters")
            failed = run(cluster)
        finally:
            cluster.stop()
    print(f"{len(checks) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
