#!/usr/bin/python3
"""VIP objects: forwarding, publishing, announcements and health ports.   vips.py BINARY [SCENE...]"""
import http.client
import json
import os
import pathlib
import signal
import socket
import ssl
import statistics
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
import timing
from checks import check, refused
from harness.lan import (
    FAR,
    ROUTER,
    answers,
    ask,
    connect,
    host_address,
    main,
    say,
    serve,
    sh,
    socket_at,
)
from harness.waiting import wait_until

KINDS = socket.SOCK_STREAM, socket.SOCK_DGRAM
INNER = ["10.96.0.1", "fd00:96::1"]
ON_LAN = ["192.0.2.100", "2001:db8:2::100"]
ROUTED = ["203.0.113.1", "2001:db8:113::1"]
ANY = ["0.0.0.0", "::"]


def of_host(number):
    return [host_address(number), host_address(number, 6)]


def of_server(number):
    return [f"10.0.1.1{number}", f"fd00:1::1{number}"]


def members(*numbers, **more):
    return [{"address": address, "port": 80, "host": f"n{number}", **more} for number in numbers for address in of_server(number)]


def everywhere(expected, place, addresses, port=80):
    return all(answers(expected, place, address, port, kind) for address in addresses for kind in KINDS)


def nowhere(place, addresses, port=80):
    return wait_until(lambda: not any(ask(place, address, port) for address in addresses), f"silence at {addresses}", 30)


class Shop:
    """A tenant with the server wN on each host nN. The pool `near` tells a client which host it came in by."""

    def __init__(self, lan, count):
        lan.build(count)
        self.lan, self.vips = lan, {}
        self.router = {"links": [{"bridge": "web"}], "outside": "hosts"}
        self.pools = {"first": {"members": members(1)}, "near": {"locality": "require", "members": members(*range(1, count + 1))}}
        self.apply()
        self.servers = [lan.container(f"n{n}", f"w{n}", "shop/web", ips=of_server(n)) for n in range(1, count + 1)]

    def apply(self):
        bridges = {"web": {"subnet": ["10.0.1.0/24", "fd00:1::/64"]}}
        self.lan.apply({"tenants": {"shop": {"bridges": bridges, "routers": {"gw": self.router}, "pools": self.pools, "vips": self.vips}}})

    def vip(self, name, addresses, pool="first", port=80, **more):
        for protocol in "tcp", "udp":
            self.vips[f"{name}-{protocol}"] = {"router": "gw", "address": addresses, "protocol": protocol, "port": port, "pool": pool, **more}
        self.apply()

    def near(self, servers):
        self.pools["near"]["members"] = servers
        self.apply()

    def sees_client(self, server, addresses, port=80):
        return all(everywhere(f"{server} {client}", self.lan.far, [address], port) for address, client in zip(addresses, FAR.values(), strict=True))

    def health(self, number, port=900):
        """Status and number of servers, which both families must agree on."""
        found = set()
        for address in of_host(number):
            link = http.client.HTTPConnection(address)
            link.sock = connect(self.lan.router, address, port)
            link.request("GET", "/healthz")
            reply = link.getresponse()
            found.add((reply.status, json.load(reply)["localEndpoints"]))
        return found.pop() if len(found) == 1 else None

    def reports(self, number, *expected):
        return wait_until(lambda: self.health(number) == expected, f"{expected} from n{number}", 20)

    def holders(self, addresses):
        return [wait_until(lambda address=address: ask(self.lan.far, address, 80), f"an answer at {address}", 40)[1] for address in addresses]

    def stop(self, name):
        process = self.lan.processes.pop(name)
        process.terminate()
        assert process.wait() == 0


def basics(lan):
    shop = Shop(lan, 2)
    shop.near(members(2))
    shop.vip("lb", ON_LAN, externalPool="near", publish=True, announce=True, healthPort=900)
    check("workloads reach a VIP, its own member too", all(everywhere("w1", place, ON_LAN) for place in shop.servers))
    check("the host with a member announces it, and clients keep their addresses", shop.sees_client("w2", ON_LAN))
    check("health ports tell which host has members", shop.reports(1, 503, 0) and shop.reports(2, 200, 1))
    shop.near(members(1) + members(2, leaving=True))
    check("the addresses follow the members", shop.sees_client("w1", ON_LAN) and shop.reports(2, 503, 0))


