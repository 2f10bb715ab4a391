"""A case is one path, with one filter and one event. Every case carries all kinds of traffic."""

import dataclasses
import random

# Each case has a tenant with one workload. This table lists the paths, and the peers at their other end:
#   workload   a workload on another bridge     host       a program on a cluster host
#   neighbor   a workload on the same bridge    lan        a device on the hosts' LAN
#   uplink(s)  a client behind one or two BGP uplinks, internet one behind the LAN's router
PEERS = {
    "direct": ["neighbor"],
    "routed": ["workload", "host", "uplink", "uplinks"],
    "router-vip": ["workload", "neighbor", "lan", "uplink", "uplinks"],
    "dnat": ["workload", "lan", "uplink", "uplinks"],
    "floating": ["workload", "lan", "uplink", "uplinks"],
    "vip-object": ["workload", "neighbor", "uplink"],
    "host-vip": ["workload", "host", "lan"],
    "lan-vip": ["workload", "host", "lan"],
    "bgp-vip": ["internet"],
    "published": ["workload", "host", "internet"],
    "container-port": ["workload", "host", "lan"],
    "snat": ["lan", "uplink", "uplinks"],
    "floating-egress": ["lan", "uplink", "uplinks"],
    "host-egress": ["host", "internet"],
}
# On these paths the workload is the client. On all others it is the server.
OUTBOUND = {"snat", "floating-egress", "host-egress"}
# These paths cross a host's own network stack.
THROUGH_HOST = {"host-vip", "lan-vip", "bgp-vip", "published", "container-port", "host-egress"}
FILTERS = ["none", "group", "port-chain", "router-chain"]
# An early event lasts while the first connections open. All others happen when those connections are idle.
EVENTS = [
    "none", "capture-early", "capture-late", "log-early", "log-late", "change",
    "restart-entry", "restart-remote", "migrate-workload", "migrate-peer",
]
# These move the peer's traffic to SPARE_HOST. After a gateway's failure it comes back.
EDGE_EVENTS = ["move-vip", "rehash", "fail-gateway"]
# These hit each host in turn, and must change nothing.
STALL_EVENTS = ["pause", "total-loss", "starvation"]
# The peer's traffic enters and leaves at ENTRY_HOST. SPARE_HOST has the second uplink, and is the target of migrations.
ENTRY_HOST, REMOTE_HOST, SPARE_HOST = "n1", "n2", "n3"
WORKLOAD_MTU = 1450
# IP packet sizes: at and above the overlay's MTU, at the LAN's MTU, and in two and seven fragments.
SIZES = [WORKLOAD_MTU, WORKLOAD_MTU + 1, 1500, 2028, 9000]
ROUND_SIZE = 16


@dataclasses.dataclass(frozen=True)
class Case:
    path: str
    peer: str
    family: int = 4
    # Whether the workload is on the entry host or on another one.
    placement: str = "remote"
    filter: str = "none"
    event: str = "none"
    # The size of the datagrams with DF. Only one is sent, because it changes the sender's path MTU.
    size: int = 2028

    def __str__(self):
        return ",".join(f"{name}={value}" for name, value in dataclasses.asdict(self).items())

    @classmethod
    def parse(cls, text):
        """The inverse of `str`. Fields with a default may be left out."""
        try:
            values = dict(item.split("=") for item in text.split(","))
            case = cls(**{name: int(value) if value.isdigit() else value for name, value in values.items()})
        except (TypeError, ValueError):
            raise ValueError(f"{text}: not a case; write it like {cls('routed', 'workload')}") from None
        if problem := case.problem():
            raise ValueError(f"{text}: {problem}")
        return case

    def problem(self):
        """Why this combination can't be built, or None."""
        choices = {"path": list(PEERS), "peer": PEERS.get(self.path), "family": [4, 6], "placement": ["local", "remote"],
                   "filter": FILTERS, "event": EVENTS + EDGE_EVENTS + STALL_EVENTS, "size": SIZES}
        for name, allowed in choices.items():
            if getattr(self, name) not in allowed:
                return f"{name} must be one of {allowed}"
        if self.filter == "router-chain" and self.path == "direct":
            return "a direct path has no router"
        if self.event == "restart-remote" and self.placement == "local":
            return "a local workload doesn't use the remote host"
        if self.event == "migrate-peer" and not self.peer_is_workload:
            return "only workloads migrate"
        if self.event == "migrate-workload" and self.path == "container-port":
            return "containers don't migrate"
        if self.event == "move-vip" and (self.path, self.peer) != ("lan-vip", "lan"):
            return "only the LAN's clients follow a LAN VIP"
        if self.event in ("rehash", "fail-gateway") and self.peer != "uplinks" and self.path != "bgp-vip":
            return "the path has only one gateway"
        if self.event == "fail-gateway" and self.placement == "local":
            return "the workload would fail with its host"
        return None

    @property
    def is_outbound(self):
        return self.path in OUTBOUND

    @property
    def peer_is_workload(self):
        return self.peer in ("workload", "neighbor")

    @property
    def shares_nic(self):
        """Whether the tenant's router has its own addresses on the LAN."""
        return self.peer == "lan" and self.path not in THROUGH_HOST

    @property
    def workload_host(self):
        return ENTRY_HOST if self.placement == "local" else REMOTE_HOST

    @property
    def front_host(self):
        """The host whose address or network stack the connection uses."""
        return self.workload_host if self.path in ("container-port", "host-egress") else ENTRY_HOST

    @property
    def restarted_host(self):
        return {"restart-entry": ENTRY_HOST, "restart-remote": REMOTE_HOST}.get(self.event)


def generate(seed):
    """One case for each combination of path, peer and event. The seed chooses the order and the other fields."""
    chance = random.Random(seed)
    return _generate(chance, EVENTS) + _generate(chance, EDGE_EVENTS) + _generate(chance, STALL_EVENTS)


def _generate(chance, events):
    cases = []
    for path, peers in PEERS.items():
        for peer in peers:
            for event in events:
                variants = [
                    Case(path, peer, family, placement, rules, event, size)
                    for family in (4, 6) for placement in ("local", "remote") for rules in FILTERS for size in SIZES]
                if possible := [case for case in variants if not case.problem()]:
                    cases.append(chance.choice(possible))
    chance.shuffle(cases)
    return cases


def in_rounds(cases):
    """Groups cases that can share a cluster. A restart, an edge event or a stall affects a whole round, so its cases must ask for the same one."""
    open_rounds, rounds = {}, []
    for case in cases:
        shared = case.event if case.event in EDGE_EVENTS + STALL_EVENTS else case.restarted_host
        current = open_rounds.get(shared)
        if current is None or len(current) == ROUND_SIZE:
            current = open_rounds[shared] = []
            rounds.append(current)
        current.append(case)
    return rounds
