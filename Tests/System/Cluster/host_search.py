#!/usr/bin/python3
"""Searches for hosts on which Selvage is a bad neighbor.   host_search.py BINARY SEED

A seed gives a host's layout, its programs, and the order in which they and the node start, reload and stop. A twin without
the node goes through the same steps. After each step, while the node runs:

1. Connections that don't involve the workload work on both hosts or on neither, and the workload reaches nothing private.
2. The workload reaches what its host reaches outside, from the same address. Its published port answers where the host does.
3. Otherwise `status` has an alarm within ten seconds. Its remedy helps, and rule 1 still holds. There are no other alarms.
"""
import os
import random
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
import servers
from harness.lan import FAR, ROUTER, ask
from host_site import (
    BEHIND_VPN,
    CONTAINER,
    DOCKER_PORT,
    HOST,
    HOST_PORT,
    PROGRAMS,
    STORAGE,
    UPLINK,
    Site,
)

TCP, UDP = socket.SOCK_STREAM, socket.SOCK_DGRAM
PORTS = 81, 82
SECONDS = 10
POOL = ThreadPoolExecutor(256)


def draw(seed):
    generator = random.Random(seed)
    layout = {part for part in ("bridged NIC", "bridged storage", "second uplink", "strict ports") if generator.random() < 0.4}
    layout.add(generator.choice(["strict rp_filter", "loose rp_filter", "no rp_filter"]))
    programs = ["node", *generator.sample([name for name in PROGRAMS if name != "node"], 3)]
    generator.shuffle(programs)
    steps, running = [("start", program) for program in programs], set(programs)
    for program in generator.choices(programs, k=4):
        verb = generator.choice(["reload", "stop"]) if program in running else "start"
        running = running - {program} if verb == "stop" else running | {program}
        steps.append((verb, program))
    return layout, programs, steps + ([] if "node" in running else [("start", "node")])


def probe(site):
    """Starts all connections. The keys are client, address, port and protocol."""
    targets = [(own, 80) for group in (ROUTER, FAR, STORAGE, BEHIND_VPN, CONTAINER) for own in group.values()]
    targets += [(own, port) for group in (HOST, UPLINK) for own in group.values() for port in (HOST_PORT, DOCKER_PORT, *PORTS)]
    keys = [(client, *target, TCP) for client in site.places for target in targets]
    keys += [("workload", own, 80, UDP) for own in FAR.values()] + [("lan", own, port, UDP) for own in HOST.values() for port in PORTS]
    if not site.has_node:
        keys = [key for key in keys if key[0] != "workload" and key[2] not in PORTS]
    return {key: POOL.submit(ask, site.places[key[0]], *key[1:]) for key in keys}


def violations(site, twin, published):
    """The connections that break rule 1, those that break rule 2, and whether the workload lacks any egress."""
    seen, expected = ({key: reply.result() for key, reply in started.items()} for started in [probe(site), probe(twin)])
    changed, blocked = [], []
    for key, reply in seen.items():
        client, address, port, _ = key
        if port == published:
            wanted = client in ("lan", "far", "host") and seen[client, address, HOST_PORT, TCP]
            if wanted and not (reply or "").startswith("workload"):
                blocked.append((key, reply))
        elif client == "workload" and address in (*FAR.values(), *ROUTER.values()):
            if (wanted := seen["host", address, port, TCP]) and reply != wanted:
                blocked.append((key, reply, wanted))
        elif reply != expected.get(key):
            changed.append((key, reply, expected.get(key)))
    if not all(expected["host", own, 80, TCP] for own in ROUTER.values()):
        changed.append("the twin doesn't reach its own LAN")
    return changed, blocked, not all(seen["workload", own, 80, TCP] for own in FAR.values())


def judge(site, twin, published):
    applied, deadline = set(), time.monotonic() + SECONDS
    while True:
        is_late = time.monotonic() > deadline
        changed, blocked, is_cut_off = violations(site, twin, published)
        alarms = site.alarms()
        if not (changed or blocked or alarms):
            return
        alarm = next((alarm for alarm in alarms if alarm["remedy"] not in applied), None)
        # An alarm is right too if the programs have cut off the host itself, as firewalld does beside wg-quick in IPv6.
        if alarm and (blocked or is_cut_off):
            print(f"        {alarm['cause']}\n        $ {alarm['remedy']}", flush=True)
            applied.add(alarm["remedy"])
            # Remedies that change a setting of the whole host say so. All others must leave the rest of the host as it is.
            if "sel-way" not in alarm["remedy"]:
                twin.server.run(alarm["remedy"])
            elif "--reload" in alarm["remedy"]:
                twin.act("reload", "firewalld")
            site.server.run(alarm["remedy"])
            deadline = time.monotonic() + SECONDS
        elif is_late:
            print(site.server.run("ip rule; journalctl -qu selvage -n 12 -o cat"))
            raise AssertionError(f"unlike the twin: {changed[:6]}\nblocked: {blocked[:6]}\nalarms: {alarms}")


def main(binary, seed):
    root = subprocess.check_output([f"{servers.ROOT}/Tests/System/Integrations/root", "trixie"], text=True).strip()
    servers.isolate()
    os.environ.update(SYSTEMD_NSPAWN_API_VFS_WRITABLE="network", SYSTEMD_SECCOMP="0", SYSTEMD_NSPAWN_UNIFIED_HIERARCHY="1")
    layout, programs, steps = draw(int(seed))
    print(f"seed {seed}: {', '.join(sorted(layout))}", flush=True)
    sites = site, twin = list(POOL.map(lambda has_node: Site(os.path.abspath(binary), root, layout, programs, has_node), (True, False)))
    is_running, published = False, None
    for verb, program in steps:
        print(f"    {verb} {program}", flush=True)
        outcomes = list(POOL.map(Site.act, sites, [verb] * 2, [program] * 2))
        assert outcomes[0] == outcomes[1], f"{program} failed on only one of the hosts"
        is_running = verb != "stop" if program == "node" else is_running
        # After a firewall was saved, another port is published.
        if is_running and (not published or (verb, program) == ("start", "nftables")):
            published = PORTS[published == PORTS[0]]
            site.publish(published)
        if is_running:
            judge(site, twin, published)
    print("passed")


if __name__ == "__main__":
    main(*sys.argv[1:])
