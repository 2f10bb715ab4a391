"""scale.py BINARY [PART[:ARGUMENT...]...]: the cost of full and busy clusters. Needs root and an idle computer."""

import contextlib
import os
import signal
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import rack

GROUP = {"g": {"in": [{"group": "g"}]}}


def report(what, **figures):
    print(f"  {what:<44}", ", ".join(f"{name} {round(value, 2)}" for name, value in figures.items()), flush=True)


def rates(cost):
    return {
        "cpu_percent": 100 * cost["cpu"] / cost["seconds"],
        "sent_kbit_s": cost["sent_bytes"] / 125 / cost["seconds"],
        **({"disk_gb_day": 86.4 * cost["written_mb"] / cost["seconds"]} if cost["written_mb"] else {}),
    }


def flows(binary, count=100_000):
    """Another tenant's pings during changes and reports among many flows, and memory after they have expired."""
    hosts = h1, h2, h3 = rack.cluster(binary, 3)
    ports = {f"a{n}": h1.workload(f"a{n}", f"10.1.0.2{n}/24", security="g") for n in range(4)}
    ports["b"] = h2.workload("b", "10.1.0.12/24", security="g")
    others = {f"o{n}": hosts[n].workload(f"o{n}", f"10.9.0.1{n}/24") for n in (0, 1)}
    services = range(1000, 1100)
    rack.ip(["netns add c"])
    rack.serve("b", udp=services)
    acme = {"securityGroups": GROUP, "lifetimes": {"udp": 40}, "bridges": {"n": {"subnet": "10.1.0.0/24", "ports": ports}}}
    h1.apply({"acme": acme, "other": {"bridges": {"n": {"ports": others}}}})
    rack.wait_until(lambda: rack.fetch("a0", "10.1.0.12"), "the first reply", 120)
    clients = [rack.open_socket(f"a{n % 4}", socket.SOCK_DGRAM, 0.2) for n in range(count // len(services))]
    rules = [{"id": "r", "match": {"protocol": "udp", "group": "g"}}]
    steps = {
        "nothing": lambda: time.sleep(4),
        "a container starts": lambda: h3.cni("ADD", "c", bridge="acme/n", security="g"),
        "a rule changes": lambda: h3.api("PATCH", "/v1/security-groups/acme/g?wait=true", {"in": rules}),
        # The record of an ended session stays for another minute.
        "expiry": lambda: time.sleep(135),
        "selvage flows": lambda: h1.cli("flows --timeout 120 >/dev/null"),
    }
    for name, step in steps.items():
        for client in clients:
            with contextlib.suppress(OSError):
                for port in services:
                    client.sendto(bytes(12), ("10.1.0.12", port))
                for _ in services:
                    client.recv(99)
        installed, memory, start = h1.metrics()["datapath_flows"], h1.usage()["memory_mb"], time.monotonic()
        before = rack.flaps(hosts)
        pings = rack.ping_during(step, "o0", "10.9.0.11")
        report(name, flows=installed, memory_mb=memory, **pings, flaps=rack.flaps(hosts) - before, earlier_flaps=before,
               s=time.monotonic() - start)
        if name == "expiry":
            report("memory afterwards, MB", **{host.name: host.usage()["memory_mb"] for host in hosts})


def ports(binary, count=1000, starts=100, egress=1):
    """Container starts and restarts on a host with many bound ports."""
    hosts = other, dense, _ = rack.cluster(binary, 3)
    containers = [f"c{n}" for n in range(starts)]
    rack.ip(f"netns add {name}" for name in [*containers, "ends"])
    rack.sh("sysctl -q net.ipv6.conf.default.disable_ipv6=1", "ends")
    rack.ip((f"link add v{n} type veth peer name e{n} netns ends" for n in range(count)), dense.name)
    rack.ip((f"link set e{n} up" for n in range(count)), "ends")
    bound = {
        f"v{n}": {"address": f"{address}/16", "host": dense.name, "interface": f"v{n}", "security": "g"}
        for n, address in enumerate(rack.addresses(120, count))}
    bound["a"] = dense.workload("a", "10.100.0.11/16", security="g")
    bound["b"] = other.workload("b", "10.100.0.12/16", security="g")
    rack.serve("b")
    dense.apply({"acme": {
        "securityGroups": GROUP, "routers": {"gw": {"links": [{"bridge": "n"}], **({"outside": "hosts"} if egress else {})}},
        "bridges": {"n": {"subnet": "10.100.0.0/16", "dns": True, "ports": bound}}}})
    time.sleep(8)
    report("idle", **rates(dense.cost(lambda: time.sleep(8))), memory_mb=dense.usage()["memory_mb"])

    def cni(command, batches, pause):
        for batch in batches:
            rack.in_parallel(lambda name: dense.cni(command, name, bridge="acme/n", security="g"), batch)
            time.sleep(pause)

    def restart(how):
        dense.stop(how)
        dense.start()
        rack.wait_until(lambda: dense.is_ready() and rack.fetch("a", "10.100.0.12"), "the node's return", 120, pause=0.05)

    singles = [[name] for name in containers[:7]]
    report("a container start", cpu_ms=1000 * dense.cost(lambda: cni("ADD", singles, 0.3))["cpu"] / len(singles))
    cni("DEL", singles, 0)
    before = rack.flaps(hosts)
    pings = rack.ping_during(lambda: cni("ADD", [containers], 5), "a", "10.100.0.12")
    report(f"{starts} container starts", **pings, flaps=rack.flaps(hosts) - before, earlier_flaps=before)
    cni("DEL", [containers], 3)
    for how in signal.SIGTERM, signal.SIGKILL:
        report(f"a restart after {how.name}", **rack.ping_during(lambda how=how: restart(how), "a", "10.100.0.12"))


def edits(binary, count=1500):
    """Memory while a block list of 10,000 addresses is edited."""
    (host,) = rack.cluster(binary, 1)
    for number in range(1, count + 1):
        host.api("PUT", "/v1/address-groups/acme/blocked?wait=true", {"addresses": rack.addresses(number, 10_000)})
        if number % (count // 3) == 0:
            disk = int(rack.sh(f"du -sm {host.data}").split()[0])
            report(f"{number} edits", memory_mb=host.usage()["memory_mb"], files_mb=disk)


def connections(binary, rate=200, lasting=18_000):
    """What a host without workloads pays for connections of one client through VIPs, and for three health checks.

    h1 has the client and h2 the server. Any host may run the health checks. h6 is no voter.
    """
    hosts = h1, h2, h3, *_ = rack.cluster(binary, 6, disk=True)
    bridges = {
        "n1": {"subnet": "10.1.0.0/24", "ports": {"a": h1.workload("a", "10.1.0.11/24", security="g")}},
        "n2": {"subnet": "10.2.0.0/24", "ports": {"b": h2.workload("b", "10.2.0.12/24", security="g")}}}
    rack.serve("b")
    vips = [{"address": f"10.3.0.{n}", "port": 80, "pool": f"p{n}"} for n in (1, 2, 3)]
    h1.apply({"acme": {
        "securityGroups": {"g": {"in": [{"protocol": "tcp", "port": 80}]}}, "bridges": bridges,
        "pools": {vip["pool"]: {"members": [{"address": "10.2.0.12", "port": 80}], "monitor": "http"} for vip in vips},
        "routers": {"gw": {"links": [{"bridge": name} for name in bridges], "vips": vips}}}})
    rack.wait_until(lambda: rack.fetch("a", "10.3.0.1"), "a reply of the VIP", 120)
    silent = [rack.open_socket("a", timeout=10) for _ in range(lasting)]
    for connection in silent:
        connection.connect(("10.3.0.2", 80))
    requests = []

    def load(seconds):
        start = time.monotonic()
        with ThreadPoolExecutor(32) as pool:
            for number in range(seconds * rate):
                requests.append(pool.submit(rack.fetch, "a", "10.3.0.1"))
                time.sleep(max(0, start + number / rate - time.monotonic()))
        time.sleep(max(0, start + seconds - time.monotonic()))

    load(60)
    before = h3.metrics()
    for host, cost in zip(hosts, rack.costs(hosts, lambda: load(120)), strict=True):
        role = f"{host.name}, {host.metrics()['datapath_flows']:.0f} flows"
        report(role, **rates(cost), memory_mb=host.usage()["memory_mb"])
    grown = h3.metrics() - before
    report(
        "", comparisons=grown["state_compared_total"], differed=grown['state_compared_total{outcome="differed"}'],
        journaled=grown["journal_rows_total"], failed=sum(bool(request.exception()) for request in requests))


def egress(binary):
    """An idle host with few and with many routers that have host egress."""
    h1, _, h3 = rack.cluster(binary, 3)
    tenant = {"bridges": {"n": {"subnet": "10.2.0.0/24"}}, "routers": {"gw": {"links": [{"bridge": "n"}], "outside": "hosts"}}}
    for count in 2, 250:
        h1.apply({f"t{n}": tenant for n in range(count)})
        time.sleep(6)
        report(f"{count} routers", **rates(h3.cost(lambda: time.sleep(10))), memory_mb=h3.usage()["memory_mb"])


def power_cut(binary, count=32, encrypt=0):
    """All nodes start at once."""
    hosts = rack.cluster(binary, count, encrypt)
    time.sleep(5)
    report("idle", **rates(hosts[-1].cost(lambda: time.sleep(5))), memory_mb=hosts[-1].usage()["memory_mb"])
    rack.in_parallel(rack.Host.stop, hosts)
    start = time.monotonic()
    rack.in_parallel(rack.Host.start, hosts)
    rack.wait_until(lambda: all(host.is_ready() for host in hosts), "the start of all nodes", 120, pause=0.3)
    ready = time.monotonic() - start
    for host in hosts:
        rack.wait_until(lambda host=host: host.metrics()["tunnel_up"] == count - 1, "all tunnels", 120, pause=0.3)
    report(f"{count} nodes", ready_s=ready, tunnels_s=time.monotonic() - start)


def stall(binary):
    """Datagrams to a published port while its host stands still long enough for the tunnels to flap."""
    hosts = h1, h2, _ = rack.cluster(binary, 3)
    bridge = {"subnet": "10.1.0.0/24", "ports": {"b": h2.workload("b", "10.1.0.12/24")}}
    router = {"links": [{"bridge": "n"}], "outside": "hosts", "publish": [{"protocol": "udp", "port": 53, "to": "n/b"}]}
    rack.serve("b")
    h1.apply({"acme": {"bridges": {"n": bridge}, "routers": {"gw": router}}})
    time.sleep(3)
    client, replies = rack.open_socket("far", socket.SOCK_DGRAM, 0), 0
    for number in range(1050):
        if number < 1000:
            client.sendto(bytes(12), (h1.address, 53))
        if number % 250 in (60, 100):
            h1.process.send_signal(signal.SIGSTOP if number % 250 == 60 else signal.SIGCONT)
        with contextlib.suppress(BlockingIOError):
            while client.recv(99):
                replies += 1
        time.sleep(0.01)
    report("four stalls", lost=1000 - replies, flaps=rack.flaps(hosts))


def kernel(binary):
    """Smaller runs with the kernel datapath, in User-Mode Linux."""
    uml = Path(__file__).resolve().parents[1] / "System/Kernel/uml"
    subprocess.run([uml, "-t", "900", "-m", "3G", sys.executable, "-B", __file__, binary, *KERNEL_PARTS], check=True)


KERNEL_PARTS = "flows:5000", "ports:25:10:0", "ports:500:10:0"
PARTS = {part.__name__: part for part in (flows, ports, edits, connections, egress, power_cut, stall, kernel)}


def main(binary, *wanted):
    if os.getpid() == 1:
        name, *arguments = wanted[0].split(":")
        rack.build_lan()
        PARTS[name](binary, *map(int, arguments))
        return
    for part in wanted or [*PARTS, "ports:25", "connections:0:0"]:
        print(f"{part}: {PARTS[part.split(':')[0]].__doc__.splitlines()[0]}", flush=True)
        subprocess.run([*rack.ISOLATED, __file__, os.path.abspath(binary), part], check=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
