#!/usr/bin/python3
"""VIPs and published ports with real connections.   balancing.py BINARY [SCENE...]

In the environment: DATAPATH; COUNT, the connections of `churn` (4000); RELEASED, the binary that `upgrade` starts with.
"""
import collections
import contextlib
import itertools
import math
import os
import random
import resource
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
from checks import check, refused
from harness.lan import (
    FAR,
    answers,
    ask,
    connect,
    host_address,
    main,
    say,
    sh,
    socket_at,
)
from harness.shop import (
    PROTOCOLS,
    TCP,
    UDP,
    VIP,
    VM,
    both,
    report,
    restart,
    tenant,
    upcalls,
)
from harness.waiting import wait_until

TRANSIT = ["198.19.0.0/16", "fdc0:5e1f:a9e0:1::/112"]
IP_FREEBIND = 15
SECOND_VIP = ["10.9.0.2", "fd00:9::2"]


def client_at(place, address, port, kind, source="", source_port=0):
    """A patient client that may share its port, and have any source address that is routed to its place."""
    client = socket_at(place, socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    client.settimeout(60 if kind == TCP else 5)
    client.setsockopt(socket.SOL_IP, IP_FREEBIND, 1)
    if source_port:
        client.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    if source or source_port:
        client.bind((source, source_port))
    client.connect((address, port))
    return client


def published_shop(lan):
    lan.build(3)
    vms = [VM(lan, "vm", "n1", 1, 11, security="web"), VM(lan, "other", "n2", 1, 12, security="plain")]
    shop = tenant(vms)
    shop["pools"]["www"]["members"] = list(vms[0].addresses.values())
    shop["routers"]["gw"]["publish"] += both(port=81, to="b1/vm", target=8080)
    lan.apply({"tenants": {"shop": shop}})
    doors = [(host_address(host, family), port, kind) for host in (1, 2, 3) for family in (4, 6) for port in (80, 81) for kind in PROTOCOLS]
    assert all(answers("vm", lan.far, *door) for door in doors)
    return shop, vms, doors


def replies(place, doors):
    with ThreadPoolExecutor(len(doors)) as pool:
        return list(pool.map(lambda door: ask(place, *door), doors))


def addresses(lan):
    shop, (vm, other), doors = published_shop(lan)
    own = [f"vm {FAR[6 if ':' in door[0] else 4]}" for door in doors]
    check("servers see the client's address on every host", replies(lan.far, doors) == own)
    check("so does observe", FAR[4] in lan.ask("n1", "observe", "n3"))
    check("fragments pass", all(answers("vm", lan.far, host_address(2, family), 80, UDP, size=4000) for family in (4, 6)))
    check("hosts and workloads connect too", all(answers("vm", place, host_address(2), 80) for place in (*lan.hosts, vm.place, other.place)))

    clients = []
    for door in doors:
        clients.append(client_at(lan.far, *door, source_port=30_000))
        say(clients[-1])
    check("one source port reaches the server by all hosts and ports", [say(client) for client in clients] == own)
    vm.migrate(lan, "shop/b1/vm", "n3")
    check("these connections survive a migration", [say(client) for client in clients] == own)
    idle = [client_at(lan.far, *door, source_port=30_001) for door in doors[:8]]
    check("others open on the new host", [say(client) for client in idle] == own[:8])
    vm.migrate(lan, "shop/b1/vm", "n2")
    rivals = [client_at(lan.far, *door, source_port=30_001) for door in doors[8:]]
    check("after a migration, new connections leave idle ones their source port", [say(client) for client in rivals + idle] == own[8:] + own[:8])
    vm.migrate(lan, "shop/b1/vm", "n1")
    check("state end takes the host's address", lan.ask("n1", "state", "end", f"tcp {FAR[4]}:30000 > {host_address(2)}:80"))

    def with_rules(chain=(), network=None):
        shop["chains"] = {"rules": list(chain)}
        shop["routers"]["gw"]["inbound"] = "rules"
        shop["securityGroups"]["web"]["in"] = both(port=8080, **({"network": network} if network else {}))
        lan.apply({"tenants": {"shop": shop}})
        return [bool(reply) for reply in replies(lan.far, doors)]

    ban, far = {"source": list(FAR.values()), "action": "drop"}, list(FAR.values())
    check("a ban holds on every host", not any(with_rules([ban])) and all(replies(lan.router, doors)))
    check("and so does an allow list", all(with_rules(network=far)) and not any(replies(lan.router, doors)))
    check("rules for the transit network allow no external client", not any(with_rules(network=TRANSIT)))
    checked = subprocess.run([lan.binary, "check", f"{lan.directory}/net.yaml"], capture_output=True, text=True, check=True)
    check("check warns about them", "warning" in checked.stderr and TRANSIT[0] in checked.stderr)
    check("they drop none either", all(with_rules([{"source": TRANSIT, "action": "drop"}])))

    # The client gets the address of a group's member.
    twin = other.addresses[4]
    sh(lan.router, f"ip route add {twin} via {FAR[4]}")
    sh(lan.far, f"ip address add {twin} dev lo; ip route add 192.0.2.0/24 via 198.51.100.1 src {twin}")
    shop["bridges"]["b2"]["security"] = "web"
    lan.apply({"tenants": {"shop": shop}})
    lan.ask("n2", "attach", "shop/b2", "--security", "plain")
    lan.container("n2", "box", "shop/b2", portMappings=[{"hostPort": 82, "containerPort": 80, "protocol": "tcp"}])
    doors = [door for door in doors if ":" not in door[0]] + [(host_address(2), 82, TCP)]
    for rule, is_open in ({"network": twin}, True), ({"group": "plain"}, False), ({"network": FAR[4]}, False):
        shop["chains"]["rules"], shop["securityGroups"]["web"]["in"] = [], [rule]
        lan.apply({"tenants": {"shop": shop}})
        seen = replies(lan.far, doors)
        check(f"a client with a tenant's address is rewritten, and judged as itself by {rule}", all(("198.19." in (one or "")) == is_open for one in seen) and any(seen) == is_open)
    listed = {(row["protocol"], row["ports"]) for row in report(lan, "get", "published")}
    check("get published lists routers' and containers' ports", listed == {(PROTOCOLS[kind], str(port)) for _, port, kind in doors})
    with ThreadPoolExecutor() as pool:
        capture = pool.submit(lan.ask, "n1", "capture", "outside", "--count", "1", "-w", f"{lan.directory}/capture")
        wait_until(lambda: ask(lan.far, host_address(3), 80) or capture.done(), "a frame", 30)
        capture.result()
    with open(f"{lan.directory}/capture", "rb") as file:
        check("capture shows the client", socket.inet_aton(twin) in file.read())


def fast_path(lan):
    lan.build(3)
    specifications = [
        ("client", "n1", 1, 11, "shut"), ("near", "n1", 1, 12, "web"), ("web2", "n2", 2, 12, "web"), ("web3", "n3", 2, 13, "web"),
        ("plain", "n2", 2, 14, "plain"), ("open1", "n1", 1, 15, []), ("open2", "n2", 2, 15, []),
    ]
    vms = {name: VM(lan, name, *place, security=group) for name, *place, group in specifications}
    vms["leased"] = VM(lan, "leased", "n3", 1, 16, leased=True, security="shut")
    world = VM(lan, "world", "n1", 3, 2)
    shop = tenant(vms.values())
    router = shop["routers"]["gw"]
    shop["chains"] = {"state": [{"state": ["established", "related", "new"], "action": "accept"}, {"action": "drop"}]}
    router |= {
        "inbound": "state", "floating": {"10.0.3.50": "10.0.2.14", "fd00:3::50": "fd00:2::14"},
        "ports": {"wan": {"host": "n1", "interface": world.interface, "address": ["10.0.3.1/24", "fd00:3::1/64"]}},
        "routes": [{"to": "100.64.0.0/16", "via": "10.0.3.2"}, {"to": "2001:db8:64::/64", "via": "fd00:3::2"}],
    }
    router["publish"] += both(port=81, to="b2/plain", target=8080)
    lan.apply({"tenants": {"shop": shop}})
    vms["leased"].lease()
    sh(world.place, "ip route add local 100.64.0.0/16 dev lo; ip -6 route add local 2001:db8:64::/64 dev lo")
    sh(lan.far, "ip route add local 100.65.0.0/16 dev lo; ip -6 route add local 2001:db8:65::/64 dev lo")
    sh(lan.router, f"ip route add 100.65.0.0/16 via {FAR[4]}; ip route add 2001:db8:65::/64 via {FAR[6]}")
    hosts = {family: host_address(1, family) for family in (4, 6)}
    client, numbers = vms["client"].place, itertools.count(1)
    kinds = {
        "groups": (client, vms["plain"].addresses, 8080, None),
        "a chain": (vms["open1"].place, vms["open2"].addresses, 8080, None),
        "a VIP": (client, VIP, 53, None),
        "a member's own address": (client, vms["web2"].addresses, 8080, None),
        "a member on the same bridge": (client, vms["near"].addresses, 8080, None),
        "a leased client": (vms["leased"].place, {4: VIP[4]}, 8080, None),
        "host egress": (client, FAR, 80, None),
        "a floating IP": (world.place, {4: "10.0.3.50", 6: "fd00:3::50"}, 8080, 64),
        "a VIP from an uplink": (world.place, VIP, 8080, 64),
        "a published pool": (lan.far, hosts, 80, 65),
        "a published workload": (lan.far, hosts, 81, 65),
    }

    def exchange(place, address, port, network, kind):
        number = next(numbers) % 60_000
        source = network and (f"2001:db8:{network}::{number + 1:x}" if ":" in address else f"100.{network}.{number // 250}.{number % 250 + 1}")
        with client_at(place, address, port, kind, source or "") as connection:
            name, seen = say(connection).split()
        assert seen == (source or seen), f"{name} saw {seen}, not {source}"
        return name

    for what, (place, servers, port, network) in kinds.items():
        costs = []
        for address, kind in itertools.product(servers.values(), PROTOCOLS):
            answers("w" if servers is VIP else "f" if servers is FAR else "", place, address, port, kind)
            deadline = time.monotonic() + 30
            while True:
                before = upcalls(lan)
                shares = collections.Counter(exchange(place, address, port, network, kind) for _ in range(200))
                if (cost := (upcalls(lan) - before) / 200) < 0.1 or time.monotonic() > deadline:
                    break
            assert cost < 0.1, f"{what}, {PROTOCOLS[kind]} to {address}: {cost} upcalls a connection"
            assert len(shares) == (3 if address in VIP.values() or "pool" in what else 1) and min(shares.values()) > 25, shares
            costs.append(cost)
        check(f"{what}: at most {max(costs)} upcalls a connection")
    check("trace names the fast path", "fast path" in lan.ask("n1", "trace", "client", VIP[4], "udp", "53"))
    check("and the reason for the slow one", "slow path: the node tracks the connection, because it isn't TCP" in lan.ask("n1", "trace", "open1", "open2"))
    with client_at(client, VIP[4], 53, UDP) as connection:
        check("a tracked connection carries fragments", len({say(connection, size) for size in (1, 4000, 1)}) == 1)
    router["vips"] += both(address=VIP[4], port=9, pool="www")
    shop["securityGroups"]["web"]["in"] += both(port=9)
    lan.apply({"tenants": {"shop": shop}})
    for kind in [*PROTOCOLS] * 3:
        with contextlib.suppress(ConnectionRefusedError):
            raise AssertionError(exchange(client, VIP[4], 9, None, kind))
    check("resets and ICMP errors come from the VIP")


def selectors(lan):
    lan.build(2)
    client, leased = VM(lan, "client", "n1", 1, 11), VM(lan, "leased", "n2", 1, 12, leased=True)
    shop = tenant([client, leased])
    shop["securityGroups"]["web"]["in"] = both(port=80)
    shop["bridges"]["b2"]["security"] = "web"
    pool = shop["pools"]["www"]

    def serves(expected, place=client.place, address=VIP[4], port=8080, **settings):
        if settings:
            pool.update(settings)
            lan.apply({"tenants": {"shop": shop}})
        return wait_until(lambda: {(ask(place, address, port) or "nobody").split()[0] for _ in range(6)} == set(expected.split()), expected, 30)

    check("a pool of an empty group refuses", serves("nobody", members=[{"group": "web", "port": 80}]))
    lan.container("n1", "one", "shop/b2", aliases=["api"])
    lan.container("n2", "two", "shop/b2", aliases=["API"])
    lan.container("n2", "three", "shop/b2")
    check("containers join it by their bridge's default group", serves("one two three") and serves("one two three", address=VIP[6]))
    check("member names their ports", "shop/b2/three" in lan.ask("n1", "member", "shop/www"))
    lan.ask("n1", "member", "shop/www", "b2/two:80", "--state", "drain")
    check("a drained one stays drained through apply", serves("one three", locality="any") and "drain" in lan.ask("n1", "member", "shop/www"))
    lan.ask("n1", "member", "shop/www", "b2/two:80", "--state", "up")
    check("and leaves no entry behind", serves("one two three") and len(report(lan, "get", "pool", "shop/www")["members"]) == 1)
    check("an alias selects some", serves("one two", members=[{"alias": "api", "port": 80}], monitor={"type": "tcp", "delay": 0.2, "timeout": 0.2}))
    check("they are checked", wait_until(lambda: {row["views"][0]["health"] for row in report(lan, "member", "shop/www")} == {"up"}, "health", 30))
    check("local members are preferred", serves("one", locality="prefer") and serves("two", lan.far, host_address(2), 80))
    waiting = client_at(client.place, VIP[4], 8080, TCP)
    say(waiting)
    lan.cni("DEL", "n1", "one", "shop/b2")
    check("others take over", serves("two"))
    with contextlib.suppress(ConnectionResetError):
        raise AssertionError(say(waiting))
    check("unless local ones are required", serves("nobody", locality="require") and serves("two", lan.far, host_address(2), 80))
    del pool["monitor"]
    check("a port without a lease is no member", serves("nobody", locality="any", members=["b1/leased"]))
    leased.lease()
    check("until it has one", serves("leased") and serves("leased", lan.far, host_address(1), 80))
    lan.ask("n1", "member", "shop/www", "three:80", "--add", "--wait")
    check("member adds by name", serves("leased three"))
    refused("a missing group is refused", "security group wbe does not exist", 1, lambda: lan.ask("n1", "member", "shop/www", "group wbe", "--add"))
    for settings in {"algorithm": "source-hash"}, {"algorithm": "round-robin", "persistence": 60}:
        pool.update(settings, members=[{"group": "web", "port": 80}])
        lan.apply({"tenants": {"shop": shop}})
        first = ask(lan.far, host_address(1), 80).split()[0]
        if "persistence" in settings:
            # A connection that overtakes the replicated affinity is balanced anew, and its member replaces the first.
            packet = f"tcp {FAR[4]}:40000 > {host_address(2)}:80"
            wait_until(lambda packet=packet: "session persistence" in lan.ask("n2", "trace", "outside", packet, "--host", "n2"), "the affinity at n2", 30)
        check(f"{settings} keeps a client on one member across hosts", all(serves(first, lan.far, host_address(host), 80) for host in (2, 1)))


def late_handshakes(lan):
    """The client's node stops between SYN and SYN-ACK, and its installed flows complete the handshakes."""
    lan.build(2)
    client = VM(lan, "client", "n1", 1, 11, security="shut")
    servers = [VM(lan, f"www{number}", f"n{number}", 2, 20 + number, security="web") for number in (1, 2)]
    lan.apply({"tenants": {"shop": tenant([client, *servers])}})
    for server, vip in itertools.product(servers, VIP.values()):
        answers(server.name, client.place, vip, 8080)
    for server in servers:
        sh(server.place, "nft 'add table inet t; add chain inet t o { type filter hook output priority 0; }; add rule inet t o tcp sport 8080 drop'")

    def half_open():
        return sum(len(sh(server.place, "ss -Htn state syn-recv").splitlines()) for server in servers)

    with ThreadPoolExecutor(16) as pool:
        opening = [pool.submit(client_at, client.place, vip, 8080, TCP) for vip in [*VIP.values()] * 8]
        wait_until(lambda: half_open() >= len(opening), "all SYNs", 30)
        lan.processes["n1"].terminate()
        lan.processes["n1"].wait()
        for server in servers:
            sh(server.place, "nft delete table inet t")
        # On a slow computer the flows have expired, and the handshakes complete only after the restart.
        wait(opening, timeout=8)
        lan.start("n1")
        check("they keep their servers after the restart", all(say(each.result()).startswith("www") for each in opening))


def churn(lan):
    """Two tenants with equal addresses open connections to two VIPs from few source ports. Members come and go, VMs migrate, and nodes restart."""
    lan.build(3)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    rng, names = random.Random(os.environ.get("SELVAGE_SEED", "1")), ["n1", "n2", "n3"]
    vms = {
        name: [VM(lan, f"{name}client", "n1", 1, 11, security="shut"),
               *(VM(lan, f"{name}{number}", names[number % 3], 1 + number // 2 % 2, 20 + number, security="plain") for number in range(1, 5))]
        for name in "ab"
    }
    shops = {name: tenant(own, 80 + number) for number, (name, own) in enumerate(vms.items())}
    # Members 3 and 4 come and go.
    for name, shop in shops.items():
        shop["pools"]["www"]["members"] = [{"alias": f"{name}{number}"} for number in (1, 2, 3)]
        shop["routers"]["gw"]["vips"] += [item for vip in SECOND_VIP for item in both(address=vip, port=8080, pool="www")]
        sh(vms[name][0].place, "sysctl -q net.ipv4.ip_local_port_range='40000 41999' net.ipv4.tcp_tw_reuse=1")
    lan.apply({"tenants": shops})
    count, rounds, disturbances = int(os.environ.get("COUNT", "4000")), [], collections.Counter()

    # The time at which each kind of step has last ended. A step that is under way has no end yet.
    ends = {}

    def was_disturbed(since, *kinds):
        return any(end >= since for kind, end in ends.copy().items() if not kinds or kind in kinds)

    def insist(connection):
        """A datagram is repeated only if a step may have lost it."""
        connection.settimeout(3 if connection.type == UDP else 60)
        while True:
            sent = time.monotonic()
            try:
                return say(connection).split()[0]
            except TimeoutError:
                if connection.type == TCP or not was_disturbed(sent):
                    raise

    def converse(name):
        own, held, opened = random.Random(name), [], 0
        while opened < count / 2 or not rounds:
            kind = UDP if own.random() < 0.05 else TCP
            began = time.monotonic()
            try:
                connection = client_at(vms[name][0].place, own.choice([*VIP.values(), *SECOND_VIP]), 8080, kind)
                server = insist(connection)
            except (ConnectionResetError, ConnectionRefusedError, BrokenPipeError):
                # Only a member that is removed meanwhile may reset a new connection.
                if not was_disturbed(began, "pool changes"):
                    raise
                disturbances["resets"] += 1
                continue
            assert server[0] == name, f"{name} reached {server}"
            opened += 1
            if server[1] in "12":
                held.append((connection, server))
            else:
                connection.close()
            # Most last a fraction of a second. The first hundred last for the whole run.
            for connection, server in [own.choice(held)] if held else []:
                assert (now := insist(connection)) == server, f"{connection} went from {server} to {now}"
            if len(held) > 400:
                held.pop(own.randrange(100, len(held)) if own.random() < 0.2 else -1)[0].close()
        assert all(insist(connection) == server for connection, server in held)
        return opened

    def move(vm):
        vm.migrate(lan, f"{vm.name[0]}/b{vm.network}/{vm.name}", rng.choice([name for name in names if name != vm.host]))

    def swap_members(name):
        for member, flag in (4, "--add"), (3, "--remove"), (3, "--add"), (4, "--remove"):
            lan.ask("n1", "member", f"{name}/www", f"{name}{member}", flag, "--wait")
        disturbances["removals"] += 2

    steps = {
        "pool changes": swap_members, "client moves": lambda name: move(vms[name][0]), "server moves": lambda name: move(rng.choice(vms[name][1:3])),
        "client restarts": lambda name: restart(lan, vms[name][0].host), "server restarts": lambda name: restart(lan, vms[name][2].host),
    }
    for name in vms:
        answers(name, vms[name][0].place, VIP[4], 8080)
    with ThreadPoolExecutor() as pool:
        clients = [pool.submit(converse, name) for name in vms]
        try:
            while not any(client.done() for client in clients):
                for what in rng.sample(list(steps), len(steps)):
                    # The pauses only pace the disturbances. No check waits by them.
                    time.sleep(rng.uniform(0.5, 2))
                    ends[what] = math.inf
                    try:
                        steps[what](rng.choice("ab"))
                        wait_until(lambda: all(lan.get(name, "/readyz")[0] == 200 for name in names), "all nodes", 60)
                    finally:
                        ends[what] = time.monotonic()
                    disturbances[what] += 1
                rounds.append(True)
                time.sleep(1 + count / 10_000)
        finally:
            rounds.append(True)
        opened = sum(client.result() for client in clients)
    check(f"none of {opened} connections broke or changed its server: {dict(disturbances)}")


def upgrade(lan):
    new, lan.binary = lan.binary, os.environ["RELEASED"]
    _, (vm, other), doors = published_shop(lan)
    paths = [(lan.far, *door) for door in doors] + [
        (other.place, server[family], 8080, kind) for server in (VIP, vm.addresses) for family in (4, 6) for kind in PROTOCOLS]
    held = []
    assert all(answers("vm", *path) for path in paths)
    for step in "n2", "n1", "n3", None:
        held += [(client, say(client)) for client in itertools.starmap(connect, paths)]
        if step:
            restart(lan, step, new)
        else:
            wait_until(lambda: lan.ask("n1", "cluster", "upgrade"), "the upgrade", 30)
            assert all(answers(f"vm {FAR[4]}", lan.far, host_address(host), 80) for host in (1, 2, 3))
        assert all(answers("vm", *path) for path in paths)
        check(f"{len(held)} connections survive the upgrade of {step or 'the format'}", all(say(client) == reply for client, reply in held))


main(addresses, fast_path, selectors, late_handshakes, on_request=[churn, upgrade])
