#!/usr/bin/python3
"""Guests that a hypervisor plugs into a `hostBridge`.   adoption.py BINARY [SCENE...]"""
import contextlib
import json
import os
import random
import signal
import socket
import struct
import sys
import time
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
from harness.waiting import wait_until
from proxmox import Guest, create_cluster, mount_configuration

NETWORK = """
tenants:
  shop:
    securityGroups: { web: { in: [{ protocol: tcp, port: 80 }] }, ssh: { in: [{ protocol: tcp, port: 22 }] } }
    bridges:
      lan: { subnet: [10.0.1.0/24, "fd00:1::/64"], dhcp: true, ra: true, dns: true, security: web, hostBridge: vmbr10 }
    routers: { gw: { links: lan, outside: hosts } }
"""


def build(lan, count, network=NETWORK, bridges=("vmbr10",)):
    mount_configuration(lan, is_clustered=count > 1)
    lan.build(count)
    lan.apply(network)
    wait_until(lambda: all("alias selvage" in sh(host, f"ip link show {name}") for host in lan.hosts for name in bridges), "the bridges", 20)


def ports(lan):
    return {port["name"].split("/")[2]: port for port in lan.get("n1", "/v1/ports?limit=5000&stale=true")[1]["items"] if "guest" in port}


def until(condition, what):
    check(what, wait_until(condition, what, 40))


def life(lan):
    build(lan, 2)
    web = Guest(lan, 100, "Web.example.org", "n1", firewall=True).start()
    client = Guest(lan, 101, "client", "n2", container=True).start()
    first, _ = web.lease(), client.lease()
    check("a VM behind a firewall bridge and a container reach each other", answers("Web", client.place, first, 80))
    check("also by IPv6", answers("Web", client.place, ports(lan)["web"]["addresses"][1].split("/")[0], 80))
    check("and the outside", answers("far", web.place, FAR[4], 80))
    check("the guest's name resolves", first in sh(client.place, "busybox nslookup -type=a web.shop.internal 10.0.1.1"))
    check("the default group is in force", ask(client.place, first, 22) is None)
    check("find knows the hypervisor's interface", "shop/lan/client" in lan.ask("n1", "find", "veth101i0"))
    lan.ask("n1", "set", "port", "web", "security=web,ssh", "--wait")
    session = connect(client.place, first, 22)
    session.settimeout(30)
    say(session)

    web.create_interface("n2")
    until(lambda: ports(lan)["web"].get("next"), "the port waits at a migration's target")
    lan.apply(NETWORK)
    sh(lan.places["n2"], "busybox arping -D -c 1 -w 1 -I fwbr100i0 10.0.1.250 || true")
    check("frames of the firewall bridge don't move it", ports(lan)["web"]["host"] == "n1" and say(session))
    web.resume_on("n2")
    answers("far", web.place, FAR[4], 80)
    check("the guest's first frame does, with its connection", say(session) and ports(lan)["web"]["host"] == "n2")
    check("the old interface doesn't take it back", "next" not in ports(lan)["web"])
    web.stop("n1")
    web.change(firewall=False)
    check("switching the firewall off keeps the port", answers("Web", client.place, first, 22))
    web.reset_qdiscs("n2")
    sh(lan.places["n2"], "nft flush ruleset; ip link set vmbr10 up")
    until(lambda: "state DOWN" in sh(lan.places["n2"], "ip link show vmbr10") and say(session), "other programs' changes are repaired")
    lan.ask("n1", "rename", "bridge", "lan", "office", "--wait")
    check("renaming the bridge keeps its guests", answers("Web", client.place, first, 22))

    web.stop()
    until(lambda: "host" not in ports(lan)["web"], "a stopped guest's port is unbound")
    check("and no problem", "web" not in lan.ask("n1", "status"))
    web.move_configuration("n1")
    check("it starts on another host with its address and groups", web.start().lease() == first and answers("Web", client.place, first, 22))
    web.destroy()
    successor = Guest(lan, 100, "web", "n1", mac="bc:24:11:00:ff:01").start()
    check("a new guest with its VMID and name inherits no groups",
          answers("web", client.place, successor.lease(), 80) and not ports(lan)["web"].get("security"))
    lan.ask("n1", "set", "bridge", "office", "guestRetention=0")
    successor.destroy()
    client.stop()
    until(lambda: [(name, "host" in port) for name, port in ports(lan).items()] == [("client", False)], "only a deleted guest loses its port")
    lan.ask("n1", "set", "bridge", "office", "hostBridge=")
    traces = "(ip -o link; nft list tables) | grep -E 'vmbr10|sel-[gr][0-9a-f]{10}|selvage_guests' || true"
    until(lambda: not ports(lan) and not any(sh(host, traces) for host in lan.hosts), "without hostBridge nothing is left")


