"""A case is one path, with one filter and one event. Every case carries all kinds of traffic."""

import dataclasses
import itertools
import random

# Each case has a tenant with one workload. This table lists the paths, and the peers at their other end:
#   workload   a workload on another bridge     host       a program on a cluster host
#   neighbor   a workload on the same bridge    lan        a device on the hosts' LAN
#   uplink(s)  a client behind one or two BGP uplinks, internet one behind the LAN's router
#   provider   the same, with addresses that this router routes to a host; with provider-link it asks for them by ARP and NDP
PROVIDERS = ["provider", "provider-link"]
PEERS = {
    "direct": ["neighbor"],
    "routed": ["workload", "host", "uplink", "uplinks", "provider"],
    "router-vip": ["workload", "neighbor", "lan", "uplink", "uplinks", *PROVIDERS],
    "dnat": ["workload", "lan", "uplink", "uplinks", *PROVIDERS],
    "floating": ["workload", "lan", "uplink", "uplinks", *PROVIDERS],
    "vip-object": ["workload", "neighbor", "uplink", "provider"],
    "host-vip": ["workload", "host", "lan"],
    "lan-vip": ["workload", "host", "lan"],
    "bgp-vip": ["internet"],
    "published": ["workload", "host", "internet"],
    "container-port": ["workload", "host", "lan"],
    "snat": ["lan", "uplink", "uplinks", *PROVIDERS],
    "floating-egress": ["lan", "uplink", "uplinks", *PROVIDERS],
    "host-egress": ["host", "internet"],
}
# On these paths the workload is the client. On all others it is the server.
OUTBOUND = {"snat", "floating-egress", "host-egress"}
# These paths cross a host's own network stack.
THROUGH_HOST = {"host-vip", "lan-vip", "bgp-vip", "published", "container-port", "host-egress"}
# On these paths the server's ports are its own, so it can also speak first.
FORWARDED = {"routed", "dnat", "floating", "published", "container-port"}
ATTACHMENTS = ["bound", "container", "host-bridge"]
FILTERS = ["none", "group", "port-chain", "router-chain"]
# An early event lasts while the first connections open. All others happen when those connections are idle.
EVENTS = [
    "none", "capture-early", "capture-late", "log-early", "log-late", "change", "subnet-change",
    "restart-entry", "restart-remote", "migrate-workload", "migrate-peer",
]
# These move the peer's traffic to SPARE_HOST. After a gateway's failure it comes back.
EDGE_EVENTS = ["move-vip", "rehash", "fail-gateway"]
# These hit each host in turn, and must change nothing.
STALL_EVENTS = ["pause", "total-loss", "starvation"]
# The peer's traffic enters and leaves at ENTRY_HOST. SPARE_HOST has the second uplink, and is the target of migrations.
ENTRY_HOST, REMOTE_HOST, SPARE_HOST = "n1", "n2", "n3"
MTUS = [1400, 1450, 1500, 9000]
TUNNEL_OVERHEAD = 50
# IP packet sizes: at and above each overlay MTU, at each NIC's MTU, and in several fragments.
SIZES = sorted({*MTUS, *(mtu - TUNNEL_OVERHEAD + extra for mtu in MTUS for extra in (0, 1)), 2028})
ROUND_SIZE = 16
VARIANTS = {
    "family": [4, 6], "placement": ["local", "remote"], "filter": FILTERS, "size": SIZES, "attachment": ATTACHMENTS,
    "first": ["client", "server"],
}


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
    attachment: str = "bound"
    # Who sends the first datagram of a UDP session: the client or the server.
    first: str = "client"
    # The MTUs of the hosts' LAN and of the uplinks' NICs. All cases of a round have the same.
    underlay_mtu: int = 1500
    nic_mtu: int = 1500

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
        choices = {"path": list(PEERS), "peer": PEERS.get(self.path), "event": EVENTS + EDGE_EVENTS + STALL_EVENTS,
                   "underlay_mtu": MTUS, "nic_mtu": MTUS, **VARIANTS}
        for name, allowed in choices.items():
            if getattr(self, name) not in allowed:
                return f"{name} must be one of {allowed}"
        if self.filter == "router-chain" and self.path == "direct":
            return "a direct path has no router"
        if self.event == "restart-remote" and self.placement == "local":
            return "a local workload doesn't use the remote host"
        if self.event == "migrate-peer" and not self.peer_is_workload:
            return "only workloads migrate"
        if self.path == "container-port" and self.attachment != "container":
            return "only containers publish their own ports"
        if self.event == "migrate-workload" and self.attachment != "bound":
            return "containers don't migrate, and the guests on host bridges are containers"
        if self.first == "server" and (self.path not in FORWARDED or self.peer_is_workload or self.peer == "host"):
            return "the server has no external port of its own"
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
    def overlay_mtu(self):
        return self.underlay_mtu - TUNNEL_OVERHEAD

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
    cases = []
    for together in in_rounds(_generate(chance, EVENTS) + _generate(chance, EDGE_EVENTS) + _generate(chance, STALL_EVENTS)):
        mtus = {"underlay_mtu": chance.choice(MTUS), "nic_mtu": chance.choice(MTUS)}
        cases += [dataclasses.replace(case, **mtus) for case in together]
    return cases


def _generate(chance, events):
    cases = []
    variants = [dict(zip(VARIANTS, values)) for values in itertools.product(*VARIANTS.values())]
    for path, peers in PEERS.items():
        for peer in peers:
            for event in events:
                chance.shuffle(variants)
                candidates = (Case(path, peer, event=event, **variant) for variant in variants)
                cases += itertools.islice((case for case in candidates if not case.problem()), 1)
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
