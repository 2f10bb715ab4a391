"""soak.py BINARY MINUTES DIRECTORY: one tenant churns containers, rules and connections beside a bystander.

Judges three rules: forwarding never waits, work follows the change, and memory and disk writes follow the live state.
Writes the samples, their plot and the nodes' logs to DIRECTORY. Needs root and an idle computer.
"""

import collections
import itertools
import json
import os
import shutil
import socket
import statistics
import subprocess
import sys
import threading
import time
from pathlib import Path

import rack
from matplotlib.figure import Figure

SAMPLE_SECONDS = 10
MAX_REQUEST_SECONDS = 0.5
CONTAINERS = 24
BEHIND_BGP, BEHIND_L2_GATEWAY = "203.0.113.9", "10.2.0.50"
BIRD = f"""router id 100.64.0.2; protocol device {{}} protocol bfd {{}}
protocol static {{ ipv4; route {BEHIND_BGP}/32 blackhole; }}
protocol kernel {{ ipv4 {{ export where source = RTS_BGP; }}; }}
protocol bgp {{ local as 65100; neighbor 100.64.0.1 as 65001; bfd on; ipv4 {{ import all; export all; }}; }}
"""


def uplink(name, host):
    """Starts a BGP peer that knows the tenant's networks only by that session, and returns the router port."""
    port = host.workload(name, "100.64.0.2/30")
    Path(f"{name}.conf").write_text(BIRD)
    rack.sh(f"ip route del default; ip address add {BEHIND_BGP} dev lo; bird -c {name}.conf -s {name}.ctl", name)
    return port | {"address": "100.64.0.1/30", "peers": [{"address": "100.64.0.2", "as": 65100}]}


def tenant(name, hosts, published):
    """Security groups, chains, NAT, a checked VIP, DHCP, DNS, QoS, a mirror, egress, gateways, expectations."""
    client = hosts[0].workload(f"{name}-client", "10.1.0.11/24", security="web")
    server = hosts[1].workload(f"{name}-server", "10.2.0.12/24", security="web", qos={"egress": "100M"})
    sensor = hosts[2].workload(f"{name}-sensor", "10.2.0.13/24")
    wall = hosts[2].workload(f"{name}-office", f"{BEHIND_L2_GATEWAY}/24", segment="office")
    del wall["address"]
    return {
        "addressGroups": {"blocked": rack.addresses(0, 2000)},
        "securityGroups": {"web": {"in": [{"protocol": "tcp", "port": 80}, {"group": "web"}]}, "spare": {}},
        "chains": {"edge": [{"sourceGroup": "blocked", "action": "drop"}, {"state": "invalid", "action": "drop"}]},
        "pools": {"web": {"members": [{"address": "10.2.0.12", "port": 80}], "monitor": "http"}},
        "mirrors": {"ids": {"from": "front/client", "to": "back/sensor"}},
        "bridges": {
            "front": {"subnet": "10.1.0.0/24", "dhcp": True, "dns": True, "ports": {"client": client}},
            "back": {"subnet": "10.2.0.0/24", "dns": True, "ports": {"server": server, "sensor": sensor, "wall": wall}}},
        "routers": {"gw": {
            "links": [{"bridge": "front"}, {"bridge": "back"}], "inbound": "edge", "outside": "hosts",
            "bgp": {"as": 65001, "announce": ["10.1.0.0/24"]}, "ports": {"isp": uplink(f"{name}-isp", hosts[3])},
            "vips": [{"address": "10.3.0.1", "port": 80, "pool": "web"}],
            "publish": [{"port": published, "target": 80, "to": "back/server"}]}},
        "expect": ["front/client reaches back/server tcp 80"],
    }


