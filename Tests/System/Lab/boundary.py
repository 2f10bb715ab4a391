"""The boundary of a host: closed interfaces, sources of tunnel packets, and interfaces that the host needs.    boundary.py BINARY

h1 and h2 have a second card in a second zone. h3 is behind NAT.
"""
import itertools
import re
import signal
import subprocess
import sys

import hosts
from hosts import (
    HOST_END,
    IPV4,
    apply,
    comes_true,
    drain,
    ethernet,
    ipv4,
    mac,
    port,
    run,
    selvage,
    wrapped,
)

HOSTS = ["h1", "h2", "h3"]
failures = []
serials = itertools.count()


def check(what, is_so):
    print("ok     " if is_so else "FAILED ", what, flush=True)
    if not is_so:
        failures.append(what)


def status(host):
    return selvage(f"status --host {host}", host, must=False).stdout


def pings(place, address):
    return run(place, f"ping -c 1 -W 1 {address}", must=False).returncode == 0


def without_loss(place, address, action):
    """Whether all pings are answered that are sent during an action, and for a second after it."""
    log = f"{hosts.work.name}/ping"
    with hosts.inside(place), open(log, "w") as out:
        ping = subprocess.Popen(["ping", "-i", "0.02", address], stdout=out)

    def answered():
        with open(log) as lines:
            return {int(number) for number in re.findall(r"bytes from.*icmp_seq=(\d+)", lines.read())}

    comes_true(answered, 10)
    action()
    before = len(answered())
    goes_on = comes_true(lambda: len(answered()) > before + 50, 10)
    ping.terminate()
    ping.wait()
    numbers = answered()
    if lost := sorted(set(range(1, max(numbers))) - numbers):
        print(f"        lost {len(lost)} of {max(numbers)} pings, from number {lost[0]} to {lost[-1]}")
    return goes_on and len(numbers) == max(numbers)


def is_delivered(send):
    """Whether the victim gets a tunnel packet that `send` sends. A packet of h2 follows it, so that silence means something."""
    text, last, arrived = f"probe {next(serials)}.".encode(), f"last {next(serials)}.".encode(), []

    def has_arrived():
        send(*wrapped(tunnel, key, 21, text))
        hosts.send_ip("h2", ipv4("192.0.2.2", "192.0.2.1", *wrapped(tunnel, key, 21, last)))
        arrived.extend(frame for _, frame in drain(victim))
        return sum(last in frame for frame in arrived) >= 4

    hosts.require(20, "h2's tunnel packets arrive", has_arrived)
    return any(text in frame for frame in arrived)


def sent_by(place, source, target="192.0.2.1"):
    return lambda protocol, payload: hosts.send_ip(place, ipv4(source, target, protocol, payload))


def sent_by_machine(name, number, next_hop, source):
    def send(protocol, payload):
        with hosts.packet_socket(name, 0, "eth0") as cable:
            cable.send(ethernet(next_hop, mac(number), IPV4, ipv4(source, "192.0.2.1", protocol, payload)))
    return send


def reaches_host(machine="vm"):
    drain(*stack)
    run(machine, "ping -c 1 -W 0.2 ff02::1%eth0 & ping -c 1 -W 0.2 -b 10.0.1.255 & wait", must=False)
    return any(interface == machine for interface, _ in drain(*stack))


def hide_h3():
    """h3's connections and tunnel packets leave from 192.0.2.103. Some kernels have nftables for that, others tc."""
    run("h3", """ip address add 192.0.2.103/24 dev eth0
        nft 'add table ip t; add chain ip t out { type nat hook postrouting priority 100; }
            add rule ip t out ip saddr 192.0.2.3 oifname eth0 snat to 192.0.2.103' && exit
        tc qdisc add dev eth0 clsact
        for port in 4789 7420; do
            tc filter add dev eth0 egress protocol ip u32 match ip dport $port 0xffff action nat egress 192.0.2.3 192.0.2.103
        done
        tc filter add dev eth0 ingress protocol ip u32 match ip protocol 6 0xff action nat ingress 192.0.2.103 192.0.2.3""")


def cable(host, interface):
    return {"tenants": {"home": {"bridges": {"lan": {"ports": {"wall": {"host": host, "interface": interface}}}}}}}


def restart(host, how=signal.SIGTERM):
    hosts.stop(host, how)
    hosts.start(host)
    hosts.require(30, f"{host} has a leader", lambda: selvage("get hosts", host, must=False).returncode == 0)


