"""The kinds of mishaps. Each draws its details, says what it takes from the cluster, and begins and ends in a lab."""

import contextlib
import time

from harness.stalls import cpu_starvation

DAY = 86400
YEAR = 365 * DAY
# What hosts send each other: tunnel packets, and port 7420 by both protocols.
CHANNELS = ("tunnel", "tcp", "udp")


class Mishap:
    least_hosts = 1
    # Whether it can begin only while no other mishap lasts.
    needs_calm = False
    # Whether traffic may have to move to other hosts at its beginning and end.
    moves_traffic = False
    # Whether so much time passes that open connections expire.
    outlasts_connections = False

    # Hosts whose node doesn't run; whose node runs, but stores nothing; that refuse changes.
    down = hanging = full = frozenset()
    # (sender, receiver, channel), where all packets are lost; (sender, receiver), where large ones are.
    lost = narrow = frozenset()
    # Machines whose server for the pool is off.
    dead = frozenset()
    # Things that no other mishap may use meanwhile.
    claims = frozenset()
    text = ""

    # Monotonic seconds: before and after its beginning, before and after its end.
    beginning = begun = ending = ended = float("inf")

    def prepare(self, run):
        """Called before the first mishap."""

    def end(self, run):
        pass

    def __str__(self):
        return f"{type(self).__name__} {self.text}"


def some_hosts(random, layout):
    """Mostly one host, sometimes several or all. Hosts with uplinks and cables are the interesting ones."""
    if random.random() < 0.7:
        return [random.choice(layout.hosts + layout.uplinks + layout.segment)]
    return sorted(random.sample(layout.hosts, random.randint(1, len(layout.hosts))))


class Crash(Mishap):
    moves_traffic = True

    def __init__(self, random, layout):
        self.hosts = some_hosts(random, layout)
        self.down = self.claims = frozenset(self.hosts)
        self.text = ",".join(self.hosts)

    def begin(self, run):
        for host in self.hosts:
            run.lab.run("kill", host)

    def end(self, run):
        for host in self.hosts:
            run.lab.run("start", host)


class Stop(Crash):
    def begin(self, run):
        for host in self.hosts:
            run.lab.stop(host)


class PowerCut(Crash):
    """Unlike a crash, it leaves no kernel that refuses connections, and no carrier on the cables."""

    def __init__(self, random, layout):
        super().__init__(random, layout)
        cables = {"wan": layout.uplinks, "lan0": layout.segment}
        self.cards = {host: ["eth0"] + [card for card in cables if host in cables[card]] for host in self.hosts}

    def set_cards(self, run, state):
        for host, cards in self.cards.items():
            run.lab.at(host, "sh", "-ec", "; ".join(f"ip link set {card} {state}" for card in cards))

    def begin(self, run):
        self.set_cards(run, "down")
        super().begin(run)

    def end(self, run):
        self.set_cards(run, "up")
        super().end(run)


class LongRest(Crash):
    """All hosts are switched off for months or years."""

    needs_calm = outlasts_connections = True

    def __init__(self, random, layout):
        self.hosts = random.sample(layout.hosts, len(layout.hosts))
        self.down = frozenset(self.hosts)
        self.claims = self.down | {("clock", host) for host in self.hosts}
        self.seconds = random.choice([70 * DAY, 100 * DAY, YEAR, 4 * YEAR])
        self.text = f"{self.seconds // DAY} days"

    def end(self, run):
        run.lab.time_passed += self.seconds
        run.lab.set_clock(self.hosts)
        super().end(run)