def inside(lan):
    shop = Shop(lan, 2)
    shop.vip("www", INNER, port=8080)
    check("a member sees the workload that is its client",
          all(everywhere(f"w1 {client}", shop.servers[1], [address], 8080) for address, client in zip(INNER, of_server(2), strict=True)))
    check("a member reaches itself", everywhere("w1", shop.servers[0], INNER, 8080))
    for host in "n1", "n2":
        lan.ask(host, "attach", "shop/web", "--route=10.96.0.0/16", "--route=fd00:96::/112")
    check("hosts reach it through their attachments", all(everywhere("w1", host, INNER, 8080) for host in lan.hosts))
    for kind in KINDS:
        for address in of_host(1):
            serve(lan.hosts[0], "host", 6443, kind, address)
    shop.router["reach"] = ["192.0.2.0/29", "2001:db8:2::/125"]
    shop.pools["host"] = {"members": [{"address": address, "port": 6443} for address in of_host(1)]}
    shop.vip("api", INNER, "host", 443)
    check("a host can be a member, for workloads", all(everywhere("host", place, INNER, 443) for place in shop.servers))
    check("for hosts", all(everywhere("host", place, INNER, 443) for place in reversed(lan.hosts)))
    shop.vip("public", ANY, "host", 30443, publish=True)
    check("and for external clients", everywhere("host", lan.far, of_host(2) + of_host(1), 30443))
    shop.vip("www", INNER, port=8080, clients=of_server(2))
    check("clients limits who connects", everywhere("w1", shop.servers[1], INNER, 8080) and nowhere(shop.servers[0], INNER, 8080))
    lan.ask("n1", "delete", "vip", "shop/www-tcp")
    check("a deleted VIP leaves the others", nowhere(shop.servers[1], INNER, 8080) and everywhere("host", shop.servers[1], INNER, 443))


def published(lan):
    shop = Shop(lan, 2)
    for address, host in zip(ROUTED, of_host(2), strict=True):
        sh(lan.router, f"ip route add {address} via {host}")
    shop.vip("node", ANY, port=30080, publish=True)
    shop.vip("foreign", ROUTED, publish=True)
    check("clients keep their addresses at each host", all(shop.sees_client("w1", of_host(n), 30080) for n in (1, 2)))
    check("and at an address that is routed to a host", shop.sees_client("w1", ROUTED))
    check("hosts are clients too", all(everywhere("w1", host, of_host(1) + of_host(2), 30080) and everywhere("w1", host, ROUTED) for host in lan.hosts))
    check("workloads don't reach hosts' addresses", nowhere(shop.servers[1], of_host(1), 30080))
    shop.router["reach"] = ["192.0.2.0/29", "2001:db8:2::/125"]
    shop.vip("foreign", ROUTED, publish=True, externalPool="near")
    check("except with reach", all(everywhere("w1", place, of_host(1) + of_host(2), 30080) for place in shop.servers))
    check("externalPool is for external clients only",
          shop.sees_client("w2", ROUTED) and everywhere("w1", lan.hosts[1], ROUTED) and everywhere("w1", shop.servers[1], ROUTED))
    shop.vip("foreign", ROUTED, publish=True, clients=list(FAR.values()))
    check("clients limits who connects", shop.sees_client("w1", ROUTED) and nowhere(lan.router, ROUTED))
    shop.vip("node", ANY, port=30080, publish=True, hosts=["n2"])
    check("hosts limits who publishes", nowhere(lan.far, of_host(1), 30080) and shop.sees_client("w1", of_host(2), 30080))
    shop.vip("lb", ["203.0.113.9", ON_LAN[0]], publish=True, announce=True)
    lan.apply("tenants: { other: { bridges: { lan: { subnet: 203.0.113.0/24 } }, routers: { gw: { links: [{ bridge: lan }], outside: hosts } } } }")
    twin = lan.container("n1", "twin", "other/lan", ips=["203.0.113.9"])
    check("another tenant's workload may have an announced address", answers("far", twin, FAR[4], 80))
    check("and reaches published VIPs", everywhere("w1", twin, ON_LAN[:1]))
    shop.vip("thief", ANY, port=7421, publish=True)
    check("the node keeps its own port", lan.alarm("n1", "published", "the node itself"))
    steady = [(lan.far, address, 80, socket.SOCK_DGRAM, 999) for address in ROUTED]
    assert all(answers("w1", *sender) for sender in steady)
    shop.vips = {}
    shop.apply()
    check("deletion removes the rules", nowhere(lan.far, ROUTED) and "vips" not in sh(lan.hosts[1], "nft list ruleset"))
    assert not any(ask(*sender) for sender in steady)
    shop.vip("again", ROUTED, "near", publish=True)
    check("steady senders reach the next VIP", all(answers("w2", *sender) for sender in steady))


