"""The cluster that a seed draws, its manifest, and who talks to whom in it."""

import json
from dataclasses import dataclass

OUTSIDE = "198.51.100.10"
FORWARDED = "203.0.113.20"
VIRTUAL = "203.0.113.200"
GATEWAYS = ("10.6.0.1", "fd00:6::1")
# Each machine serves its neighbors on one port, and the pool on another.
SERVICE, MEMBER = 8080, 8081
# A server beyond the hosts' default routes, the router that leads there, and the port at which all hosts publish a machine.
BEYOND = "100.65.0.1"
WAY_OUT = "10.5.0.2"
PUBLISHED = 9100


@dataclass(frozen=True)
class Machine:
    number: int
    host: str

    @property
    def place(self):
        return f"t/a/m{self.number}"

    def address(self, family=4):
        return f"10.5.0.{10 + self.number}" if family == 4 else f"fd00:5::{10 + self.number}"


@dataclass(frozen=True)
class Talk:
    """A client that keeps opening connections to one address."""

    # direct, snat, dnat, lan, vip, outside-vip, or host: by a way out
    kind: str
    place: str
    address: str
    port: int
    # The machine at the inner end, and for direct talks the one that answers.
    machine: Machine = None
    peer: Machine = None
    # The host whose way out the talk takes.
    host: str = None

    def __str__(self):
        return f"{self.place} to {self.address} port {self.port} ({self.kind})"


class Layout:
    def __init__(self, random, slowness, has_ways, shares_cards, encrypts):
        self.encrypts = encrypts
        self.has_ways = has_ways
        self.cable_key = "card" if shares_cards else "interface"
        self.hosts = [f"h{n + 1}" for n in range(random.choice([1, 2, 2, 2, 3, 3, 3, 3, 3, 4, 5]))]
        places = self.hosts * 2 if len(self.hosts) == 1 else self.hosts
        self.machines = [Machine(n + 1, host) for n, host in enumerate(places)]
        self.uplinks = self._some(random, self.hosts, [1, 2, 2])
        self.segment = self._some(random, self.hosts, [1, 2, 2, 2])
        self.members = self._some(random, self.machines, [2, 2, 3])
        self.tunnel = random.choice(["vxlan", "gre"])
        self.slowness = slowness
        self.talks = list(self._talks(random))

    @staticmethod
    def _some(random, among, counts):
        return random.sample(among, min(random.choice(counts), len(among)))

    @property
    def tunnel_port(self):
        if self.encrypts:
            return "udp/7422"
        return "udp/4789" if self.tunnel == "vxlan" else "gre"

    def _talks(self, random):
        for machine in self.machines:
            for peer in self.machines:
                if peer != machine:
                    yield Talk("direct", machine.place, peer.address(random.choice([4, 6])), SERVICE, machine, peer)
            yield Talk("snat", machine.place, OUTSIDE, SERVICE, machine)
            yield Talk("vip", machine.place, VIRTUAL, 80, machine)
            yield Talk("dnat", "outside", FORWARDED, 9000 + machine.number, machine)
            # Machines never call the desk: their frames would teach the switch where the router is.
            yield Talk("lan", "desk", machine.address(random.choice([4, 6])), SERVICE, machine)
        yield Talk("outside-vip", "outside", VIRTUAL, 80)
        for machine, host in zip(self.machines, self.hosts) if self.has_ways else ():
            yield Talk("host", machine.place, BEYOND, SERVICE, machine, host=host)
            yield Talk("host", "outside", f"100.65.{host[1:]}.2", PUBLISHED, self.machines[0], host=host)

    def __str__(self):
        members = [machine.host for machine in self.members]
        parts = {"uplinks": self.uplinks, f"segment by {self.cable_key}": self.segment, "members": members}
        tunnel = "encrypted" if self.encrypts else self.tunnel
        return f"{len(self.hosts)} hosts, {tunnel}; " + "; ".join(f"{k} {','.join(v)}" for k, v in parts.items())

    def manifest(self):
        tenant = {
            "securityGroups": {"web": {"in": [{"protocol": "tcp", "port": f"{SERVICE}-{MEMBER}"}]}},
            "bridges": {
                "a": {
                    "subnet": ["10.5.0.0/24", "fd00:5::/64"],
                    "ports": {f"m{machine.number}": {"security": ["web"]} for machine in self.machines},
                },
                "hall": {
                    "ports": {
                        f"wall{n}": {"host": host, self.cable_key: "lan0", "segment": "s"}
                        for n, host in enumerate(self.segment)
                    }
                },
            },
            "pools": {
                "www": {
                    "monitor": {"type": "tcp", "delay": 1, "timeout": 0.9},
                    "members": [{"address": machine.address(), "port": MEMBER} for machine in self.members],
                }
            },
            "routers": {"r": self._router()},
        }
        if self.has_ways:
            tenant["routers"]["way"] = {
                "links": [{"bridge": "a", "address": f"{WAY_OUT}/24"}],
                "outside": "hosts",
                "publish": [{"port": PUBLISHED, "to": "a/m1", "target": SERVICE}],
            }
        return json.dumps({"tunnel": self.tunnel, "encrypt": self.encrypts, "tenants": {"t": tenant}, "lab": self._lab()}, indent=1)

    def _router(self):
        peer = {"as": 64700, "bfd": [300 * self.slowness, 3], "gracefulRestart": False}
        forwards = [
            {
                "protocol": "tcp",
                "destination": FORWARDED,
                "destinationPort": 9000 + machine.number,
                "action": f"dnat {machine.address()} port {SERVICE}",
            }
            for machine in self.machines
        ]
        return {
            # A run is too short for the default of `leaderless`.
            "bgp": {"as": 64601, "announce": ["203.0.113.0/25", "203.0.113.128/25 each"], "leaderless": 3000},
            "links": [{"bridge": "a"}, {"bridge": "hall", "address": [f"{GATEWAYS[0]}/24", f"{GATEWAYS[1]}/64"]}],
            "ports": {
                f"up{n}": {
                    "host": host,
                    "interface": "wan",
                    "address": f"100.64.{n}.2/30",
                    "peers": [{"address": f"100.64.{n}.1", **peer}],
                }
                for n, host in enumerate(self.uplinks)
            },
            "nat": forwards + [{"source": "10.5.0.0/24", "destination": OUTSIDE, "action": "snat 203.0.113.5"}],
            "vips": [{"address": VIRTUAL, "port": 80, "pool": "www"}],
        }

    def _lab(self):
        links = {f"t/r/up{n}": f"100.64.{n}.1/30" for n in range(len(self.uplinks))}
        return {
            "hosts": self.hosts,
            "userspace": self.hosts[1::2] if self.encrypts else [],
            "machines": {
                m.place: {"host": m.host, "address": [f"{m.address()}/24", f"{m.address(6)}/64"]} for m in self.machines
            },
            "outside": {"address": f"{OUTSIDE}/24", "routers": {"isp": {"as": 64700, "links": links}}},
            "lans": {
                "hall": {
                    "ports": [f"t/hall/wall{n}" for n in range(len(self.segment))],
                    "stations": {"desk": {"address": ["10.6.0.50/24", "fd00:6::50/64"]}},
                }
            },
        }
