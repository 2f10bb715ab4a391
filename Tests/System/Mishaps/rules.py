"""The rules, judged after a run from what the observers saw. Each yields a sentence for every way in which it was broken.

That a node comes back by itself, and that long connections survive, is judged after each episode: see `Run.play`.
"""

from world import World

# Seconds in which traffic has to move to another host, and in which `status` has to show a problem.
MOVING = 6
NOTICING = 10


class Judge:
    def __init__(self, run):
        self.run = run
        self.moving = MOVING * run.slowness
        self.noticing = NOTICING * run.slowness
        # Attempts that had to succeed, and readings that had to be red.
        self.judged_attempts = self.judged_readings = 0

    def at_worst(self, start, end):
        """The world with all mishaps that may have lasted at some time between two moments."""
        lasting = [m for m in self.run.mishaps if m.beginning <= end and m.ended >= start]
        world = self.world(lasting)
        if self.run.layout.encrypts:
            world.keyless = {pair for cut in lasting for pair in self.without_keys(cut, end)}
        return world

    def without_keys(self, cut, end):
        """The pairs of hosts that a cut keeps from exchanging keys, after one of the two has started."""
        for a, b, channel in cut.lost:
            since = cut.beginning
            # Several cuts may follow each other.
            for other in reversed(self.run.mishaps):
                if {(a, b, "tcp"), (b, a, "tcp")} & other.lost and other.ended + self.moving >= since:
                    since = min(since, other.beginning)
            starts = (m for m in self.run.mishaps if m.beginning <= end and m.ended + self.moving >= since)
            if channel == "tcp" and any({a, b} & m.down for m in starts):
                yield frozenset((a, b))

    def at_best(self, start, end):
        """The world with the mishaps that lasted all the time between two moments."""
        return self.world([m for m in self.run.mishaps if m.begun <= start and m.ending >= end])

    def world(self, mishaps):
        return World(self.run.layout, self.run.voters, mishaps)

    def is_moving(self, start, end):
        spans = [((m.beginning, m.begun), (m.ending, m.ended)) for m in self.run.mishaps if m.moves_traffic]
        return any(first <= end and last >= start for pair in spans for first, last in pair)

    def must_succeed(self, talk, began):
        start, end = began - self.moving, began + self.run.timeout
        # Traffic of given hosts has no other host to move to, so other hosts' mishaps give it no time off.
        if began < self.run.began or talk.kind not in ("direct", "host") and self.is_moving(start, end):
            return False
        return self.at_worst(start, end).must_work(talk)

    def packets_go_on(self):
        for talk in self.run.layout.talks:
            attempts = [a for a in sorted(self.run.clients.attempts[talk]) if self.must_succeed(talk, a.began)]
            self.judged_attempts += len(attempts)
            if failed := [attempt.began for attempt in attempts if not attempt.is_good]:
                span = f"{self.run.clock(failed[0])} to {self.run.clock(failed[-1])}"
                yield f"packets stopped: {len(failed)} connections from {talk} failed, {span}"

    def changes_go_on(self):
        for host in self.run.layout.hosts:
            failed = [
                change
                for change in self.run.writer.changes
                if change.host == host
                and not change.is_done
                and self.at_worst(change.began - self.noticing, change.ended).must_take_changes(host)
            ]
            if len(failed) > 1:
                yield f"changes stopped: {host} took none at {', '.join(self.run.clock(c.began) for c in failed)}"

    def silent_talk(self, start, end):
        """A talk of which no attempt succeeded between two moments."""
        for talk in self.run.layout.talks:
            attempts = [a for a in self.run.clients.attempts[talk] if start <= a.began <= end + self.run.timeout]
            if start > self.run.began and attempts and not any(attempt.is_good for attempt in attempts):
                return talk
        return None

    def green_means_working(self):
        for reading in self.run.reader.readings:
            start = reading.began - self.noticing
            where = f"on {reading.host} at {self.run.clock(reading.began)}"
            world = self.at_best(start, reading.ended)
            if reading.ended - reading.began > self.noticing:
                yield f"status is silent: it took {reading.ended - reading.began:.0f} s {where}"
            if (reading.spare or 0) > max(world.spare_voters(), 0):
                yield f"status promises too much: {reading.spare} more voters may fail {where}"
            talk = self.silent_talk(start, reading.ended)
            harm = f"{talk} fails" if talk else "a reserve is gone" if world.has_lost_reserve() else None
            self.judged_readings += bool(harm)
            if harm and not reading.is_red:
                yield f"status is green {where}, although {harm}"
            elif harm and not reading.explained:
                yield f"status has no remedy {where}, while {harm}: {reading.problems}"

    def nothing_leaks(self):
        finding = self.run.eavesdropper.finding()
        if self.run.layout.encrypts and finding:
            yield f"encrypted tunnels can be read {finding}"
        elif not self.run.layout.encrypts and len(self.run.layout.hosts) > 1 and not finding:
            yield "the eavesdropper can't read clear tunnels"

    def verdicts(self):
        return [*self.packets_go_on(), *self.changes_go_on(), *self.green_means_working(), *self.nothing_leaks()]