def objects(lan):
    shop = Shop(lan, 1)
    shop.vip("lb", ON_LAN, externalPool="near", publish=True, announce=True, healthPort=900, hosts=["n1"], clients=list(FAR.values()))
    exported = lan.ask("n1", "export")
    lan.ask("n1", "delete", "vip", "shop/lb-tcp")
    lan.apply(exported)
    check("an export restores a VIP", lan.ask("n1", "export") == exported and shop.sees_client("w1", ON_LAN))
    refused("a pool in use stays", "near", 1, lambda: lan.ask("n1", "delete", "pool", "shop/near"))
    key = lan.ask("n1", "cluster", "keys", "create", "shop", "--role", "tenant:shop")
    context = ssl.create_default_context(cafile=f"{lan.data('n1')}/authorities.pem")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT

    def put(path, body):
        link = http.client.HTTPConnection(host_address(1))
        plain = connect(lan.router, host_address(1), 7421)
        plain.settimeout(30)
        link.sock = context.wrap_socket(plain, server_hostname=host_address(1))
        link.request("PUT", f"/v1/{path}", json.dumps(body), {"Authorization": f"Bearer {key}", "Content-Type": "application/json"})
        return link.getresponse().status

    own = {"router": "gw", "addresses": INNER, "port": 80, "pool": "first"}
    check("a tenant creates a VIP", put("vip-objects/shop/own", own) == 201)
    check("but doesn't publish it", put("vip-objects/shop/own", own | {"publish": True}) == 403)
    stored = lan.get("n1", "/v1/vip-objects/shop/lb-tcp")[1]
    for change in {"port": 22}, {"addresses": [ROUTER[4]]}, {"healthPort": 901}:
        check(f"nor changes {next(iter(change))} of a published one", put("vip-objects/shop/lb-tcp", stored | change) == 403)
    check("except for its pool", put("vip-objects/shop/lb-tcp", stored | {"pool": "near"}) == 200)
    router = lan.get("n1", "/v1/routers/shop/gw")[1]
    check("hostBgp is for operators", put("routers/shop/gw", router | {"hostBgp": {"as": "1", "peers": [{"address": ROUTER[4], "as": "2"}]}}) == 403)


def arp_replies(lan, address):
    """The number of stations that answer for an address."""
    with socket_at(lan.router, socket.AF_PACKET, socket.SOCK_RAW) as wire:
        wire.bind(("eth0", 0x806))
        wire.settimeout(0.3)
        mac, target, found = wire.getsockname()[4], socket.inet_aton(address), set()
        wire.send(b"\xff" * 6 + mac + bytes.fromhex("0806 0001 0800 0604 0001") + mac + socket.inet_aton(ROUTER[4]) + bytes(6) + target)
        try:
            while frame := wire.recv(100):
                if frame[21] == 2 and frame[28:32] == target:
                    found.add(frame[6:12])
        except TimeoutError:
            pass
        return len(found)


def cut_off(host):
    """Separates a host from the other hosts, but not from the LAN."""
    sh(host, """nft 'table ip cut { chain in { type filter hook prerouting priority -500; ip saddr 192.0.2.0/29 drop; }
        chain out { type filter hook output priority 0; ip daddr 192.0.2.0/29 drop; }; }'""")


