#!/usr/bin/python3
"""The way out and the way in on hosts with one card.   outside.py BINARY [SCENE...]"""
import itertools
import json
import socket
import subprocess
import sys
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
from checks import check, refused
from harness.lan import (
    FAR,
    METADATA,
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
from servers import blocks, page

UDP = socket.SOCK_DGRAM
SAME = ["10.0.1.11", "fd00:1::11"]


def tenant(subnet=("10.0.1.0/24", "fd00:1::/64"), **router):
    return {
        "bridges": {"web": {"subnet": subnet, "dhcp": True, "dns": True}},
        "routers": {"gw": {"links": [{"bridge": "web"}], "outside": "hosts", **router}},
    }


def way_out(lan):
    lan.build(2)
    lan.apply({"tenants": {"a": tenant(), "b": tenant()}})
    a1, b1 = (lan.container("n1", f"{name}1", f"{name}/web", ips=SAME) for name in "ab")
    a2 = lan.container("n2", "a2", "a/web")
    for family in 4, 6:
        for number, machine in (1, a1), (1, b1), (2, a2):
            answers(f"far {host_address(number, family)}", machine, FAR[family], 80)
            answers(f"far {host_address(number, family)}", machine, FAR[family], 80, UDP, size=4000)
            machine.run("ping", "-c", "1", "-w", "5", FAR[family])
        check(f"IPv{family}: TCP, fragments and pings leave by the machine's own host")
        twins = [connect(machine, FAR[family], 80, socket.SOCK_STREAM, 20_000 + family) for machine in (a1, b1)]
        check("two tenants use one address and port at once", all(say(twin) for twin in twins * 2))
        check("errors of routers come back", ROUTER[family] in a1.run("traceroute", "-n", "-q1", "-N1", "-w1", "-m4", FAR[family]))
    check("trace follows to the card", "leaves via eth0" in lan.ask("n1", "trace", "a/web/a2", f"tcp to {FAR[4]}:80"))
    flows = lan.ask("n1", "flows").count(FAR[4][:4])
    assert all(ask(a1, FAR[4], 80) for _ in range(50))
    check("connections need no flows of their own", lan.ask("n1", "flows").count(FAR[4][:4]) < flows + 10)

    subprocess.Popen(lan.router.command("dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", f"--host-record=far.example,{FAR[4]}"),
                     stderr=subprocess.DEVNULL)
    check("names resolve by the host's servers", wait_until(lambda: a2.run("dig", "+short", "@10.0.1.1", "far.example") == FAR[4], "an answer", 15))
    check("all is green", lan.ask("n1", "status", "--strict"))

    n1 = lan.hosts[0]
    lan.kill("n1")
    lan.start("n1")
    check("a connection outlives the node", answers("far", a1, FAR[6], 80) and say(twins[0]) and say(twins[1]))
    for damage in ("nft flush ruleset", "nft flush chain inet selvage_host outward", "ip link set sel-way1 down", "ip link delete sel-way1",
                   "ip address flush dev sel-way1", "ip rule delete table 0x5e000001; ip -6 rule delete table 0x5e000001", "sysctl -q net.ipv4.ip_forward=0"):
        sh(n1, damage)
        check(f"mended: {damage}", all(answers("far", machine, FAR[family], 80) for machine in (a1, b1) for family in (4, 6)))
    check("and reported", lan.alarm("n1", "host", "nft changed the rules") and lan.alarm("n1", "host", "sel-way"))

    sh(n1, "nft 'add table inet own; add chain inet own through { type filter hook forward priority 0; policy drop; }'")
    remedy = lan.alarm("n1", "firewall", "inet own")["remedy"]
    assert not ask(a1, FAR[4], 80)
    sh(n1, remedy)
    check("status has the lines that a firewall lacks", answers("far", a1, FAR[4], 80) and lan.calm("n1", "firewall"))
    sh(n1, "ip route delete default; ip -6 route delete default")
    check("and names a missing default route", lan.alarm("n1", "outside", "no default route"))
    lan.apply({"tenants": {name: tenant(outside="none") for name in "ab"}})
    sh(n1, "nft delete table inet own")
    left = "ip -brief link; ip rule; ip -6 rule; nft list ruleset"
    check("nothing stays", wait_until(lambda: not any(word in sh(n1, left) for word in ("sel-way", "fwmark", "nat hook")), "the removal", 10))
    sh(n1, f"ip route add default via {ROUTER[4]}")
    sh(lan.hosts[1], f"ip route add {FAR[4]} via {host_address(1)}")
    check("but the host doesn't become a router", not ask(lan.hosts[1], FAR[4], 80))


def refusals(lan):
    lan.build(2)
    n1, n2 = lan.hosts
    sh(n2, "ip address add 192.0.2.102/24 dev eth0")
    storage = lan.machine("n1", "storage", "02:00:00:00:00:09", "172.30.0.9/24")
    sh(n1, "ip address add 172.30.0.1/24 dev storage")
    for place in n1, n2, storage:
        serve(place, "service", 22)
    serve(lan.far, "far", 4789, UDP)
    lan.apply({"tenants": {"a": tenant(), "b": tenant()}})
    a1, b1 = (lan.container("n1", f"{name}1", f"{name}/web", ips=SAME) for name in "ab")
    answers("router", a1, ROUTER[4], 80)
    closed = [(host_address(number, family), 22) for number in (1, 2) for family in (4, 6)]
    closed += [("192.0.2.102", 22), ("172.30.0.9", 22)]
    for address, port in closed:
        answers("service", n1, address, port)
        trace = lan.ask("n1", "trace", "a/web/a1", f"tcp to {f'[{address}]' if ':' in address else address}:{port}")
        check(f"{address} is refused, as trace says", not ask(a1, address, port) and "refused by the host" in trace)
    check("so is a provider's metadata", ask(n1, METADATA, 80) and not ask(a1, METADATA, 80))
    sh(n1, "nft 'add table proxy; add chain proxy in { type nat hook prerouting priority -100; }; add rule proxy in ip daddr 10.43.0.1 dnat to 192.0.2.2'")
    check("and a host behind another program's translation", not ask(a1, "10.43.0.1", 22))
    lan.apply({"tenants": {"a": tenant(reach=["0.0.0.0/0", {"to": "::/0", "protocol": "tcp", "port": 22}])}})
    check("reach opens them", all(answers("service", a1, *target) for target in closed))
    check("for its own router only", not any(ask(b1, *target) for target in closed))
    check("but no tunnel port", ask(n1, FAR[4], 4789, UDP) and not ask(a1, FAR[4], 4789, UDP))
    assert not ask(a1, METADATA, 80)
    lan.apply({"tenants": {"a": tenant(reach=[METADATA])}})
    check("a link-local address has to be named", answers("router", a1, METADATA, 80) and not ask(b1, METADATA, 80))
    sh(lan.router, "ip route add 10.0.1.0/24 via 192.0.2.1")
    sh(n2, f"ip route add {FAR[4]} via 192.0.2.1")
    check("the host routes for no neighbor", not ask(lan.router, SAME[0], 80) and not ask(n2, FAR[4], 80))


def way_in(lan):
    lan.build(2)
    n1, n2 = lan.hosts
    network = tenant(publish=[
        {"port": 8080, "to": "web/one", "target": 80},
        {"port": "5000-5009", "protocol": "udp", "to": "web/one", "target": 77, "hosts": ["n2"]},
        {"port": 80, "pool": "www"},
    ])
    # Networks of the tenant's choice get into the host's rules.
    network["routers"]["gw"]["routes"] = [{"to": to, "type": "reject"} for to in (
        "0.0.0.0/1", "10.0.0.0/8", "128.0.0.0/2", "255.255.255.255/32", "::ffff:1.2.3.4/128", "::/128", "8000::/1")]
    members = [*SAME, "10.0.1.12", "fd00:1::12", "10.0.1.13"]
    network["pools"] = {"www": {"monitor": {"type": "tcp", "port": 80, "delay": 0.5, "timeout": 0.5}, "members": members}}
    # This tenant has the addresses of the LAN.
    twin = tenant(["192.0.2.0/24"], publish=[{"port": 8081, "to": "web/twin", "target": 80}], links=[{"bridge": "web", "address": "192.0.2.9/24"}])
    lan.apply({"tenants": {"a": network, "b": tenant(), "c": twin}})
    check("a port without its machine is a problem", lan.alarm("n1", "published", "a/web/one doesn't exist"))
    one = lan.container("n1", "one", "a/web", ips=SAME)
    lan.container("n2", "two", "a/web", ips=members[2:4])
    other = lan.container("n1", "other", "b/web", ips=SAME)
    lan.container("n1", "twin", "c/web", ips=[ROUTER[4]])
    for family in 4, 6:
        first, second = host_address(1, family), host_address(2, family)
        check(f"IPv{family}: a machine sees the client that asks its host", answers(f"one {FAR[family]}", lan.far, first, 8080))
        check("all reach it at both hosts", all(answers("one", client, address, 8080) for client in (lan.far, n1, n2, one, other) for address in (first, second)))
        check("a range, on one host", answers("one", lan.far, second, 5003, UDP, size=3000) and not ask(lan.far, first, 5003, UDP))
        wait_until(lambda: "down" in lan.ask("n1", "member", "a/www"), "a failed health check", 20)
        for address in first, second:
            wait_until(lambda address=address: {(ask(lan.far, address, 80) or "")[:3] for _ in range(20)} == {"one", "two"}, "both members", 20)
        check("a pool's working members share its connections")
    check("the host reaches it at 127.0.0.1", answers("one", n2, "127.0.0.1", 8080))
    check("a client with the machine's own address does", answers("twin", lan.router, host_address(1), 8081))
    server = serve(n1, "host", 8080)
    check("a later server of the host keeps its port", answers("host", lan.far, host_address(1), 8080) and lan.alarm("n1", "published", "in use"))
    assert not ask(other, host_address(1), 8080)
    server.shutdown(socket.SHUT_RDWR)
    check("until it ends", answers("one", lan.far, host_address(1), 8080) and lan.calm("n1", "published"))
    lan.apply({"tenants": {"b": tenant(publish=[{"port": 81, "to": "web/other"}], links=[])}})
    check("a port without a route is a problem", lan.alarm("n1", "published", "no route to b/web/other"))
    refused("a port is published once", "already published by a/gw", 1,
            lambda: lan.apply({"tenants": {"b": tenant(publish=[{"port": 80, "to": "web/other"}])}}))


def shared_card(lan):
    lan.build(3)
    manifest = next(text for _, text in blocks(page("docs/how-to/internet-access.md")) if "nic: eth0" in text)
    lan.apply(manifest)
    refused("a loop through the LAN", "may cause a loop", 1,
            lambda: lan.apply(manifest.replace(", segment: lan", "", 1)))
    www = lan.container("n3", "www", "home/web", ips=["10.0.1.11"])
    check("machines leave with the router's address", answers("far 192.0.2.50", www, FAR[4], 80))
    check("the LAN and all hosts reach a virtual address", all(answers("www", client, "192.0.2.80", 80) for client in (lan.far, *lan.hosts)))
    station = lan.machine("n3", "tap0", "52:54:00:00:00:60", "192.0.2.60/24")
    sh(station, "ip address add 2001:db8:2::60/64 dev eth0 nodad")
    lan.request("n1", "PUT", "/v1/ports/home/lan/vm", {"host": "n3", "interface": "tap0"})
    serve(station, "station", 80)
    check("and a machine on the bridge, in both families",
          all(answers("station", client, address, 80) for client in (lan.router, *lan.hosts) for address in ("192.0.2.60", "2001:db8:2::60")))
    check("no frame comes twice", all("DUP" not in client.run("ping", "-c", "3", "-i", "0.05", "192.0.2.60") for client in (lan.router, *lan.hosts)))
    check("all is green", wait_until(lambda: lan.ask("n1", "status", "--strict"), "a green status", 10))
    sh(lan.hosts[0], "nft flush ruleset; tc qdisc delete dev $(ip -brief link | grep -o '^sel-nic[0-9a-f]*') clsact")
    check("damage is mended", all(answers("www", client, "192.0.2.80", 80) for client in (lan.far, lan.hosts[0])))
    subprocess.run(["ip", "link", "set", "to-n1", "down"], check=True)
    check("another host takes over", all(answers("www", client, "192.0.2.80", 80) for client in (lan.far, *lan.hosts[1:])))
    wait_until(lambda: lan.ask("n2", "delete", "port", "home/lan/n2"), "a change", 20)
    check("the card is as before", wait_until(lambda: "PROMISC" not in sh(lan.hosts[1], "ip link show eth0"), "the removal", 10))


def metadata(lan):
    lan.build(1)
    network = tenant()
    network["bridges"]["web"] |= {"sshKeys": ["ssh-ed25519 AAAA all"], "ports": {
        "vm1": {"host": "n1", "interface": "tap1", "address": "10.0.1.11/24", "sshKeys": ["ssh-ed25519 BBBB own"], "userData": "x" * 16_000},
        "vm2": {"host": "n1", "interface": "tap2", "hostname": "second"},
    }}
    lan.apply({"tenants": {"a": network}})
    vm1, vm2 = (lan.machine("n1", f"tap{number}", f"52:54:00:00:00:0{number}", "10.0.1.11/24") for number in (1, 2))
    lease = sh(vm2, "busybox udhcpc -i eth0 -f -q -n -T 1 -t 10 -s /bin/true 2>&1")
    check("DHCP has addresses behind outside", int(lease.split("lease of 10.0.1.")[1].split()[0]) >= 128)
    sh(vm1, "ip route add default via 10.0.1.1")
    sh(vm2, f"ip route add {METADATA} dev eth0")

    def fetch(place, path, seconds=10):
        return place.run("curl", "-sSf", "--noproxy", "*", "-m", str(seconds), f"http://{METADATA}/{path}")

    check("a machine reads its keys and data",
          len(json.loads(fetch(vm1, "meta-data"))["public-keys"]) == 2 and fetch(vm1, "user-data") == "x" * 16_000)
    check("one that takes its address reads its own", fetch(vm2, "latest/meta-data/hostname") == "second" and not fetch(vm2, "user-data"))
    inner = lan.machine("machine tap1", "inner", "02:00:00:00:00:01", "172.17.0.2/24")
    sh(vm1, """ip address add 172.17.0.1/24 dev inner; sysctl -q net.ipv4.ip_forward=1
        nft 'add table nat; add chain nat out { type nat hook postrouting priority 100; }; add rule nat out masquerade'""")
    sh(inner, "ip route add default via 172.17.0.1")
    answers("far", inner, FAR[4], 80)
    refused("a container in the machine reads nothing", "", 28, lambda: fetch(inner, "meta-data", 1))


def crowd(lan):
    lan.build(1)
    lan.apply({"tenants": {"a": tenant(), "b": tenant()}})
    loud, quiet = (lan.container("n1", name, f"{name}/web") for name in "ab")
    answers("far", loud, FAR[4], 80)
    sh(lan.hosts[0], "sysctl -q net.netfilter.nf_conntrack_udp_timeout=600")
    sender = socket_at(loud, socket.AF_INET, UDP)
    targets = ((f"203.0.113.{host}", port) for host in range(256) for port in range(5000, 65_536))

    def is_refused():
        for target in itertools.islice(targets, 2000):
            sender.sendto(b"", target)
        return lan.alarms("n1", "outside")

    check("a router that fills the host's table is named", "a/gw have too many" in wait_until(is_refused, "an alarm", 120)[0]["cause"])
    check("it gets no new connections, and others do", not ask(loud, FAR[4], 80) and answers("far", quiet, FAR[4], 80))


main(way_out, refusals, way_in, shared_card, metadata, on_request=[crowd])