def datagram(namespace, address, name="echo"):
    """Sends a DNS query, and returns the reply."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    with rack.open_socket(namespace, socket.SOCK_DGRAM) as client:
        client.sendto(b"id\1\0\0\1" + bytes(6) + labels + b"\0\0\1\0\1", (address, 53))
        return client.recv(999)


def requests(name, hosts, published):
    client = f"{name}-client"
    return {
        "direct": lambda _: rack.fetch(client, "10.2.0.12"),
        "VIP": lambda _: rack.fetch(client, "10.3.0.1"),
        "egress": lambda _: rack.fetch(client, rack.FAR),
        "BGP": lambda _: rack.fetch(client, BEHIND_BGP),
        "L2 gateway": lambda _: rack.fetch(client, BEHIND_L2_GATEWAY),
        "published port": lambda n: rack.fetch("far", hosts[n % len(hosts)].address, published),
        "UDP": lambda _: datagram(client, "10.2.0.12"),
        "DNS": lambda _: datagram(client, "10.1.0.1", f"server.back.{name}.internal"),
    }


def churn(hosts):
    """Jobs with their intervals in seconds."""

    def container(number):
        for command, own in ("DEL", number - CONTAINERS), ("ADD", number):
            if own >= 0:
                hosts[own % 3].cni(command, f"c{own % CONTAINERS}", bridge="busy/front", security="web")
        return rack.fetch(f"c{number % CONTAINERS}", "10.3.0.1")

    def rule(number):
        matches = [{"protocol": "tcp", "port": [80, 1000 + number % 1000]}, {"group": "web"}]
        rules = [{"id": f"r{n}", "match": match} for n, match in enumerate(matches)]
        return hosts[number % 3].api("PATCH", "/v1/security-groups/busy/web", {"in": rules})

    def block(number):
        return hosts[0].api("PUT", "/v1/address-groups/busy/blocked", {"addresses": rack.addresses(number, 2000)})

    def look(number):
        return hosts[number % 3].cli(["status", "flows", "history", "observe 2>&1", "export"][number % 5])

    return {"container": (container, 2), "rule": (rule, 3), "block list": (block, 1), "report": (look, 10)}


class Load:
    """Repeats jobs on threads, and records their failures and longest durations."""

    def __init__(self):
        self.counts, self.longest, self.failures = collections.Counter(), collections.Counter(), []

    def start(self, name, job, interval):
        threading.Thread(target=self._repeat, args=(name, job, interval), daemon=True).start()

    def _repeat(self, name, job, interval):
        for number in itertools.count():
            start = time.monotonic()
            try:
                problem = None if job(number) else "no reply"
            except (OSError, subprocess.CalledProcessError) as error:
                problem = str(error)
            if problem:
                self.failures.append(f"{time.strftime('%T')} {name}: {problem}")
            self.counts[name] += 1
            self.longest[name] = max(self.longest[name], time.monotonic() - start)
            time.sleep(max(0, start + interval - time.monotonic()))


def growth(name, samples):
    """Compares the last quarter of the run with the third. Histories fill during the first half."""
    quarter = len(samples) // 4
    third, last = samples[-2 * quarter:-quarter], samples[-quarter:]
    for figure, slack in ("memory_mb", 2), ("descriptors", 8):
        before, after = (statistics.median(sample[figure] for sample in part) for part in (third, last))
        yield f"{name}: {figure} {before:.1f}, then {after:.1f}", after <= before + slack
    for figure in "cpu", "written_mb":
        before, after = (part[-1][figure] - part[0][figure] for part in (third, last))
        yield f"{name}: {figure} for the same load {before:.1f}, then {after:.1f}", after <= 1.3 * before


def plot(samples, file):
    figure = Figure(figsize=(9, 9), layout="constrained")
    labels = {"memory_mb": "own memory, MB", "descriptors": "descriptors", "written_mb": "disk writes, MB"}
    for axes, (key, label) in zip(figure.subplots(len(labels)), labels.items(), strict=True):
        for name, series in samples.items():
            minutes = [(sample["seconds"] - series[0]["seconds"]) / 60 for sample in series]
            axes.plot(minutes, [sample[key] for sample in series], label=name)
        axes.set(xlabel="minutes", ylabel=label, ylim=(0, None))
        axes.legend()
    figure.savefig(file)


def soak(binary, minutes, results):
    rack.build_lan()
    hosts = rack.cluster(binary, 4, encrypt=True, disk=True)
    hosts[0].apply({"busy": tenant("busy", hosts, 8001), "quiet": tenant("quiet", hosts, 8002)})
    rack.ip(f"netns add c{n}" for n in range(CONTAINERS))
    rack.serve("far", *(f"{name}-{role}" for name in ("busy", "quiet") for role in ("server", "isp", "office")))
    busy, bystander = Load(), Load()
    for load, jobs, interval in (busy, requests("busy", hosts, 8001), 0.1), (bystander, requests("quiet", hosts, 8002), 0.5):
        for name, job in jobs.items():
            print(f"waiting for: {name}", flush=True)
            rack.wait_until(lambda job=job: all(job(n) for n in range(len(hosts))), name, 30)
            load.start(name, job, interval)
    for name, (job, interval) in churn(hosts).items():
        busy.start(name, job, interval)
    bystander.start("API", lambda n: hosts[n % 4].api("PATCH", "/v1/mirrors/quiet/ids", {"enabled": n % 2 == 0}), 5)

    logs = {Path(f"{host.name}.log"): len(Path(f"{host.name}.log").read_text()) for host in hosts}
    samples = {host.name: [] for host in hosts}
    for _ in range(minutes * 60 // SAMPLE_SECONDS):
        time.sleep(SAMPLE_SECONDS)
        for host in hosts:
            samples[host.name].append(host.usage())
        (results / "samples.json").write_text(json.dumps(samples))
        for log in logs:
            shutil.copy(log, results)

    alarms = [line for log, start in logs.items() for line in log.read_text()[start:].splitlines() if " alarm: " in line]
    longest = max(seconds for name, seconds in bystander.longest.items() if name != "API")
    flaps = rack.flaps(hosts)
    verdicts = [
        *((f"{name}: {len(load.failures)} of {load.counts.total()} failed {load.failures[:5]}", not load.failures)
          for name, load in (("bystander", bystander), ("busy tenant", busy))),
        (f"the bystander's longest request took {longest:.3f} s", longest < MAX_REQUEST_SECONDS),
        (f"{flaps} tunnel flaps, {len(alarms)} alarms {alarms[:5]}", not flaps and not alarms),
        *(verdict for name, series in samples.items() for verdict in growth(name, series)),
    ]
    for text, holds in verdicts:
        print("ok    " if holds else "FAILED", text)
    plot(samples, results / "soak.svg")
    print(f"The busy tenant ran {dict(busy.counts)}. The plot is {results}/soak.svg.")
    return all(holds for _, holds in verdicts)


if __name__ == "__main__":
    if os.getpid() != 1:
        os.execvp(rack.ISOLATED[0], [*rack.ISOLATED, *sys.argv])
    directory = Path(sys.argv[3]).resolve()
    directory.mkdir(parents=True, exist_ok=True)
    sys.exit(not soak(os.path.abspath(sys.argv[1]), max(2, int(sys.argv[2])), directory))
