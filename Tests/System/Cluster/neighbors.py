#!/usr/bin/python3
"""Egress and published ports beside other programs' rules, routes and settings.   neighbors.py BINARY [SCENE...]"""
import contextlib
import os
import socket
import subprocess
import sys
import time
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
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

HOST = {family: host_address(1, family) for family in (4, 6)}
INTERNET = {4: "203.0.113.9", 6: "2001:db8:113::9"}
NEIGHBOR = {4: "10.6.0.2", 6: "fd06::2"}
OWN = {4: "10.6.0.1", 6: "fd06::1"}


def publish(lan, port=81):
    lan.apply({"tenants": {"t": {
        "bridges": {"b": {"subnet": ["10.5.0.0/24", "fd05::/64"], "dns": True}},
        "routers": {"r": {"links": [{"bridge": "b"}], "outside": "hosts", "publish": [{"port": port, "to": "b/vm", "target": 80}]}}}}})


def start(lan):
    lan.build(1)
    publish(lan)
    vm = lan.container("n1", "vm", "t/b")
    works(lan)
    return lan.hosts[0], vm


def works(lan, port=81):
    return all(answers("far", lan.places["vm"], FAR[f], 80) and answers("vm", lan.router, HOST[f], port) for f in (4, 6))


def chain(host, name, hook, *rules, policy="accept"):
    sh(host, f"nft 'table inet {name} {{ chain c {{ type filter hook {hook}; policy {policy}; {''.join(f'{rule}; ' for rule in rules)}}}; }}'")


def network(lan, link, bridge=None):
    """A server behind another interface of the host. It also has the addresses of INTERNET."""
    place = lan.machine("n1", link, "02:00:00:00:00:09", f"{NEIGHBOR[4]}/24")
    if bridge:
        sh(lan.hosts[0], f"ip link add {bridge} up type bridge; ip link set {link} master {bridge}")
    sh(lan.hosts[0], f"ip address add {OWN[4]}/24 dev {bridge or link}; ip address add {OWN[6]}/64 dev {bridge or link} nodad")
    sh(place, f"ip address add {NEIGHBOR[6]}/64 dev eth0 nodad")
    for f in 4, 6:
        sh(place, f"ip route add default via {OWN[f]}; ip address add {INTERNET[f]} dev lo nodad")
        sh(lan.router, f"ip route add {NEIGHBOR[f]} via {HOST[f]}")
    serve(place, link, 80)
    assert all(answers(link, lan.hosts[0], own, 80) for own in NEIGHBOR.values())
    return place


def conversation(lan):
    """Opens egress and published connections."""
    clients = [connect(*end) for f in (4, 6) for end in ((lan.places["vm"], FAR[f], 80), (lan.router, HOST[f], 81))]
    for client in clients:
        client.settimeout(30)
    return clients


def saved_ruleset(lan):
    host, _ = start(lan)
    saved = Path(lan.directory, "saved")
    saved.write_text(f"flush ruleset\n{sh(host, 'nft list ruleset')}\n")
    publish(lan, 82)
    sh(host, f"nft -f {saved}")
    check("a saved ruleset reopens no port", works(lan, 82) and not ask(lan.router, HOST[4], 81) and lan.alarm("n1", "host", "nft changed"))
    handle = sh(host, "nft -a list chain inet selvage_host published | grep -m1 dnat").split()[-1]
    sh(host, f"nft replace rule inet selvage_host published handle {handle} accept")
    check("a replaced rule is restored", works(lan, 82))
    check("only the userspace datapath's table names devices", "netdev selvage_host" not in saved.read_text())
    subprocess.run(["mount", "--bind", saved, "/etc/nftables.conf"], check=True)
    check("status warns of it", lan.alarm("n1", "host", "at boot"))
    refused("so does doctor", "firewall of n1: /etc/nftables.conf", 1, lambda: lan.ask("n1", "doctor"))


def isolation(lan):
    host, _ = start(lan)
    storage = network(lan, "eth1", "vmbr1")
    paths = [path for f in (4, 6) for path in ((lan.router, NEIGHBOR[f], 80), (storage, ROUTER[f], 80))]
    check("the host routes neither into a bridge nor out of it", wait_until(lambda: not any(ask(*path) for path in paths), "isolation", 10))
    station = lan.machine("n1", "tap9", "02:00:00:00:00:08", "10.6.0.3/24")
    sh(host, "ip link set tap9 master vmbr1; sysctl -qe net.bridge.bridge-nf-call-iptables=1")
    check("the bridge still bridges", answers("eth1", station, NEIGHBOR[4], 80))
    sh(host, "sysctl net.ipv4.ip_forward=1")
    check("an operator can turn routing on", answers("eth1", *paths[0]) and not ask(*paths[2]))
    sh(host, "sysctl net.ipv4.ip_forward=0")
    check("and off, except for workloads", lan.alarm("n1", "host", "forwarding off") and works(lan) and not ask(*paths[0]))