def identity(lan):
    build(lan, 1)
    host = lan.hosts[0]
    sh(host, """ip link add vmbr0 up type bridge; ip address add 192.168.7.1/24 dev vmbr0; ip link add vmbr1 type bridge
        ip link add leg master vmbr1 type veth peer name own; ip address add 192.168.8.1/24 dev own; ip link add vmbr2 up type bridge""")
    for name, reason in ("vmbr0", "host's address"), ("vmbr1", "host's interface"), ("eth0", "not a Linux bridge"), ("vmbr10", "belongs to"):
        refused(f"{name} is refused", reason, 1, lambda name=name: lan.ask("n1", "create", "bridge", "other/lan", f"hostBridge={name}"))
    lan.ask("n1", "create", "bridge", "other/lan", "hostBridge=vmbr2")
    until(lambda: ",UP" not in sh(host, "ip link show vmbr2"), "an unused bridge is taken over")

    victim, client = Guest(lan, 100, "db", "n1").start(), Guest(lan, 101, "client", "n1").start()
    stranger = Guest(lan, 102, "stranger", "n1")
    stranger.file.unlink()
    stranger.start()
    victim.lease(), client.lease()
    twin = Guest(lan, 103, "db", "n1").start()
    check("a second guest of one name doesn't get the name", twin.lease() not in sh(client.place, "busybox nslookup -type=a db.shop.internal 10.0.1.1"))
    victim.stop()
    until(lambda: "host" not in ports(lan)["db"], "the victim stops")
    Guest(lan, 104, "db", "n1", mac=victim.mac).start()
    check("a guest with its MAC is refused", lan.alarm("n1", "host-bridge", "belongs to shop/lan/db") and "host" not in ports(lan)["db"])
    check("an unidentified interface gets a new port", stranger.lease() and ports(lan)["tap102i0"]["owner"] == "host-bridge")

    created = {name: port["created"] for name, port in ports(lan).items()}
    create_cluster()
    lan.kill("n1")
    victim.start()
    late = Guest(lan, 105, "late", "n1").start()
    sh(late.place, "ip address add 10.0.1.250/24 dev eth0")
    check("without a node, new guests don't reach each other", ask(late.place, victim.address, 80) is None)
    lan.start("n1")
    check("the next node adopts them", answers("db", client.place, victim.address, 80))
    check("and keeps the unidentified one", answers("stranger", client.place, stranger.address, 80))
    check("forming a Proxmox cluster replaces no port", all(ports(lan)[name]["created"] == revision for name, revision in created.items()))
    stranger.stop()
    until(lambda: "tap102i0" not in ports(lan), "an unidentified port ends with its interface")
    sh(host, "ip address add 192.168.9.1/24 dev vmbr10; ip link set vmbr10 up")
    lan.alarm("n1", "host-bridge", "192.168.9.1")
    until(lambda: ",UP" not in sh(host, "ip link show vmbr10"), "a host bridge that gets an address stays closed")


def datagram(source, destination, address, text):
    header = struct.pack("!BBHIBB", 0x45, 0, 28 + len(text), 0, 64, 17)
    pair = socket.inet_aton("192.0.2.77") + socket.inet_aton(address)
    checksum = struct.pack("!H", 0xFFFF - int.from_bytes(header + pair, "big") % 0xFFFF)
    return bytes.fromhex((destination + source).replace(":", "") + "0800") + header + checksum + pair + struct.pack("!4H", 9, 9, 8 + len(text), 0) + text


def received(listener):
    with contextlib.suppress(BlockingIOError):
        while True:
            _, found, text = listener.recv(2000, socket.MSG_DONTWAIT).partition(b"probe:")
            if found:
                yield json.loads(text)