def tunnel_sources():
    global tunnel
    check("a host behind NAT is reached", comes_true(lambda: pings("far", "10.0.1.12"), 10))
    if hosts.ENGINE == "kernel":
        check("and loses no ping while the other node restarts", without_loss("far", "10.0.1.12", lambda: restart("h1")))
    hosts.stop("h3", signal.SIGKILL)
    restart("h1")
    check("its address counts after a restart, before its node connects", is_delivered(sent_by("h3", "192.0.2.103")))
    hosts.start("h3")
    for tunnel in ["gre", "vxlan"]:
        apply({"tunnel": tunnel, "zones": {"second": {"tunnel": tunnel}}, "tenants": {}})
        check(f"{tunnel}: a second card's packets count", is_delivered(sent_by("h2", "198.51.100.2", "198.51.100.1")))
        check(f"{tunnel}: a stranger's don't", not is_delivered(sent_by("stranger", "192.0.2.66")))
    check("they are counted", re.search(r"tunnel packets of strangers\W+[1-9]", selvage("datapath").stdout))
    hosts.stop("h1")
    check("nor do they while the node is stopped", not is_delivered(sent_by("stranger", "192.0.2.66")))
    hosts.start("h1")
    if hosts.ENGINE == "kernel":
        run("h1", "tc qdisc del dev sel-vxlan clsact", must=False)
        check("a filter that was removed comes back", comes_true(lambda: not is_delivered(sent_by("stranger", "192.0.2.66")), 5))
    check("a tenant's router leads to the hosts' network", comes_true(lambda: pings("near", "192.0.2.66"), 10))
    check("a tenant's masqueraded packets don't count", not is_delivered(sent_by_machine("near", 12, mac(1), "10.0.1.12")))
    check("nor those with a host's address", not is_delivered(sent_by_machine("near", 12, mac(1), "192.0.2.2")))


def closed_interfaces():
    check("a bound machine doesn't reach its host", not reaches_host())
    tenant = f"{hosts.work.name}/acme.key"
    run("h1", f"umask 077; cat >{tenant}", given=selvage("cluster keys create acme --role tenant:acme").stdout.split()[0])
    as_tenant = f"--server 192.0.2.1 --ca {hosts.work.name}/h1/authorities.pem --access-key {tenant}"
    run("h1", f"{hosts.BINARY} unbind acme/web/vm --wait {as_tenant}")
    check("nor does one that its tenant has unbound", not reaches_host())
    check("nor another tenant by a tunnel packet", not is_delivered(sent_by_machine("vm", 11, HOST_END, "192.0.2.2")))
    heard = hosts.packet_socket("vm")
    run("h1", "ping -c 1 -W 0.2 ff02::1%vm", must=False)
    check("the host doesn't reach it", not drain(heard))
    check("and takes no router advertisements there", run("h1", "cat /proc/sys/net/ipv6/conf/vm/accept_ra").stdout == "0\n")
    check("status lists the interface", "vm is isolated" in status("h1"))
    check("a tenant can't release it", run("h1", f"{hosts.BINARY} release h1 vm {as_tenant}", must=False).returncode == 1)
    run("h1", "tc qdisc del dev vm clsact", must=False)
    check("it is closed again when its filters are removed", comes_true(lambda: "removed the filters" in status("h1"), 5) and not reaches_host())
    hosts.stop("h1", signal.SIGKILL)
    run("h1", "nft flush ruleset", must=False)
    check("it stays closed without a node, and without nftables", not reaches_host())
    run("h1", "tc qdisc del dev vm clsact", must=False)
    hosts.start("h1")
    check("the next node closes it again", not reaches_host())
    selvage("bind acme/web/vm h1 vm --wait")
    check("a new binding works", comes_true(lambda: pings("vm", "10.0.1.12"), 5))
    check("a bound interface can't be released", "is bound to acme/web/vm" in selvage("release h1 vm", "h2", must=False).stdout)
    selvage("delete port acme/web/vm --wait")
    selvage("release h1 vm", "h2", must=False)
    check("a released interface is the host's", reaches_host() and "isolated" not in status("h1"))
    check("as it was", run("h1", "cat /proc/sys/net/ipv6/conf/vm/accept_ra; tc qdisc show dev vm ingress").stdout == "1\n")


def shared_card():
    """The host has its only default route in a VLAN of a card that gets bound."""
    hosts.add_card("h2", "eth4", switch="sw2")
    hosts.add_card("stranger", "eth4", "10.4.0.66/24", "sw2")
    run("h2", "ip address add 10.4.0.2/24 dev eth4")
    vlan = "ip link add link eth4 name eth4.10 up type vlan id 10; ip address add 10.10.0.{}/24 dev eth4.10"
    if run("h2", vlan.format(2) + "; ip route add default via 10.10.0.66", must=False).returncode:
        return print("skipped the host's VLANs on a bound card: the kernel has no 802.1Q")
    run("stranger", vlan.format(66))
    apply(cable("h2", "eth4"))
    check("the card of a vital VLAN may be bound", "not bound" not in status("h2") and pings("stranger", "10.10.0.2"))
    selvage("delete bridge home/lan --cascade --wait")
    check("the VLAN passes when the card is closed", pings("stranger", "10.10.0.2") and not pings("stranger", "10.4.0.2"))
    run("h2", "ip link del eth4")