def later_routing_rules(lan):
    host, _ = start(lan)
    for f in 4, 6:
        sh(host, f"ip route add default via {ROUTER[f]} table 7; ip -{f} rule add from {ROUTER[f]} lookup 7")
    check("a rule without a priority takes no packets", works(lan))
    sh(host, "ip rule add pref 0 lookup 7")
    check("one that can't be overtaken is named", lan.alarm("n1", "outside", "0: from all lookup 7") and not lan.alarms("n1", "host"))
    sh(host, "ip rule delete pref 0 lookup 7")
    check("until it is removed", works(lan) and lan.calm("n1", "outside"))


def vpn(lan):
    host, vm = start(lan)
    network(lan, "tun0")
    halves = f"ip route $verb 0.0.0.0/1 via {NEIGHBOR[4]}; ip route $verb 128.0.0.0/1 via {NEIGHBOR[4]}; ip route $verb 2000::/3 via {NEIGHBOR[6]}"
    table = "".join(
        f"ip route $verb default via {NEIGHBOR[f]} table 9; ip -{f} rule $verb not fwmark 9 table 9; ip -{f} rule $verb table main suppress_prefixlength 0;"
        for f in (4, 6))
    for name, script in ("OpenVPN", halves), ("wg-quick", table):
        sh(host, f"verb=add; {script}")
        for f in 4, 6:
            check(f"IPv{f} follows the routes of {name}", answers(f"tun0 {OWN[f]}", vm, INTERNET[f], 80) and answers("vm", lan.router, HOST[f], 81))
            check("but not into the private network", not ask(vm, NEIGHBOR[f], 80) and answers("router", vm, ROUTER[f], 80))
        check("as trace says", "a private network behind tun0" in lan.ask("n1", "trace", "t/b/vm", f"tcp to {NEIGHBOR[4]}:80"))
        sh(host, f"verb=delete; {script}")


def flush(lan):
    host, vm = start(lan)
    serve(host, "host", 22)
    clients = conversation(lan)
    assert all(map(say, clients))
    lan.processes["n1"].terminate()
    lan.processes["n1"].wait()
    sh(host, "nft flush ruleset")
    for client in clients:
        client.send(b"?")
    check("without rules and node, the host stays closed", not any(ask(vm, own, 22) for own in HOST.values()))
    lan.start("n1")
    check("connections only pause", all(client.recv(99) for client in clients))


def public_address(lan):
    place = lan.place
    lan.place = lambda name: [*place(name), "--address", INTERNET[4], "--any-address", "--encrypt"]
    host, vm = start(lan)
    serve(host, "host", 22)
    sh(lan.router, f"""nft 'table ip t {{ chain i {{ type nat hook prerouting priority -100; ip daddr {INTERNET[4]} dnat to {HOST[4]}; }};
        chain o {{ type nat hook postrouting priority 100; masquerade; }}; }}'""")
    check("a workload reaches its published port at the NAT's address", answers("vm", vm, INTERNET[4], 81))
    check("and no other", ask(host, INTERNET[4], 22) and not ask(vm, INTERNET[4], 22))


def second_uplink(lan):
    host, _ = start(lan)
    provider = network(lan, "eth1")
    for f in 4, 6:
        sh(provider, f"ip route add {OWN[f]} dev eth0 src {INTERNET[f]}")
        sh(host, f"ip route add default via {NEIGHBOR[f]} table 7; ip -{f} rule add from {OWN[f]} lookup 7 pref 100")
    check("replies leave by the uplink that was asked", answers("vm", provider, OWN[6], 81))
    sh(host, lan.alarm("n1", "outside", "rp_filter")["remedy"])
    check("in IPv4 with a loose rp_filter", answers("vm", provider, OWN[4], 81) and works(lan) and lan.calm("n1", "outside"))


def resolve(lan, *servers):
    """Sets the host's name servers, and returns a function that looks up a new name in the workload."""
    Path("/etc/resolv.conf").write_text("".join(f"nameserver {server}\n" for server in servers))
    return lambda: lan.places["vm"].run("dig", "+short", "@10.5.0.1", f"n{time.monotonic_ns()}.example")


def name_server(place, own, result):
    options = ["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--bind-interfaces", f"--listen-address={own}", f"--address=/example/{result}"]
    subprocess.Popen(place.command("dnsmasq", *options), stderr=subprocess.DEVNULL)


