#!/usr/bin/python3
"""On random topologies, `reach`, `expect` and `trace` must agree with real connections.   analysis.py BINARY

In the environment: SELVAGE_SEED, and TOPOLOGIES (10).
"""
import collections
import ipaddress
import itertools
import os
import random
import sys
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
from checks import check
from harness.lan import FAR, ROUTER, ask, host_address, main
from harness.shop import PROTOCOLS, VIP, VM, address, both, subnets, tenant

Probe = collections.namedtuple("Probe", "client source destination port kind")
HOSTS = {host_address(number, family): f"n{number}" for number in (1, 2, 3) for family in (4, 6)}


def random_tenant(rng, vms):
    shop = tenant(vms)
    sources = [list(FAR.values()), list(ROUTER.values()), subnets(1), subnets(2), "198.51.100.0/24"]

    def some(items, least=0, most=2):
        return rng.sample(items, rng.randint(least, most))

    def service(key):
        return rng.choice([{}, *both(), *both(**{key: 53}), *both(**{key: 8080})])

    def group_rule():
        return service("port") | rng.choice([{}, {"group": rng.choice(["web", "plain"])}, {"network": rng.choice(sources)}])

    def chain_rule():
        end = rng.choice([{"source": rng.choice(sources)}, {"destination": rng.choice([*sources[:4], address(1, 11)])}])
        return service("destinationPort") | end | {"action": rng.choice(["drop", "drop", "reject", "accept"])}

    for name in "web", "plain":
        shop["securityGroups"][name] = {"in": [group_rule() for _ in range(3)], "out": [group_rule() for _ in range(rng.choice([0, 0, 2]))]}
    for vm in vms:
        shop["bridges"][f"b{vm.network}"]["ports"][vm.name]["security"] = some(["web", "plain"], most=1)
    router, stateful = shop["routers"]["gw"], {"state": ["established", "related"], "action": "accept"}
    shop["chains"] = {name: some([stateful], most=1) + [chain_rule() for _ in range(rng.randint(0, 2))] for name in ("inbound", "outbound")}
    router |= {name: name for name in some(list(shop["chains"]))}
    members = [{"address": own} for vm in some([vm for vm in vms if "address" in vm.port], 1) for own in vm.addresses.values()]
    members = rng.choice([members, [{"group": "web"}], [{"alias": vm.name} for vm in some(vms, 1)]])
    shop["bridges"]["b2"]["security"] = some(["web", "plain"], most=1)
    shop["pools"]["www"]["members"] = [member | rng.choice([{}, {"port": 8080}]) for member in members]
    router["publish"] = []
    for item in both(port=80) + both(port=81):
        vm = rng.choice(vms)
        item |= rng.choice([{"pool": "www"}, {"to": f"b{vm.network}/{vm.name}"}, {"to": f"b{vm.network}/{vm.name}"}])
        item |= {"target": rng.choice([53, 8080])} | rng.choice([{}, {"hosts": some(["n1", "n2", "n3"], 1)}])
        router["publish"] += [item] * (rng.random() < 0.85)
    return shop


def random_probes(rng, vms):
    probes = []
    for kind in PROTOCOLS:
        for name, own in ("far", FAR), ("router", ROUTER):
            probes += [Probe(name, own[6 if ":" in host else 4], host, port, kind) for host in HOSTS for port in (80, 81)]
        for vm in vms:
            for family, source in vm.addresses.items():
                servers = [other.addresses[family] for other in vms if other is not vm and family in other.addresses] + [VIP[family]]
                probes += [Probe(vm.name, source, server, rng.choice([53, 8080]), kind) for server in servers]
                probes.append(Probe(vm.name, source, FAR[family], 80, kind))
    return rng.sample(probes, 50)


def has_address(words, text):
    """Reads the addresses of a row of `reach`."""
    own = ipaddress.ip_address(text)

    def holds(word):
        ends = [ipaddress.ip_network(end) for end in word.removeprefix("not ").split("-")]
        return ends[0].version == own.version and ends[0][0] <= own <= ends[-1][-1]

    return any(holds(word) for word in words if "not" not in word) and not any(holds(word) for word in words if "not" in word)


def has_service(words, probe):
    for name, _, ports in (word.partition(" ") for word in words):
        ends = [int(end) for end in (ports or "0-65535").split("-")] if name == PROTOCOLS[probe.kind] else None
        if name == "everything" or ends and ends[0] <= probe.port <= ends[-1]:
            return True
    return False


