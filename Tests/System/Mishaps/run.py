"""One run: a lab from a seed, its mishaps, and the verdict."""

import glob
import itertools
import os
import random
import re
import shutil
import tempfile
import time

import schedule
from harness.waiting import comes_true
from kinds import Pause, Starvation
from lab import Broken, Lab
from layout import BEYOND, GATEWAYS, WAY_OUT, Layout
from observers import Clients, Eavesdropper, Reader, RouteLog, Writer
from rules import Judge

# Seconds in which all has to work and be green again, once the last mishap has ended.
RECOVERY = 25
CRASH = re.compile(r"Fatal error|Signal \d+: |(?:ended|exited) with status (13[2-69]|159)\b")


class Run:
    def __init__(self, binary, seed, slowness, has_ways, encrypts, most_hosts):
        """`slowness` stretches all times, for a computer that is so many times slower."""
        self.seed = seed
        self.slowness = slowness
        self.timeout = 2.5 * slowness
        source = random.Random(seed)
        shares_cards = has_ways and seed % 2 == 1
        self.layout = Layout(source, slowness, has_ways, shares_cards, encrypts)
        while not schedule.first_kind(seed).least_hosts <= len(self.layout.hosts) <= most_hosts:
            self.layout = Layout(source, slowness, has_ways, shares_cards, encrypts)
        self.episodes = schedule.draw(seed, source, self.layout)
        self.lab = Lab(binary, f"mishaps-{seed}-{os.getpid()}")
        self.mishaps = []
        self.story = [f"seed {seed}: {self.layout}"]
        self.began = time.monotonic()
        self.clients = self.writer = self.reader = self.routes = self.eavesdropper = None

    def clock(self, moment):
        return f"{moment - self.began:.1f} s"

    def note(self, text):
        self.story.append(f"{self.clock(time.monotonic()):>9}  {text}")

    def start(self, engine):
        with tempfile.NamedTemporaryFile("w", suffix=".yaml") as manifest:
            print(self.layout.manifest(), file=manifest, flush=True)
            headline = self.lab.run("up", manifest.name, "--disks", "--no-check")
        if engine and f", {engine} " not in headline:
            raise Broken(f"it is not the {engine} datapath: {headline}")
        for network, gateway in zip(("10.5.0.0/24", "fd00:5::/64"), GATEWAYS):
            self.lab.at("desk", "ip", "route", "replace", network, "via", gateway)
        if self.layout.has_ways:
            self.add_default_routes()
        nodes = self.lab.request("h1", "GET", "/v1/cluster", seconds=30)["nodes"]
        self.voters = {node["name"] for node in nodes if node["role"] == "voter"}
        self.routes = RouteLog(self.lab)
        self.eavesdropper = Eavesdropper(self.lab)
        self.clients = Clients(self.lab, self.layout, 0.5 * self.slowness, self.timeout)
        self.writer = Writer(self.lab, self.layout, 0.4 * self.slowness)
        self.reader = Reader(self.lab, self.layout, 1 * self.slowness)
        self.wait_until_green("at the start")
        self.clients.hold()
        # A crash may lose the connections of its last second.
        time.sleep(2 * self.slowness)
        self.began = time.monotonic()

    def add_default_routes(self):
        """Gives each host a cable to the outside."""
        self.lab.at("outside", "ip", "address", "add", BEYOND, "dev", "lo")
        for host in self.layout.hosts:
            network = f"100.65.{host[1:]}"
            process = self.lab.request(host, "GET", "/v1/node/status", seconds=30)["processID"]
            cable = f"ip link add to-{host} up type veth peer name out netns {process}"
            self.lab.at("outside", "sh", "-ec", f"{cable}; ip address add {network}.1/30 dev to-{host}")
            address = f"ip link set out up; ip address add {network}.2/30 dev out"
            self.lab.at(host, "sh", "-ec", f"{address}; ip route add default via {network}.1")
        routes = "; ".join(f"ip route add {network} via {WAY_OUT}" for network in ("100.65.0.0/16", "198.19.0.0/16"))
        for machine in self.layout.machines:
            self.lab.at(machine.place, "sh", "-ec", routes)

    def troubles(self, since):
        """What keeps the cluster from being whole, by what was seen after a moment."""
        found = [f"{talk} fails" for talk in self.layout.talks if not self.clients.works_since(talk, since)]
        reading = next((reading for reading in self.reader.readings[-1:] if reading.began > since), None)
        # The alarm about a stall outlasts it by a minute.
        has_stalled = any(isinstance(mishap, (Pause, Starvation)) for mishap in self.mishaps)
        if not reading or reading.is_red and not (has_stalled and reading.has_only_stalls):
            found += reading and reading.problems or ["status isn't green"]
        writing = {change.host for change in list(self.writer.changes) if change.is_done and change.began > since}
        return found + [f"{host} takes no changes" for host in self.layout.hosts if host not in writing]

    def wait_until_green(self, when):
        since = time.monotonic()
        if not comes_true(lambda: not self.troubles(since), RECOVERY * self.slowness):
            raise Broken(f"not back {when}:\n    " + "\n    ".join(self.troubles(since)[-12:]))

    def wait_for_clone(self, host):
        if not comes_true(lambda: self.lab.request(f"{host}~clone", "GET", "/v1/node/status"), 20 * self.slowness):
            raise Broken(f"the clone of {host} doesn't start")

    def play(self, episode):
        steps = [(begin, self.begin, m) for begin, _, m in episode] + [(end, self.end, m) for _, end, m in episode]
        now = 0
        # The pauses are kept, not the moments: a step that takes long doesn't shorten a mishap.
        for moment, step, mishap in sorted(steps, key=lambda step: step[0]):
            time.sleep((moment - now) * self.slowness)
            now = moment
            step(mishap)
        self.wait_until_green("after the mishaps ended")
        if any(mishap.outlasts_connections for _, _, mishap in episode):
            self.clients.hold()
            time.sleep(2 * self.slowness)
        self.clients.check_held()
        self.note("all works and is green")

    def begin(self, mishap):
        self.note(f"begins: {mishap}")
        mishap.beginning = time.monotonic()
        self.mishaps.append(mishap)
        mishap.begin(self)
        mishap.begun = time.monotonic()

    def end(self, mishap):
        self.note(f"ends: {mishap}")
        mishap.ending = time.monotonic()
        mishap.end(self)
        mishap.ended = time.monotonic()

    def check_nothing_is_lost(self):
        self.writer.stop()
        self.writer.insist("PUT", "/v1/bridges/w/last", {})
        acknowledged = self.writer.acknowledged() | {"last"}

        def missing(host):
            bridges = self.lab.request(host, "GET", "/v1/bridges?tenant=w&stale=true&limit=1000") or {"items": []}
            return acknowledged - {bridge["name"].removeprefix("w/") for bridge in bridges["items"]}

        for host in self.layout.hosts:
            if not comes_true(lambda host=host: not missing(host), 10 * self.slowness):
                raise Broken(f"{host} lacks acknowledged changes: {sorted(missing(host))}")

    def logs(self):
        return glob.glob(f"{self.lab.directory}/*.log")

    def crashes(self):
        for path in self.logs():
            with open(path, errors="replace") as log:
                yield from (f"a node crashed: {line.strip()}" for line in log if CRASH.search(line))

    def live(self, engine):
        """Returns how the rules were broken."""
        broken = []
        has_started = False
        try:
            self.start(engine)
            has_started = True
            for _, _, mishap in itertools.chain(*self.episodes):
                mishap.prepare(self)
            for episode in self.episodes:
                self.play(episode)
            self.check_nothing_is_lost()
        except Broken as error:
            broken.append(str(error))
        if has_started:
            judge = Judge(self)
            broken += judge.verdicts()
            self.note(f"{judge.judged_attempts} connections had to work, {judge.judged_readings} statuses to be red")
        return broken + list(self.crashes())

    def keep_evidence(self):
        """Copies the nodes' logs and all that the observers saw, and returns where to."""
        place = tempfile.mkdtemp(prefix=f"selvage-mishaps-{self.seed}-", dir=os.environ.get("SELVAGE_TEST_LOGS", "/var/tmp"))
        for path in self.logs() + glob.glob(f"{self.lab.directory}/manifest.yaml"):
            shutil.copy(path, place)
        with open(f"{place}/seen.txt", "w") as seen:
            for talk in self.layout.talks if self.clients else []:
                failed = [f"{a.began - self.began:.1f}" for a in sorted(self.clients.attempts[talk]) if not a.is_good]
                print(f"{talk} failed at: {' '.join(failed)}", file=seen)
            for reading in self.reader.readings if self.reader else []:
                print(f"{self.clock(reading.began)} on {reading.host}:", *reading.problems, sep="\n    ", file=seen)
        return place

    def stop(self):
        for observer in (self.clients, self.reader, self.routes, self.eavesdropper):
            if observer:
                observer.stop()
        self.lab.run("down")
