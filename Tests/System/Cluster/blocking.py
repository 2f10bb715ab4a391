#!/usr/bin/python3
"""A node keeps answering while nft hangs, and while many slow questions wait.   blocking.py BINARY"""
import os
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from checks import check, finish, refused
from cluster import wait_for
from hosts import Hosts, isolate

# More than the threads of Swift's pool.
CALLERS = 2 * os.cpu_count() + 4
# An nft that waits while the file `hang` exists, and refuses changes while `fail` does. It still lists: a node
# that can't see its rules takes them for lost, and closes all attachments.
NFT = """#!/bin/sh
while [ -e {0}/hang ]; do touch {0}/hanging; sleep 0.1; done
if [ -e {0}/fail ] && [ "$1" = --file ]; then echo 'Error: no such chain type' >&2; exit 1; fi
exec {0}/real-nft "$@"
"""


class Host(Hosts):
    """A host whose nft is a script, in a mount namespace of the node's own."""

    def start(self, name):
        shutil.copy("/usr/sbin/nft", f"{self.directory}/real-nft")
        with open(f"{self.directory}/nft", "w") as file:
            file.write(NFT.format(self.directory))
        os.chmod(f"{self.directory}/nft", 0o755)
        command = self.places[name].command(
            "unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /usr/sbin/nft; exec "$@"', f"{self.directory}/nft",
            self.binary, "node", "--data", self.data(name), "--socket", self.socket(name), "--datapath", "userspace")
        with open(f"{self.directory}/{name}.log", "a") as log:
            self.processes[name] = subprocess.Popen(command, stdout=log, stderr=log, stdin=subprocess.DEVNULL)
        wait_for(lambda: self.get(name, "/healthz")[0] == 200, 20, f"{name} answers")

    def flag(self, name, is_set):
        if is_set:
            open(f"{self.directory}/{name}", "w").close()
        elif os.path.exists(f"{self.directory}/{name}"):
            os.unlink(f"{self.directory}/{name}")

    def problems(self):
        """Asks for health and status, which must come within five seconds."""
        assert self.request("n1", "GET", "/healthz", timeout=5)[0] == 200
        return " ".join(self.request("n1", "GET", "/v1/node/status", timeout=5)[1]["problems"])


def hanging_nft(c, pool):
    c.flag("hang", True)
    try:
        calls = [pool.submit(c.ask, "n1", "attach", f"t/b{number}") for number in range(CALLERS)]
        wait_for(lambda: os.path.exists(f"{c.directory}/hanging"), 20, "a call of nft")
        end = time.monotonic() + 20
        while "nft hangs" not in c.problems():
            assert time.monotonic() < end, "no alarm names nft"
            time.sleep(0.1)
        check("health and status answer while nft hangs, and name it", not any(call.done() for call in calls))
        check("so do the metrics", c.request("n1", "GET", "/metrics", timeout=5)[0] == 200)
    finally:
        c.flag("hang", False)
    check("the requests that waited for it succeed", all("as port" in call.result() for call in calls))
    check("the alarm ends", wait_for(lambda: "nft" not in c.problems(), 10, "the end of the alarm"))
    c.flag("fail", True)
    refused("a failure of nft comes with its words", "no such chain type", 1, lambda: c.ask("n1", "attach", "t/last"))
    c.flag("fail", False)
    links = c.places["n1"].run("ip", "-brief", "link", "show", "up")
    check("the other attachments stay", all(f"\nb{number}-" in links for number in range(CALLERS)) and "last-" not in links)


def slow_questions(c, pool):
    # Each trace to another host compiles the topology for that host's view.
    ports = ", ".join(f"p{number}: {{ address: 10.200.{number // 250}.{number % 250 + 1}/16 }}" for number in range(2000))
    with open(f"{c.directory}/big.yaml", "w") as file:
        file.write(f"""
hosts: {{ n1: {{}}, far: {{ address: 192.0.2.99 }} }}
tenants: {{ big: {{ bridges: {{ b: {{ ports: {{ {ports},
    a: {{ address: 10.200.99.1/16, host: n1, interface: tap0 }}, z: {{ address: 10.200.99.2/16, host: far, interface: tap0 }} }} }} }} }} }}
""")
    c.machine("n1", "tap0", "52:54:00:00:00:01", "10.200.99.1/16")
    c.ask("n1", "apply", f"{c.directory}/big.yaml", "--wait")
    path = "/v1/node/trace?port=big/b/a&packet=icmp%20to%2010.200.99.2"
    calls = [pool.submit(c.request, "n1", "GET", path, timeout=120) for _ in range(100)]
    wait_for(lambda: any(call.done() for call in calls), 30, "a first trace")
    c.problems()
    waiting = sum(not call.done() for call in calls)
    check(f"health and status overtake slow questions: {waiting} of 100 still wait", waiting >= 25)
    check("all of these are answered", all(call.result()[0] == 200 for call in calls))


isolate()
with tempfile.TemporaryDirectory(prefix="blocking-") as directory, ThreadPoolExecutor(100 + CALLERS) as threads:
    cluster = Host(os.path.abspath(sys.argv[1]), directory)
    try:
        cluster.found("n1")
        bridges = ", ".join(f"b{number}: {{ subnet: 10.{number // 250}.{number % 250}.0/24 }}" for number in range(CALLERS))
        with open(f"{directory}/net.yaml", "w") as manifest:
            manifest.write(f"tenants: {{ t: {{ bridges: {{ {bridges}, last: {{ subnet: 10.100.0.0/24 }} }} }} }}")
        wait_for(lambda: cluster.ask("n1", "apply", f"{directory}/net.yaml"), 20, "the network")
        hanging_nft(cluster, threads)
        slow_questions(cluster, threads)
    finally:
        cluster.stop()
finish()