class Site:
    def __init__(self, lan):
        self.lan = lan
        lan.build(3)
        self.vms = [VM(lan, f"m{network}{host}", f"n{host}", network, 10 + host, leased=network + host == 3) for network in (1, 2) for host in (1, 2, 3)]
        self.places = {"far": lan.far, "router": lan.router} | {vm.name: vm.place for vm in self.vms}
        self.lease_addresses()
        self.counts = collections.Counter()
        # UDP sessions outlast rule changes, so a probe that reused a source port would pass by an earlier topology's rules.
        self.source_ports = {name: itertools.cycle(range(10_000, 61_000)) for name in self.places}

    def lease_addresses(self):
        """Returns when every host knows the leases. They travel by gossip, which `apply --wait` doesn't wait for."""
        clients = [vm for vm in self.vms if not vm.addresses]
        shop = tenant(self.vms) | {"pools": {"www": {}}}
        shop["routers"]["gw"]["publish"] = [{"protocol": "tcp", "port": 90 + vm.network, "to": f"b{vm.network}/{vm.name}"} for vm in clients]
        self.lan.apply({"tenants": {"shop": shop}})
        for host in self.lan.processes:
            self.lan.alarm(host, "published", "shop/gw")
        for vm in clients:
            vm.lease()
        for host in self.lan.processes:
            self.lan.calm(host, "published")

    def get(self, path, **query):
        status, body = self.lan.get("n1", f"/v1/{path}?{urllib.parse.urlencode(query)}")
        assert status == 200, body
        return body

    def by_reach(self, probe):
        """The servers that `reach` promises."""
        is_inbound = probe.destination in HOSTS
        query = {"from": probe.source if is_inbound else probe.client, "to": probe.destination}
        answer = self.get("reach", **query)
        assert not answer["gaps"], answer
        owners = {vm.name for vm in self.vms if probe.destination in vm.addresses.values()}
        servers = set()
        for row in answer["items"]:
            names = {"far"} if row["to"]["kind"] == "outside" else {name.split("/")[-1] for name in row["to"]["names"]}
            if row["from"]["addresses"] and not has_address(row["from"]["addresses"], probe.source):
                continue
            if not is_inbound:
                names &= (names if has_address(row["to"]["addresses"], probe.destination) else set()) if row["to"]["addresses"] else owners
            if has_service(row["services"], probe) and not row.get("sourcePort"):
                servers |= names
        return servers

    def by_trace(self, probe):
        """The server that the first packet arrives at."""
        packet = f"{probe.destination} {PROTOCOLS[probe.kind]} {probe.port} from {probe.source}"
        answer = self.get("node/trace", port="outside" if probe.destination in HOSTS else probe.client, packet=packet, flow="false")
        ends = [name.split("/")[-1] for stage, name, _ in answer["steps"] if stage == "out"]
        return ("far" if "outside" in ends[-1] else ends[-1]) if answer["verdict"] == "forward" else None

    def by_connection(self, probe, expected, is_balanced):
        """Tries each member of a pool, and repeats while an expected server is missing."""
        def once(_):
            source_port = next(self.source_ports[probe.client])
            return (ask(self.places[probe.client], probe.destination, probe.port, probe.kind, source_port) or "").partition(" ")[0]

        servers = set()
        for _ in range(10):
            with ThreadPoolExecutor(12) as pool:
                servers |= set(pool.map(once, range(12 if is_balanced else 1))) - {""}
            if servers >= expected:
                break
        return servers

    def disagreements(self, seed):
        rng = random.Random(seed)
        shop = random_tenant(rng, self.vms)
        self.lan.apply({"tenants": {"shop": shop}})
        probes = random_probes(rng, self.vms)
        pools = {(item["protocol"], item["port"]) for item in shop["routers"]["gw"]["publish"] if "pool" in item}
        balanced = [probe.destination in VIP.values() or probe.destination in HOSTS and (PROTOCOLS[probe.kind], probe.port) in pools for probe in probes]
        promised = [self.by_reach(probe) for probe in probes]
        with ThreadPoolExecutor(len(probes)) as pool:
            reached = list(pool.map(self.by_connection, probes, promised, balanced))
        # A trace doesn't follow the reply, which only stateless chains can drop.
        filters_replies = any(name in shop["routers"]["gw"] and rules and "state" not in rules[0] for name, rules in shop["chains"].items())
        for probe, is_balanced, expected, servers in zip(probes, balanced, promised, reached):
            self.counts["open" if servers else "closed"] += 1
            if servers != expected:
                yield "reach", probe, expected, servers, shop
            end = self.by_trace(probe)
            if servers and not is_balanced and {end} != servers or end and end not in servers and not filters_replies:
                yield "trace", probe, {end}, servers, shop
        yield from self.kept_expectations(shop, [(probe, servers) for probe, servers in zip(probes, reached) if probe.destination in HOSTS])

    def kept_expectations(self, shop, connections):
        """Each real connection from outside must break the expectations that forbid it."""
        claims = {
            claim: (probe, server) for probe, servers in connections for server in servers
            for claim in (f"{probe.source} cannot reach {server}", f"outside cannot reach {server} {PROTOCOLS[probe.kind]} {probe.port}")
        }
        status, plan = self.lan.request("n1", "POST", "/v1/apply?dryRun=true", {"tenants": {"shop": shop | {"expect": list(claims)}}})
        assert status == 200, plan
        for claim in claims.keys() - {breach["expectation"] for breach in plan.get("breaches", []) if breach["isCertain"]}:
            yield claim, claims[claim][0], set(), {claims[claim][1]}, shop


def agreement(lan):
    site, first, count = Site(lan), int(os.environ.get("SELVAGE_SEED", "1")), int(os.environ.get("TOPOLOGIES", "10"))
    for seed in range(first, first + count):
        for tool, probe, said, real, shop in site.disagreements(seed):
            raise AssertionError(f"SELVAGE_SEED={seed}: {tool} says {said}, but {probe} reaches {real}\n{shop}")
    check(f"{count} topologies agree: {dict(site.counts)}", min(site.counts["open"], site.counts["closed"]) > 3 * count)


main(agreement)