def vital_interfaces():
    hosts.add_card("h2", "eth2", "203.0.113.2/24", "sw2")
    hosts.add_card("h1", "eth2", "203.0.113.1/24", "sw2")
    apply(cable("h2", "eth2"))
    check("a spare card is taken", not pings("h1", "203.0.113.2"))
    run("h2", "ip route add default via fe80::1 dev eth2")
    check("and given back when it gets a default route", comes_true(lambda: pings("h1", "203.0.113.2"), 5))
    check("status says why", "eth2 carries the host's default route" in status("h2"))
    restart("h2")
    check("the stored binding has no effect after a restart", pings("h1", "203.0.113.2"))
    run("h2", "ip -6 route del default")
    check("it has when the route is gone", comes_true(lambda: "not bound" not in status("h2"), 5))
    selvage("delete bridge home/lan --cascade --wait")
    selvage("release h2 eth2", must=False)

    # h3 can't know that it depends on this card.
    hosts.add_card("h3", "eth2", "203.0.113.3/24", "sw2")
    run("h1", "ip route add 192.0.2.3 via 203.0.113.3")
    done = apply(cable("h3", "eth2"), "--wait --wait-seconds 2", must=False)
    check("apply --wait fails when its change cuts a node off", done.returncode == 1 and "h3" in done.stdout)
    run("h1", "ip route del 192.0.2.3")
    selvage("delete bridge home/lan --cascade")


def removed_host():
    check("a member's packets count", is_delivered(sent_by("h3", "192.0.2.103")))
    selvage("cluster remove h3 --yes")
    for source in ["192.0.2.3", "192.0.2.103"]:
        check(f"those of a removed one, from {source}, don't", comes_true(lambda source=source: not is_delivered(sent_by("stranger", source)), 5))
    hosts.nodes.pop("h3").kill()


def refusals():
    for host, interface, reason in [("h1", "eth0", "address 192.0.2.1"), ("h2", "eth1", "address 198.51.100.2")]:
        for options in ["--dry-run", ""]:
            done = apply(cable(host, interface), options, must=False)
            check(f"apply {options} refuses {interface} of {host}", done.returncode == 1 and reason in done.stdout)
    done = selvage("bind acme/web/near h2 eth0", must=False)
    check("so does bind", done.returncode == 1 and "would cut the host off" in done.stdout)
    check("all hosts are reached", pings("stranger", "192.0.2.1") and pings("stranger", "192.0.2.2"))


def dismantle():
    selvage("unbind acme/web/near --wait", must=False)
    hosts.stop("h1")
    run("h1", f"{hosts.BINARY} dismantle --data {hosts.work.name}/h1")
    check("dismantle frees closed and bound interfaces", reaches_host("near") and reaches_host("victim"))


hosts.build(HOSTS)
for name, host, number in [("vm", "h1", 11), ("near", "h1", 12), ("far", "h3", 13), ("victim", "h1", 21)]:
    hosts.add_machine(name, host, number)
for host in ["h1", "h2"]:
    hosts.add_card(host, "eth1", f"198.51.100.{host[1]}/24", "sw1")
hosts.add_card("h2", "eth3")
run("h2", "echo 1 >/proc/sys/net/ipv4/conf/eth3/arp_ignore")
run("near", f"ip route add default via 10.0.1.1; ip neighbor add 10.0.1.13 lladdr {mac(13)} dev eth0")
run("far", f"ip neighbor add 10.0.1.12 lladdr {mac(12)} dev eth0")
hide_h3()
hosts.found(HOSTS)
apply({
    "tunnel": "vxlan",
    "zones": {"second": {"tunnel": "vxlan"}},
    "hosts": {f"h{n}": {"zones": {"default": f"192.0.2.{n}", "second": f"198.51.100.{n}"}} for n in (1, 2)},
    "tenants": {
        "beta": {"bridges": {"web": {"ports": {"victim": port("victim", "h1", 21)}}}},
        "acme": {
            "bridges": {
                "web": {"ports": {"vm": port("vm", "h1", 11), "near": port("near", "h1", 12), "far": port("far", "h3", 13)}},
                "outside": {"ports": {"wall": {"host": "h2", "interface": "eth3"}}}},
            "routers": {"gw": {
                "links": [{"bridge": "web", "address": "10.0.1.1/24", "mac": mac(1)}, {"bridge": "outside", "address": "192.0.2.200/24"}],
                "nat": [{"id": "out", "action": "masquerade", "source": "10.0.1.0/24"}]}}}}})
tunnel = "vxlan"
key = hosts.tunnel_key("beta/web/victim")
victim = hosts.packet_socket("victim")
stack = hosts.stack_of("h1")
for part in tunnel_sources, closed_interfaces, shared_card, vital_interfaces, removed_host, refusals, dismantle:
    part()
    hosts.require_nodes_alive()
sys.exit(1 if failures else 0)