class Cut(Mishap):
    """Packets between two groups of hosts are lost."""

    least_hosts = 2
    channels = CHANNELS
    options = ()
    # The share of such cuts that lose both directions.
    both_share = 0.7

    def __init__(self, random, layout):
        near = some_hosts(random, layout)[: len(layout.hosts) - 1]
        far = [host for host in layout.hosts if host not in near]
        shape = random.random()
        if shape < 0.2:
            far = [random.choice(far)]
        elif shape < 0.5 and "tunnel" not in self.channels:
            # The same firewall on all hosts.
            near = far = layout.hosts
        is_both = random.random() < self.both_share
        if random.random() < 0.5:
            near, far = far, near
        self.pairs = {(a, b) for a in near for b in far if a != b}
        if is_both:
            self.pairs |= {(b, a) for a, b in self.pairs}
        self.words = [",".join(near), ",".join(far), *self.options] + ["--both"] * is_both
        self.lost = frozenset((a, b, channel) for a, b in self.pairs for channel in self.channels)
        self.claims = frozenset((type(self), pair) for pair in self.pairs)
        self.moves_traffic = "tunnel" in self.channels
        self.text = " ".join(self.words)

    def begin(self, run):
        run.lab.run("cut", *self.words)

    def end(self, run):
        run.lab.run("cut", *self.words, "--end")


class ClosedTCP(Cut):
    channels = ("tcp",)
    options = ("--port", "tcp/7420")


class ClosedUDP(Cut):
    channels = ("udp",)
    options = ("--port", "udp/7420")
    both_share = 0.4


class ClosedTunnel(Cut):
    channels = ("tunnel",)

    def __init__(self, random, layout):
        self.options = ("--port", layout.tunnel_port)
        super().__init__(random, layout)


class SmallMTU(Cut):
    options = ("--mtu", "1400")

    def __init__(self, random, layout):
        super().__init__(random, layout)
        self.narrow = frozenset(self.pairs)
        self.lost = frozenset()


class ClockJump(Mishap):
    def __init__(self, random, layout):
        self.hosts = some_hosts(random, layout)
        self.error = random.choice([-1, 1]) * random.choice([600, 8 * 3600, 100 * DAY, 3 * YEAR, 26 * YEAR])
        self.claims = frozenset(("clock", host) for host in self.hosts)
        self.text = f"{','.join(self.hosts)} by {self.error} s"

    def begin(self, run):
        run.lab.set_clock(self.hosts, self.error)

    def end(self, run):
        run.lab.set_clock(self.hosts)


class Restarting(Mishap):
    """A mishap that restarts nodes at its beginning or end. They are down only meanwhile."""

    moves_traffic = True
    hosts = ()

    def restart(self, run, meanwhile=lambda: None, stop=None):
        outage = Mishap()
        outage.down = frozenset(self.hosts)
        outage.moves_traffic = True
        outage.beginning = time.monotonic()
        run.mishaps.append(outage)
        for host in self.hosts:
            (stop or run.lab.stop)(host)
        meanwhile()
        for host in self.hosts:
            run.lab.run("start", host)
        outage.begun = outage.ending = outage.ended = time.monotonic()


class FlatBattery(Restarting, ClockJump):
    """One boot with a wrong clock, and the next with the right one."""

    def __init__(self, random, layout):
        super().__init__(random, layout)
        self.claims |= set(self.hosts)

    def begin(self, run):
        self.restart(run, lambda: ClockJump.begin(self, run))

    def end(self, run):
        self.restart(run, lambda: ClockJump.end(self, run))


class FullDisk(Mishap):
    change = "full"

    def __init__(self, random, layout):
        self.hosts = some_hosts(random, layout)
        self.full = self.claims = frozenset(self.hosts)
        self.text = ",".join(self.hosts)

    def begin(self, run):
        for host in self.hosts:
            run.lab.run("disk", host, self.change)

    def end(self, run):
        for host in self.hosts:
            run.lab.run("disk", host, "ok")


class StartWithFullDisk(Restarting, FullDisk):
    def begin(self, run):
        self.restart(run, lambda: FullDisk.begin(self, run))


class HangingDisk(FullDisk):
    change = "hang"

    def __init__(self, random, layout):
        super().__init__(random, layout)
        self.hanging = self.full


class Rollback(Restarting):
    """With fewer than three voters, or two such disks, acknowledged changes can be gone for good."""

    least_hosts = 3

    def __init__(self, random, layout):
        self.hosts = [random.choice(layout.hosts)]
        self.claims = frozenset(self.hosts + ["rollback"])
        # It doesn't count as a voter until it has caught up.
        self.full = frozenset(self.hosts)
        self.text = self.hosts[0]

    def prepare(self, run):
        run.lab.run("disk", self.hosts[0], "save")
        run.writer.wait_for_changes(3)

    def begin(self, run):
        self.restart(run, stop=lambda host: run.lab.run("disk", host, "rollback"))


