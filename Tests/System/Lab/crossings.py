"""A seeded search for frames that cross a host's boundary.    crossings.py BINARY     SELVAGE_SEED, STEPS (12)

A machine sends random frames all the time, and another host sends tunnel packets. Meanwhile, the machine's port and node go
through random changes. After each change, random senders send tunnel packets to the host. Two rules must hold:

* No frame of a machine arrives in its host's own stack.
* No tunnel packet is delivered unless a host of the cluster is its source.
"""
import itertools
import os
import random
import signal
import socket
import struct
import sys
import threading
import time

import hosts
from hosts import (
    ARP,
    ENGINE,
    HOST_END,
    IPV4,
    IPV6,
    drain,
    ethernet,
    ipv4,
    mac,
    octets,
    port,
    selvage,
    udp,
    wrapped,
)

SEED = int(os.environ.get("SELVAGE_SEED") or random.randrange(1 << 32))
STEPS = int(os.environ.get("STEPS", "12"))
VICTIM = 21


def random_ipv4(rng, source, destination, protocol, payload):
    """One packet, or its fragments, with or without options."""
    options = rng.choice([b"", b"", b"\1\1\1\0", b"\x94\4\0\0"])
    identifier = rng.randrange(1, 65536)
    if rng.random() < 0.8 or len(payload) <= 16:
        return [ipv4(source, destination, protocol, payload, options, 0, identifier)]
    return [ipv4(source, destination, protocol, payload[:16], options, 0x2000, identifier),
            ipv4(source, destination, protocol, payload[16:], options, 2, identifier)]


def random_ipv6(rng):
    advertisement = struct.pack("!BBHBBHII", 134, 0, 0, 64, 0, 1800, 0, 0)
    header, payload = rng.choice([(58, advertisement), (58, b"\x80" + bytes(7)), (17, udp(4789, bytes(40))), (6, bytes(20))])
    for kind in rng.sample([0, 43, 44, 60], rng.choice([0, 0, 1, 3])):
        header, payload = kind, bytes([header]) + bytes(7) + payload
    addresses = ["fe80::c00:ff:fe00:b", rng.choice(["ff02::1", "ff02::2", "fe80::c00:ff:fe00:fe"])]
    return struct.pack("!IHBB", 6 << 28, len(payload), header, 255) + b"".join(
        socket.inet_pton(socket.AF_INET6, address) for address in addresses) + payload


def random_frames(rng, key):
    source = rng.choice(["10.0.1.11", "192.0.2.2", "0.0.0.0"])
    target = rng.choice(["192.0.2.1", "255.255.255.255", "224.0.0.1", "10.0.1.1"])
    protocol = rng.choice([IPV4, IPV4, IPV6, ARP])
    if protocol == IPV4:
        content = rng.choice([wrapped("vxlan", key, VICTIM, b"crossed"), wrapped("gre", key, VICTIM, b"crossed"),
                              (17, udp(7420, rng.randbytes(50))), (1, b"\x08\0\xf7\xff" + bytes(4)), (6, rng.randbytes(20))])
        packets = random_ipv4(rng, source, target, *content)
    elif protocol == IPV6:
        packets = [random_ipv6(rng)]
    else:
        packets = [struct.pack("!HHBBH6s4s6s4s", 1, IPV4, 6, 4, rng.choice([1, 2]), octets(mac(11)), socket.inet_aton(source),
                               bytes(6), socket.inet_aton(target))]
    destination = rng.choice([HOST_END, HOST_END, "ff:ff:ff:ff:ff:ff", "33:33:00:00:00:01", "01:00:5e:00:00:01"])
    tags = b"".join(struct.pack("!HH", rng.choice([0x8100, 0x88A8]), rng.choice([0, 0, 0xE000, 10, 4095]))
                    for _ in range(rng.choice([0, 0, 1, 2, 3])))
    frames = [ethernet(destination, mac(11), protocol, packet) for packet in packets]
    return [frame[:12] + tags + frame[12:] for frame in frames]


