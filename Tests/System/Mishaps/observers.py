"""Those who use the cluster while it has mishaps: clients, an operator who changes it, and one who reads its status."""

import itertools
import json
import os
import subprocess
import sys
import threading
import time
from collections import defaultdict, namedtuple

from harness.waiting import comes_true
from lab import Broken

Attempt = namedtuple("Attempt", "began is_good")
Change = namedtuple("Change", "began ended host name is_done")
# `problems` are all that the command shows; `explained` says that one of them has a cause and a remedy.
Reading = namedtuple("Reading", "began ended host is_red problems explained spare has_only_stalls")


def in_background(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


class Clients:
    def __init__(self, lab, layout, interval, timeout):
        self.attempts = defaultdict(list)
        self.held = {}
        self.talks = layout.talks
        self.processes = {}
        program = os.path.join(os.path.dirname(os.path.abspath(__file__)), "talker.py")
        for place in dict.fromkeys(talk.place for talk in layout.talks):
            talks = [talk for talk in layout.talks if talk.place == place]
            targets = [word for talk in talks for word in (talk.address, talk.port)]
            command = lab.command("exec", place, "--", sys.executable, "-B", program, interval, timeout, *targets)
            self.processes[place] = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            in_background(self.read, self.processes[place], talks)

    def read(self, process, talks):
        for line in process.stdout:
            number, began, *rest = line.split()
            if began == "held":
                self.held[talks[int(number)]] = rest
            else:
                self.attempts[talks[int(number)]].append(Attempt(float(began), rest == ["1"]))

    def hold(self):
        """Has each client open new long connections."""
        for place in self.processes:
            self.tell(place, "hold")
        self.check_held()

    def check_held(self):
        self.held.clear()
        for place in self.processes:
            self.tell(place, "probe")
        comes_true(lambda: len(self.held) == len(self.talks), 70)
        faults = [f"{talk}: {' '.join(faults)}" for talk in self.talks if (faults := self.held.get(talk, ["no result"]))]
        if faults:
            raise Broken("long connections broke:\n    " + "\n    ".join(faults))

    def works_since(self, talk, moment):
        """Whether the latest attempts began after a moment, and succeeded."""
        latest = self.attempts[talk][-2:]
        return len(latest) == 2 and all(attempt.is_good and attempt.began > moment for attempt in latest)

    def tell(self, place, word):
        print(word, file=self.processes[place].stdin, flush=True)

    def stop(self):
        for process in self.processes.values():
            process.stdin.close()


class RouteLog:
    """Writes the changes of the provider's routes into the lab's logs."""

    def __init__(self, lab):
        with open(f"{lab.directory}/provider-routes.log", "w") as log:
            command = lab.command("exec", "isp", "--", "ip", "-timestamp", "-tshort", "-4", "monitor", "route")
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def stop(self):
        self.process.terminate()


class Eavesdropper:
    """Listens at the hosts' switch until it finds the clients' bytes."""

    def __init__(self, lab):
        program = os.path.join(os.path.dirname(os.path.abspath(__file__)), "eavesdropper.py")
        command = lab.command("exec", "h1", "--", "nsenter", "--target", 1, "--net", sys.executable, "-B", program)
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        if self.process.stdout.readline() != "listening\n":
            raise Broken("the eavesdropper doesn't start")

    def finding(self):
        return None if self.process.poll() is None else self.process.stdout.read().strip() or "it has failed"

    def stop(self):
        self.process.terminate()


class Writer:
    """Makes bridges, each by another node."""

    def __init__(self, lab, layout, interval):
        self.lab = lab
        self.hosts = layout.hosts
        self.changes = []
        self.stopping = threading.Event()
        self.threads = [in_background(self.write, host, interval * len(self.hosts)) for host in self.hosts]

    def write(self, host, pause):
        for number in itertools.count():
            name = f"{host}-{number}"
            began = time.monotonic()
            answer = self.lab.request(host, "PUT", f"/v1/bridges/w/{name}", {}, seconds=6)
            self.changes.append(Change(began, time.monotonic(), host, name, answer is not None))
            if self.stopping.wait(pause):
                return

    def acknowledged(self):
        return {change.name for change in list(self.changes) if change.is_done}

    def wait_for_changes(self, count):
        wanted = len(self.acknowledged()) + count
        if not comes_true(lambda: len(self.acknowledged()) >= wanted, 30):
            raise Broken("a healthy cluster takes no changes")

    def insist(self, method, path, body):
        if not comes_true(lambda: self.lab.request(self.hosts[0], method, path, body), 30):
            raise Broken(f"a healthy cluster refuses {method} {path}")

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()


class Reader:
    """Runs `selvage status` on each host in turn."""

    def __init__(self, lab, layout, interval):
        self.lab = lab
        self.readings = []
        self.stopping = threading.Event()
        in_background(self.keep_reading, layout.hosts, interval)

    def keep_reading(self, hosts, interval):
        for host in itertools.cycle(hosts):
            self.readings.append(self.read(host))
            if self.stopping.wait(interval):
                return

    def read(self, host):
        began = time.monotonic()
        cluster = self.lab.request(host, "GET", "/v1/cluster") or {}
        command = [self.lab.binary, "status", "--strict", "--all", "--json", "--socket", self.lab.socket(host)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        answers = json.loads(done.stdout or "[]")
        silent = done.stderr.splitlines()
        problems = silent + [f"{answer['host']}: {problem}" for answer in answers for problem in answer["problems"]]
        alarms = [alarm for answer in answers for alarm in answer["alarms"]]
        explained = bool(silent) or any(alarm["cause"] and alarm["remedy"] for alarm in alarms)
        is_red = done.returncode != 0
        has_only_stalls = 0 < len(problems) == sum(alarm["kind"] == "stall" for alarm in alarms)
        return Reading(began, time.monotonic(), host, is_red, problems, explained, cluster.get("failureTolerance"), has_only_stalls)

    def stop(self):
        self.stopping.set()
