"""What can work while some mishaps last. It knows the rules and the cables, and nothing of how Selvage decides."""

from itertools import combinations


class World:
    def __init__(self, layout, voters, mishaps):
        self.layout = layout
        self.voters = voters
        self.majority = len(voters) // 2 + 1
        for name in ("down", "hanging", "full", "lost", "narrow", "dead"):
            setattr(self, name, {item for mishap in mishaps for item in getattr(mishap, name)})
        self.running = [host for host in layout.hosts if host not in self.down]
        # Pairs of hosts whose tunnel may lack keys.
        self.keyless = set()

    def is_open(self, a, b, channel):
        return not ({a, b} & self.down or {(a, b, channel), (b, a, channel)} & self.lost)

    def is_narrow(self, a, b):
        return bool({(a, b), (b, a)} & self.narrow)

    def carries(self, a, b):
        """Whether connections can pass between two hosts: their packets, and by some means their state."""
        if frozenset((a, b)) in self.keyless:
            return False
        has_state = self.is_open(a, b, "udp") or self.is_open(a, b, "tcp")
        return self.is_open(a, b, "tunnel") and has_state and not self.is_narrow(a, b)

    def side(self, host):
        return {other for other in self.running if self.is_open(host, other, "tunnel")}

    def gates(self, hosts):
        """The running hosts among those with uplinks or cables, except such as have to step back.

        A host has to if it reaches no other, while another one of them reaches a majority.
        """
        running = [host for host in hosts if host in self.running]
        if any(len(self.side(host) & self.voters) >= self.majority and len(self.side(host)) > 1 for host in running):
            return [host for host in running if len(self.side(host)) > 1]
        return running

    def connects(self, hosts, machine):
        """Whether a machine reaches the outside by whichever of these hosts."""
        gates = self.gates(hosts)
        return bool(gates) and all(self.carries(gate, machine.host) for gate in gates)

    def members(self, host):
        """The members that should get a host's new connections; empty if one of those can't serve them."""
        # A health check is one host's view, so it counts only where all hosts have the same.
        if self.dead and not all(self.carries(a, b) for a, b in combinations(self.running, 2)):
            return []
        members = [m for m in self.layout.members if m.host in self.side(host) and m not in self.dead]
        return members if all(self.carries(host, member.host) for member in members) else []

    def must_work(self, talk):
        if talk.kind == "direct":
            return self.carries(talk.machine.host, talk.peer.host)
        if talk.kind == "host":
            return self.carries(talk.host, talk.machine.host)
        if talk.kind == "vip":
            return bool(self.members(talk.machine.host))
        if talk.kind == "outside-vip":
            members = [self.members(gate) for gate in self.gates(self.layout.uplinks)]
            uplinks = self.layout.uplinks
            return bool(members) and all(some and all(self.connects(uplinks, m) for m in some) for some in members)
        return self.connects(self.layout.segment if talk.kind == "lan" else self.layout.uplinks, talk.machine)

    def spare_voters(self):
        """How many more voters could fail, at most. Negative if no majority is left."""
        storing = self.voters - self.down - self.hanging

        def is_silent(a, b):
            return {(a, b, "tcp"), (b, a, "tcp")} <= self.lost

        followers = [sum(not is_silent(leader, other) for other in storing) for leader in self.voters - self.down]
        return max(followers, default=0) - self.majority

    def has_lost_reserve(self):
        """Whether a voter, or one of several hosts with uplinks or cables, is of no use."""
        gates = self.layout.uplinks + self.layout.segment
        is_gate_lost = len(self.layout.hosts) > 1 and any(len(self.side(host)) < 2 for host in gates)
        return is_gate_lost or self.spare_voters() < len(self.voters) - self.majority

    def must_take_changes(self, host):
        sound = set(self.running) - self.full
        is_connected = not self.narrow and all(channel != "tcp" for _, _, channel in self.lost)
        return is_connected and host in sound and len(sound & self.voters) >= self.majority