class Search:
    def __init__(self):
        self.rng = random.Random(SEED)
        self.tunnel = self.rng.choice(["vxlan", "gre"])
        self.engine = ENGINE
        self.history = []
        self.broken = {}
        self.sent = 0
        hosts.build(["h1", "h2"])
        hosts.add_machine("vm", "h1", 11)
        hosts.add_machine("victim", "h1", VICTIM)
        hosts.found(["h1", "h2"])
        self.draw({"vm": port("vm", "h1", 11)})
        self.key = hosts.tunnel_key("beta/web/victim")
        self.stack = hosts.stack_of("h1")
        self.victim = hosts.packet_socket("victim")
        self.machine = hosts.packet_socket("vm", 0, "eth0")
        threading.Thread(target=self.send_frames, daemon=True).start()

    def send_frames(self):
        rng = random.Random(SEED + 1)
        while True:
            for frame in random_frames(rng, self.key):
                try:
                    self.machine.send(frame)
                    self.sent += 1
                except OSError:  # The other end dropped it.
                    pass
            for tunnel in ("vxlan", "gre"):
                hosts.send_ip("h2", ipv4("192.0.2.2", "192.0.2.1", *wrapped(tunnel, self.key, VICTIM, b"remote")))
            time.sleep(0.004)

    def draw(self, ports):
        hosts.apply({"tunnel": self.tunnel, "tenants": {
            "acme": {"bridges": {"web": {"ports": ports}}},
            "beta": {"bridges": {"web": {"ports": {"victim": port("victim", "h1", VICTIM)}}}}}})
        # The same manifest doesn't undo an unbind.
        for name, settings in ports.items():
            selvage(f"bind acme/web/{name} {settings['host']} vm --wait")

    def restart(self, how, engine):
        hosts.stop("h1", how)
        self.engine = engine
        self.send_tunnel_packets()
        hosts.start("h1", engine)
        hosts.require(30, "h1 leads", lambda: selvage("get hosts", must=False).returncode == 0)

    def switch_tunnel(self):
        self.tunnel = "gre" if self.tunnel == "vxlan" else "vxlan"
        hosts.apply({"tunnel": self.tunnel, "tenants": {}})

    def changes(self):
        """Commands may fail: the port that they name may be gone."""
        bound = port("vm", "h1", 11)
        engines = ["kernel", "userspace"] if ENGINE == "kernel" else [ENGINE]
        return {
            "bind": lambda: self.draw({"vm": bound}),
            "bind to another port": lambda: self.draw({"other": bound}),
            "disable": lambda: self.draw({"vm": bound | {"enabled": False}}),
            "move": lambda: self.draw({"vm": bound | {"host": "h2"}}),
            "apply without it": lambda: self.draw({}),
            "unbind": lambda: selvage("unbind acme/web/vm --wait", must=False),
            "delete the port": lambda: selvage("delete port acme/web/vm --wait", must=False),
            "delete the bridge": lambda: selvage("delete bridge acme/web --cascade --wait", must=False),
            "restart": lambda: self.restart(signal.SIGTERM, self.rng.choice(engines)),
            "kill": lambda: self.restart(signal.SIGKILL, self.rng.choice(engines)),
            "switch the tunnel": self.switch_tunnel,
        }

    def send_tunnel_packets(self):
        rng = self.rng
        for _ in range(20):
            source = rng.choice(["192.0.2.66", f"192.0.2.{rng.randrange(3, 255)}", f"198.18.{rng.randrange(256)}.2"])
            key = rng.choice([self.key, self.key, self.key | 1 << 23, rng.randrange(32), rng.randrange(1 << 24)])
            content = wrapped(rng.choice([self.tunnel, "vxlan", "gre"]), key, VICTIM, b"crossed")
            for packet in random_ipv4(rng, source, "192.0.2.1", *content):
                hosts.send_ip("stranger", packet)

    def check(self, step):
        """A host's packet follows the others. It shows that they had time to arrive, and that such packets do arrive."""
        arrived, last, sent = [], f"host {step}.".encode(), self.sent

        def has_arrived():
            hosts.send_ip("h2", ipv4("192.0.2.2", "192.0.2.1", *wrapped(self.tunnel, self.key, VICTIM, last)))
            arrived.extend(frame for _, frame in drain(self.victim))
            return self.sent >= sent + 20 and any(last in frame for frame in arrived)

        self.send_tunnel_packets()
        hosts.require(20, f"a host's tunnel packet arrives, seed {SEED}, after: {', '.join(self.history)}", has_arrived)
        in_stack = [frame for interface, frame in drain(*self.stack) if interface not in ("eth0", "lo")]
        for rule, frames in [("a machine's frame arrived in the host's stack", in_stack),
                             ("a tunnel packet of no host was delivered", [one for one in arrived if b"crossed" in one])]:
            if frames:
                self.broken.setdefault(rule, f"after: {', '.join(self.history)}\n        {frames[0].hex()}")

    def search(self):
        names = list(self.changes())
        # All changes come once before any comes again.
        rounds = itertools.chain.from_iterable(self.rng.sample(names, len(names)) for _ in itertools.count())
        for step, name in enumerate(itertools.islice(rounds, STEPS)):
            self.changes()[name]()
            self.history.append(f"{name} ({self.engine})" if name in ("restart", "kill") else name)
            self.check(step)
        hosts.require_nodes_alive()
        for rule, example in self.broken.items():
            print(f"FAILED: {rule} {example}")
        print(f"{STEPS} changes, {self.sent} frames; SELVAGE_SEED={SEED} repeats them")
        return not self.broken


sys.exit(0 if Search().search() else 1)