def failover(lan):
    shop = Shop(lan, 3)
    addresses = [f"{network}{number}" for network in ("192.0.2.", "2001:db8:2::") for number in range(100, 108)]
    shop.vip("lb", addresses, "near", publish=True, announce=True)
    shop.vip("taken", [host_address(2)], port=81, publish=True, announce=True)

    def unique():
        return wait_until(lambda: all(arp_replies(lan, address) == 1 for address in addresses[:8]), "one holder for each address", 40)

    def cable(name, state):
        subprocess.run(["ip", "link", "set", f"to-{name}", state], check=True)

    check("one host answers for each address", unique())
    check("and none for another host", wait_until(lambda: arp_replies(lan, host_address(2)) == 1, "one reply", 10))
    before = shop.holders(addresses)
    check("addresses are spread", len(set(before)) > 1)
    for host in lan.hosts:
        serve(host, "host", 22)
        sh(host, "sysctl -q net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
        sh(host, "nft 'table inet seen { chain out { type filter hook forward priority -300; tcp dport 22 counter; }; }'")
    check("other ports reach no server of a host, and aren't routed",
          nowhere(lan.far, ON_LAN, 22) and all("packets 0" in sh(host, "nft list table inet seen") for host in lan.hosts))

    cable("n3", "down")
    started = time.monotonic()
    after = shop.holders(addresses)
    seconds = time.monotonic() - started
    check(f"only the addresses of a failed host move ({seconds:.1f} s)",
          all(old in (new, "3") for old, new in zip(before, after, strict=True)) and seconds < timing.bound(6, 30))
    cable("n3", "up")
    wait_until(lambda: lan.status("n3").get("leader"), "the return of n3", 30)
    check("they don't move back", unique() and shop.holders(addresses) == after)

    clients = [connect(lan.far, address, 80) for address in addresses]
    for client in clients:
        client.settimeout(30)
        say(client)
    moves = [lan.log(name).count("VIPs on its LAN") for name in ("n1", "n2", "n3")]
    for name, end in ("n1", shop.stop), ("n2", lan.kill):
        end(name)
        wait_until(lambda name=name: not ask(lan.far, addresses[after.index(name[1])], 80), "a timeout", 10)
        lan.start(name)
        unique()
    sh(lan.router, "ip neighbor flush dev eth0")
    check("restarts move no address", shop.holders(addresses) == after and moves == [lan.log(name).count("VIPs on its LAN") for name in ("n1", "n2", "n3")])
    check("and break no connection", [say(client)[1] for client in clients] == after)

    cut_off(lan.hosts[1])
    check("a host that is cut off from the cluster yields", wait_until(lambda: "2" not in shop.holders(addresses), "the move", 40) and unique())
    shop.stop("n1")
    lan.kill("n3")
    check("the last host takes over without a leader", wait_until(lambda: set(shop.holders(addresses)) == {"2"}, "the move", 40))


def learner(lan):
    shop = Shop(lan, 2)
    wait_until(lambda: lan.ask("n1", "cluster", "demote", "n2") is not None, "the demotion", 30)
    shop.near(members(2))
    shop.vip("lb", ON_LAN, "near", publish=True, announce=True)
    assert shop.sees_client("w2", ON_LAN)
    shop.near(members(1, 2))
    cut_off(lan.hosts[1])
    check("a learner that is cut off yields, although it remembers its leader",
          wait_until(lambda: shop.holders(ON_LAN) == ["1", "1"] and arp_replies(lan, ON_LAN[0]) == 1, "n1 as the only holder", 30))


def bgp(lan):
    shop = Shop(lan, 2)
    files = pathlib.Path(lan.directory, "peer")
    text = f'router id {ROUTER[4]}; log "{files}.log" all; protocol device {{}}\n'
    for family, network in (4, "198.51.100.0/24"), (6, "2001:db8:100::/64"):
        text += f"protocol kernel {{ merge paths on; ipv{family} {{ export where source = RTS_BGP; }}; }}\n"
        text += f"protocol static {{ ipv{family}; route {network} blackhole; }}\n"
        for number in 1, 2:
            text += f"""protocol bgp n{number}v{family} {{ local as 65000; neighbor {host_address(number, family)} as 65001; passive;
                debug {{ routes }}; error wait time 1, 2; ipv{family} {{ import all; export where source = RTS_STATIC; }}; }}\n"""
    files.write_text(text)
    shop.router["hostBgp"] = {"as": 65001, "peers": [{"address": address, "as": 65000} for address in ROUTER.values()]}
    shop.vip("lb", ROUTED, "near", publish=True, announce=True)
    check("a missing session is an alarm", wait_until(lambda: ROUTER[4] in str(lan.alarms("n1", "vip")), "an alarm", 40))
    subprocess.Popen(lan.router.command("bird", "-f", "-c", files, "-s", f"{files}.ctl"))

    def routed(*numbers):
        def hops():
            words = sh(lan.router, f"ip route show {ROUTED[0]}; ip -6 route show {ROUTED[1]}").split()
            return {words[at + 1] for at, word in enumerate(words) if word == "via"}
        return wait_until(lambda: hops() == {address for number in numbers for address in of_host(number)}, f"routes to {numbers}", 60)

    def established():
        return wait_until(lambda: lan.ask("n2", "bgp", "status", "--host", "n2").count("established") == 2, "both sessions", 40)

    def daemons():
        found = subprocess.run(["pgrep", "-f", f"^bird -f -c {lan.socket('n2')}"], capture_output=True, check=False)
        return [int(word) for word in found.stdout.split()]

    check("each host is a next hop", routed(1, 2) and everywhere("w", lan.far, ROUTED) and established() and lan.calm("n1", "vip"))
    check("hosts import nothing, and answer no ARP", not sh(lan.hosts[0], "ip route show proto bird") and not arp_replies(lan, ROUTED[0]))
    shop.near(members(1, leaving=True) + members(2))
    check("a host with leaving members withdraws", routed(2) and shop.sees_client("w2", ROUTED))
    log = pathlib.Path(f"{files}.log")
    removals = log.read_text().count("> removed")
    for end in shop.stop, lan.kill:
        end("n2")
        wait_until(lambda: not daemons(), "the end of BIRD", 20)
        lan.start("n2")
        established()
        wait_until(lambda: "restart active" not in lan.router.run("birdc", "-s", f"{files}.ctl", "show protocols all"), "the end of the restart", 30)
    os.kill(old := daemons()[0], signal.SIGKILL)
    wait_until(lambda: daemons() not in ([], [old]), "a new BIRD", 20)
    check("routes outlast restarts of node and BIRD", established() and shop.sees_client("w2", ROUTED) and log.read_text().count("> removed") == removals > 0)
    shop.near(members(1, leaving=True))
    check("leaving members are the last resort", routed(1) and shop.sees_client("w1", ROUTED))
    shop.vips = {}
    shop.apply()
    check("routes and daemon end with the last VIP", routed() and wait_until(lambda: not daemons(), "the end of BIRD", 10))


def health(lan):
    shop = Shop(lan, 1)

    def threads():
        names = {path.read_text().strip() for path in pathlib.Path(f"/proc/{lan.processes['n1'].pid}/task").glob("*/comm")}
        return names & {"sel-vips", "sel-health-port", "sel-neighbors"}

    rival = serve(lan.hosts[0], "host", 900)
    shop.vip("lb", ON_LAN, "near", publish=True, announce=True, healthPort=900)
    check("a taken health port is an alarm", lan.alarm("n1", "vip", "health port 900"))
    rival.shutdown(socket.SHUT_RDWR)
    check("until it is free", shop.reports(1, 200, 1) and lan.calm("n1", "vip"))
    idle = [wait_until(lambda: connect(lan.router, host_address(1), 900), "a connection", 10) for _ in range(300)]
    check("idle clients give way to new ones", shop.reports(1, 200, 1) and idle[0].recv(1) == b"")
    check("an endless request gets no answer", not ask(lan.router, host_address(1), 900, size=10_000))
    shop.pools["near"]["monitor"] = {"type": "tcp", "delay": 1, "timeout": 1}
    shop.near(members(1, port=81))
    check("failed members don't count", shop.reports(1, 503, 0) and wait_until(lambda: not arp_replies(lan, ON_LAN[0]), "silence", 10))
    serve(shop.servers[0], "back", 81)
    check("until they recover", shop.reports(1, 200, 1) and answers("back", lan.far, ON_LAN[0], 80) and len(threads()) == 3)
    shop.vips = {}
    shop.apply()
    check("no thread or port outlasts the last VIP", wait_until(lambda: not threads(), "their end", 10) and ":900 " not in sh(lan.hosts[0], "ss -ltn"))


def many(lan):
    """Needs REAL_ROOT=1: in a user namespace, nft can't enlarge its netlink buffer."""
    shop = Shop(lan, 1)
    sh(lan.router, "ip route add 100.64.0.0/16 dev eth0")
    for number in range(10_000):
        shop.pools[f"p{number // 4}"] = {"members": members(1)}
        shop.vips[f"v{number}"] = {"router": "gw", "address": f"100.64.{number // 2000}.{number // 10 % 200 + 1}", "port": 1000 + number % 10,
                                   "pool": f"p{number // 4}", "publish": True, "announce": True}
    shop.apply()
    check("10,000 VIPs at 1,000 addresses work", all(answers("w1", lan.far, vip["address"], vip["port"]) for vip in list(shop.vips.values())[::199]))

    def cpu():
        return sum(map(int, pathlib.Path(f"/proc/{lan.processes['n1'].pid}/stat").read_text().split()[13:17])) / os.sysconf("SC_CLK_TCK")

    def measure(what, path, change):
        body = lan.get("n1", path)[1]
        before, times = cpu(), []
        for number in range(20):
            started = time.monotonic()
            assert lan.request("n1", "PUT", f"{path}?wait=true", body | change(2000 + number))[0] == 200
            times.append(time.monotonic() - started)
        median = statistics.median(times)
        check(f"{what}: {median * 1000:.0f} ms, with {(cpu() - before) * 50:.0f} ms of CPU for node and nft", median < timing.bound(1, 10))

    measure("a change of an unrelated pool", "/v1/pools/shop/first", lambda port: {"members": members(1, port=port)})
    measure("of a VIP's pool", "/v1/pools/shop/p7", lambda port: {"members": members(1, port=port)})
    measure("of a VIP", "/v1/vip-objects/shop/v0", lambda port: {"port": port})
    check("the changed VIP works", answers("w1", lan.far, "100.64.0.1", 2019))


main(basics, on_request=(inside, published, objects, failover, learner, bgp, health, many))