def name_servers(lan):
    start(lan)
    sh(lan.router, "ip address add fe80::9/64 dev eth0 nodad")
    name_server(lan.router, "fe80::9", "10.0.0.9")
    with socket_at(lan.far, socket.AF_INET, socket.SOCK_DGRAM) as dead:
        dead.bind(("", 53))
        lookup = resolve(lan, FAR[4], "fe80::9%eth0")
        check("a link-local server is asked", wait_until(lambda: lookup() == "10.0.0.9", "a reply", 15))
        assert all(lookup() for _ in range(20))
        check("a dead one gets few queries", 0 < len(received(dead)) < 15)
    name_server(lan.far, FAR[4], "10.0.0.1")
    check("until it is back", wait_until(lambda: lookup() == "10.0.0.1", "the first server", 15))


def resolved_stub(lan):
    host, _ = start(lan)
    for last in 53, 54:
        name_server(host, f"127.0.0.{last}", f"10.0.0.{last}")
    lookup = resolve(lan, "127.0.0.53")
    check("the proxy of systemd-resolved replaces its stub", wait_until(lambda: lookup() == "10.0.0.54", "the proxy's reply", 15))


def foreign_marks(lan):
    host, _ = start(lan)
    for number, hook in enumerate(["prerouting priority -150", "forward priority -200", "postrouting priority -150"]):
        chain(host, f"marks{number}", hook, "meta mark set mark | 0x10000", "ct mark set ct mark | 0x40000")
    chain(host, "strict", "forward priority 50", "mark & 0x10000 == 0 drop")
    check("marks of Calico and Tailscale do no harm, and stay", works(lan))


def ipv6_rpfilter(lan):
    host, _ = start(lan)
    chain(host, "rpfilter", "prerouting priority 10", "meta l4proto tcp meta nfproto ipv6 fib saddr . mark . iif oif missing drop")
    check("firewalld's reverse path filter passes", works(lan))
    chain(host, "restore", "prerouting priority -150", "meta mark set ct mark")
    check("also after a VPN has restored marks", works(lan))


def src_valid_mark(lan):
    host, vm = start(lan)
    sh(host, "sysctl net.ipv4.conf.all.rp_filter=1 net.ipv4.conf.all.src_valid_mark=1")
    check("strict rp_filter works with src_valid_mark", works(lan) and answers("vm", vm, HOST[4], 81))


def received(observer):
    packets = []
    with contextlib.suppress(BlockingIOError):
        while True:
            packets.append(observer.recv(2000, socket.MSG_DONTWAIT))
    return packets


def probes(lan):
    host, vm = start(lan)
    taps = [socket_at(place, socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3)) for place in (lan.router, vm)]
    for rule, words in (
        ("ct direction reply ct status snat drop", "egress via eth0"),
        ("meta nfproto ipv6 ct status dnat reject", "published port 81 on eth0 (IPv6)"),
        ("tcp dport 81 reject with tcp reset", "published port 81"),
        ("tcp sport 81 drop", "published port 81"),
    ):
        chain(host, "own", "forward priority 0", rule)
        alarm = lan.alarm("n1", "firewall", words)
        refused(f"doctor names the rule {rule}", rule[-20:], 1, lambda: host.run(lan.binary, "doctor", "--socket", lan.socket("n1")))
        sh(host, alarm["remedy"])
        check("its remedy helps", works(lan) and lan.calm("n1", "firewall"))
        sh(host, "nft delete table inet own")
    chain(host, "own", "forward priority 0", policy="drop")
    lan.alarm("n1", "firewall", "the policy of chain c")
    chain(host, "own", "forward priority 0", 'drop comment "selvage-intended"')
    check("an intended drop raises no alarm", lan.calm("n1", "firewall"))
    frames = [frame for tap in taps for frame in received(tap)]
    remotes = socket.inet_aton("192.175.48.200"), socket.inet_pton(socket.AF_INET6, "2620:4f:8000::c8")
    check("no probe left the host", frames and not any(remote in frame for frame in frames for remote in remotes))


def upgrade(lan):
    new, lan.binary = lan.binary, os.environ["RELEASED"]
    start(lan)
    clients = conversation(lan)
    lan.processes["n1"].terminate()
    lan.processes["n1"].wait()
    lan.binary = new
    lan.start("n1")
    wait_until(lambda: lan.get("n1", "/readyz")[0] == 200, "the new node", 30)
    check("connections survive the upgrade", works(lan) and all(map(say, clients)) and wait_until(lambda: lan.ask("n1", "status", "--strict"), "no alarm", 20))
    network(lan, "eth1", "vmbr1")
    check("and bridges are closed", not any(ask(lan.router, own, 80) for own in NEIGHBOR.values()))


main(saved_ruleset, isolation, later_routing_rules, vpn, flush, public_address, second_uplink, name_servers, resolved_stub,
     foreign_marks, ipv6_rpfilter, src_valid_mark, probes, on_request=[upgrade])