def search(lan):
    """The rule: whatever guests send while they start, stop and move, and nodes die, no frame reaches a host or another tenant.
    A guest without a port exchanges nothing, and one with a port never gets what is sent to a neighbor."""
    seed = int(os.environ.get("SELVAGE_SEED", "1"))
    print(f"SELVAGE_SEED={seed}", flush=True)
    dice, bridges = random.Random(seed), ["vmbr10", "vmbr11"]
    # The number of frames depends on timing, and must not change the steps of a seed.
    frames = random.Random(seed)
    build(lan, 2, {"tenants": {name: {"bridges": {"lan": {"subnet": "10.0.1.0/24", "hostBridge": name}}} for name in bridges}}, bridges)
    guests = [Guest(lan, 100 + n, f"g{n}", f"n{n % 2 + 1}", bridges[n // 4], firewall=n % 3 == 0).start() for n in range(8)]
    wires = [socket_at(guest.place, socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x800)) for guest in guests]
    stacks = [socket_at(host, socket.AF_INET, socket.SOCK_DGRAM) for host in lan.hosts]
    for guest, wire in zip(guests, wires):
        sh(guest.place, "ip link set eth0 promisc on")
        wire.bind(("eth0", 0x800))
    for stack in stacks:
        stack.bind(("", 9))
    for host in lan.hosts:
        sh(host, "sysctl -q net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=0")

    def exchange(unadopted=(), is_settled=False):
        """Returns who has heard whom."""
        running = [guest for guest in guests if guest.running]
        for guest in running:
            # Until it is adopted, Proxmox's own bridge is open to the host.
            target = "10.0.1.255" if guest.firewall and not is_settled else host_address(int(guest.host[1]))
            macs = [other.mac for other in running if other is not guest]
            for destination in ["ff:ff:ff:ff:ff:ff", "01:80:c2:00:00:02", f"01:80:c2:00:00:0{frames.randrange(16):x}", *macs]:
                text = b"probe:" + json.dumps([guests.index(guest), destination, step]).encode()
                wires[guests.index(guest)].send(datagram(frames.choice([guest.mac, frames.choice(guests).mac]), destination, target, text))
        heard = set()
        for guest, wire in zip(guests, wires):
            for number, destination, sent in received(wire):
                sender = guests[number]
                if sender is guest:
                    continue
                assert sender.bridge == guest.bridge, f"{guest.name} hears {sender.name} of another tenant"
                assert sent < step or not {sender, guest} & set(unadopted), f"{guest.name} hears {sender.name} without a port"
                neighbors = [other.mac for other in guests if other is not guest and other.bridge == guest.bridge]
                assert destination not in neighbors, f"{guest.name} gets a frame of {sender.name} for {destination}, sent in step {sent}"
                heard |= {(sender, guest)} if sent == step and destination == guest.mac else set()
        assert not (leaks := [probe for stack in stacks for probe in received(stack)]), f"a host gets {leaks}"
        return heard

    def settle():
        missing = {(a, b) for a in guests for b in guests if a is not b and a.running and b.running and a.bridge == b.bridge}
        deadline = time.monotonic() + 120
        while missing := missing - exchange():
            assert time.monotonic() < deadline, f"no frames between {[(a.name, b.name) for a, b in missing]}"
            ports(lan)
        wait_until(lambda: all(ports(lan)[g.name].get("host") == g.host for g in guests if g.running), "all ports", 30)
        exchange(is_settled=True)

    wait_until(lambda: len(ports(lan)) == len(guests), "all ports", 30)
    # A node floods frames for a port that it doesn't know yet.
    lan.ask("n1", "set", "bridge", "vmbr10/lan", "description=all nodes know all ports", "--wait")
    for step in range(1, int(os.environ.get("ROUNDS", "12")) + 1):
        guest, action = dice.choice(guests), dice.choice(["stop", "move", "firewall", "flush", "kill"])
        print(step, action, guest.name, flush=True)
        if not guest.running:
            guest.start()
        elif action == "stop":
            guest.stop()
        elif action == "move":
            guest.stop()
            guest.move_configuration("n1" if guest.host == "n2" else "n2")
            guest.start()
        elif action == "firewall":
            guest.change(firewall=not guest.firewall)
        elif action == "flush":
            settle()
            lan.processes[guest.host].send_signal(signal.SIGSTOP)
            sh(lan.places[guest.host], "nft flush ruleset")
            exchange(is_settled=True)
            lan.processes[guest.host].send_signal(signal.SIGCONT)
            wait_until(lambda guest=guest: sh(lan.places[guest.host], "nft list chain bridge selvage_guests link_local"), "the repair", 20)
        else:
            lan.kill(guest.host)
            restarted = [other for other in guests if other.running and other.host == guest.host and dice.random() < 0.7]
            for other in restarted:
                other.stop()
                other.start()
            for _ in range(3):
                exchange(unadopted=restarted)
            lan.start(guest.host)
        settle()
    check("no frame crossed")


def many(lan):
    """The documented limit: COUNT guests start at once on one host."""
    count = int(os.environ.get("COUNT", "1023"))
    build(lan, 1, NETWORK.replace("10.0.1.0/24", "10.0.0.0/20"))
    guest = Guest(lan, 99, "template", "n1")
    for n in range(count):
        guest.vmid, guest.name, guest.mac = 100 + n, f"g{n}", f"bc:24:11:01:{n >> 8:02x}:{n & 255:02x}"
        guest.save()
    began = time.monotonic()
    sh(lan.hosts[0], f"""seq 100 {99 + count} | sed 's/.*/link add tap&i0 up group 7 master vmbr10 type veth peer name e& netns {guest.place.process.pid}/' |
        ip -batch -""")
    wait_until(lambda: sh(lan.hosts[0], "ip -brief link show up | grep -c ^sel-g") == str(count), "all guests", 300)
    check(f"{count} guests have ports after {time.monotonic() - began:.0f} s", len({port["addresses"][0] for port in ports(lan).values()}) == count)
    began = time.monotonic()
    sh(lan.hosts[0], "ip link delete group 7")
    wait_until(lambda: not any("host" in port for port in ports(lan).values()), "the release", 300)
    check(f"and release them after {time.monotonic() - began:.0f} s", "sel-r" not in sh(lan.hosts[0], "ip -brief link"))


def without_quorum(lan):
    build(lan, 2)
    web, client = Guest(lan, 100, "web", "n1").start(), Guest(lan, 101, "client", "n1", container=True).start()
    first, _ = web.lease(), client.lease()
    lan.kill("n2")
    lan.alarm("n1", "leader", "leader")
    web.stop()
    lan.restart("n1")
    Guest(lan, 102, "new", "n1").start()
    web.firewall = True
    web.start()
    check("a guest starts again without quorum", web.lease() == first and answers("web", client.place, first, 80))
    until(lambda: any("no quorum" in alarm["cause"] for alarm in lan.alarms("n1", "host-bridge")), "a new guest's alarm names the cause")
    lan.start("n2")
    until(lambda: "new" in ports(lan) and ports(lan)["web"]["guest"].get("interface") == "fwpr100p0", "both are stored when quorum returns")
    check("the guest still serves", answers("web", client.place, first, 80))


def declared(lan):
    build(lan, 2, NETWORK.replace("hostBridge:", "workloads: { crm: { address: 10.0.1.200, security: ssh } }, hostBridge:"))
    crm, client = Guest(lan, 100, "CRM.example.org", "n1").start(), Guest(lan, 101, "client", "n2").start()
    check("a guest boots with its declared address", crm.lease() == "10.0.1.200" and client.lease())
    check("and groups", answers("CRM", client.place, crm.address, 22) and ask(client.place, crm.address, 80) is None)
    crm.name = "renamed"
    crm.stop()
    crm.move_configuration("n2")
    crm.save()
    crm.start()
    check("it keeps them under another name on another host", crm.lease() == "10.0.1.200" and answers("CRM", client.place, crm.address, 22))

    lan.ask("n1", "set", "port", "client", "security=ssh")
    lan.ask("n1", "add", "tenant", "shop", "expect", "client cannot reach crm tcp 80")
    stranger = Guest(lan, 102, "stranger", "n1")
    stranger.file.unlink()
    stranger.start()
    until(lambda: "tap102i0" in ports(lan), "a guest that no hypervisor claims gets a port")
    lan.ask("n1", "set", "port", "tap102i0", "security=ssh")
    for name, options in ("export", []), ("managed", ["--managed"]):
        with open(f"{lan.directory}/{name}.yaml", "w") as file:
            file.write(lan.ask("n1", "export", *options) + "\n")
        check(f"the {name} file equals the cluster", "nothing to change" in lan.ask("n1", "diff", file.name))
    check("the export is valid without its guests", "no errors" in lan.run("check", f"{lan.directory}/export.yaml"))
    lan.ask("n1", "set", "bridge", "lan", "hostBridge=vmbr11")
    until(lambda: "tap102i0" not in ports(lan), "another hostBridge disconnects it")
    lan.ask("n1", "undo")
    wait_until(lambda: all("alias selvage" in sh(host, "ip link show vmbr10") for host in lan.hosts), "the bridges", 20)
    sh(lan.places["n1"], "ip link set tap102i0 master vmbr10")
    until(lambda: ports(lan).get("tap102i0", {}).get("security") == ["ssh"], "it returns with its groups")


def proxmox_defaults(lan):
    build(lan, 1, NETWORK.replace("outside: hosts", "outside: hosts, publish: [{ port: 8000, to: lan/vm, target: 80 }]"))
    container = Guest(lan, 100, "ct", "n1", container=True, firewall=True, static="10.0.1.50").start()
    vm = Guest(lan, 101, "vm", "n1", firewall=True, static="10.0.1.201").start()
    for guest in container, vm:
        guest.configure(guest.static)
    check("static and cloud-init addresses work", answers("vm", container.place, vm.static, 80) and answers("ct", vm.place, container.static, 80))
    for vmid, address in (102, "10.0.1.1"), (103, container.static):
        Guest(lan, vmid, f"thief{vmid}", "n1", container=True, static=address).start()
        check(f"a guest can't take {address}", lan.alarm("n1", "host-bridge", f"static address {address}: is in use"))
    sh(lan.places["n1"], "sysctl -qw net.bridge.bridge-nf-call-iptables=1 net.bridge.bridge-nf-call-ip6tables=1")
    check("a guest behind the firewall reaches its own host's published port", answers("vm", container.place, host_address(1), 8000))


main(life, identity, search, on_request=[many, without_quorum, declared, proxmox_defaults])