class Clone(Restarting):
    """A copy of a host starts several times, and the original restarts while it runs."""

    least_hosts = 2
    needs_calm = True

    def __init__(self, random, layout):
        self.hosts = [random.choice(layout.hosts)]
        self.starts = random.randint(1, 3)
        self.claims = frozenset(self.hosts)
        self.text = f"{self.hosts[0]}, {self.starts} starts"

    def begin(self, run):
        for _ in range(self.starts):
            run.lab.run("disk", self.hosts[0], "clone")
            run.wait_for_clone(self.hosts[0])
        self.restart(run)

    def end(self, run):
        run.lab.run("disk", self.hosts[0], "ok")


class DeadMembers(Mishap):
    moves_traffic = True
    claims = frozenset(["members"])

    def __init__(self, random, layout):
        self.dead = frozenset(random.sample(layout.members, random.choice([1, len(layout.members)])))
        self.text = ",".join(sorted(machine.place for machine in self.dead))

    def begin(self, run):
        for machine in self.dead:
            run.clients.tell(machine.place, "off")

    def end(self, run):
        for machine in self.dead:
            run.clients.tell(machine.place, "on")


class NewMAC(Mishap):
    """The router's address in the network outside moves to another MAC."""

    needs_calm = moves_traffic = True

    def __init__(self, random, layout):
        self.text = "02:00:00:" + random.randbytes(3).hex(":")

    def begin(self, run):
        run.writer.insist("PATCH", "/v1/ports/t/r/hall", {"mac": self.text})


class NewAddresses(Restarting):
    """One host, or all, get other addresses by the manual."""

    needs_calm = True

    def __init__(self, random, layout):
        self.hosts = layout.hosts if random.random() < 0.5 else [random.choice(layout.hosts)]
        self.claims = frozenset(self.hosts + ["addresses"])
        self.numbers = dict(zip(self.hosts, random.sample(range(100, 200), len(self.hosts))))
        self.text = ",".join(self.hosts)

    def renumber(self, run):
        network = run.lab.at(self.hosts[0], "ip", "-4", "-br", "address", "show", "eth0").split()[2].rsplit(".", 1)[0]
        addresses = {host: f"{network}.{number}" for host, number in self.numbers.items()}
        moves = [f"{host}={address}" for host, address in addresses.items()]
        for host, address in addresses.items():
            run.lab.at(host, "sh", "-ec", f"ip -4 address flush dev eth0; ip address add {address}/24 dev eth0")
            run.lab.at(host, run.lab.binary, "cluster", "renumber", *moves, "--data", f"{run.lab.directory}/{host}.data")

    def begin(self, run):
        self.restart(run, lambda: self.renumber(run))
        run.wait_until_green("after new addresses")


class Pause(Crash):
    """The nodes get no CPU time at all."""

    def signal(self, run, name):
        for host, process in self.processes.items():
            run.lab.at(host, "kill", f"-{name}", process)

    def begin(self, run):
        self.processes = {host: run.lab.process(host) for host in self.hosts}
        self.signal(run, "STOP")

    def end(self, run):
        self.signal(run, "CONT")


class TotalLoss(Cut):
    both_share = 1


class Starvation(Mishap):
    """Nothing may fail because of it."""

    def __init__(self, random, layout):
        self.load = contextlib.ExitStack()

    def begin(self, run):
        self.load.enter_context(cpu_starvation())

    def end(self, run):
        self.load.close()


# These are too brief for a failure to be confirmed.
STALLS = [Starvation, TotalLoss, Pause]
KINDS = [
    Crash, Cut, ClosedUDP, FullDisk, ClockJump, Stop, ClosedTCP, HangingDisk, LongRest, DeadMembers, PowerCut,
    ClosedTunnel, Rollback, NewMAC, FlatBattery, StartWithFullDisk, SmallMTU, Clone, NewAddresses,
]  # fmt: skip
