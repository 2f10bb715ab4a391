"""Clients and servers in the network namespaces of pods and nodes. All are sockets of this process, so they are cheap."""
import collections
import contextlib
import dataclasses
import errno
import itertools
import os
import selectors
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from checks import check
from cluster import SLOWNESS
from harness.lan import LIBC

FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}
PROTOCOLS = {"TCP": socket.SOCK_STREAM, "UDP": socket.SOCK_DGRAM}
# What a probe can expect instead of a reply. DROPPED is silence, and BLOCKED is silence or any error.
REFUSED, DROPPED, BLOCKED = "refused", "no reply", "blocked"
# How long blocked probes must stay unanswered after all others have their replies. Also UDP's retransmission interval.
QUIET_SECONDS = 0.5
SHOWN_FAILURES = 12


def family_of(address):
    return 6 if ":" in address else 4


def by_family(addresses):
    return {family_of(address): address for address in addresses}


class Place:
    """A network namespace. With `binds`, clients use `addresses` instead of the source address that the kernel would choose."""

    def __init__(self, name, netns, addresses, node=None, binds=False):
        self.name, self.netns, self.addresses, self.node, self.binds = name, netns, addresses, node, binds

    def __str__(self):
        return f"{self.name}@{self.node}" if self.node not in (None, self.name) else self.name

    def socket(self, family, protocol):
        with open("/proc/thread-self/ns/net", "rb", 0) as own, open(self.netns, "rb", 0) as other:
            if LIBC.setns(other.fileno(), 0):
                raise OSError(f"can't enter the network namespace of {self}")
            try:
                return socket.socket(FAMILIES[family], PROTOCOLS[protocol])
            finally:
                assert LIBC.setns(own.fileno(), 0) == 0

    def client(self, family, protocol):
        client = self.socket(family, protocol)
        if self.binds:
            client.bind((self.addresses[family], 0))
        return client

    def connect(self, address, port, protocol="TCP", seconds=20):
        client = self.client(family_of(address), protocol)
        client.settimeout(seconds * SLOWNESS)
        try:
            client.connect((address, port))
        except OSError as error:
            client.close()
            raise OSError(f"{self} -> {address} port {port}: {error}") from None
        return client

    def sources_toward(self, target):
        sources = {}
        for family, address in target.addresses.items():
            with self.connect(address, 9, "UDP") as client:
                sources[family] = client.getsockname()[0]
        return sources

    def listen(self, address, port, protocol):
        server = self.socket(family_of(address), protocol)
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        server.bind((address, port))
        server.settimeout(20 * SLOWNESS)
        if protocol == "TCP":
            server.listen(1024)
        return server


@dataclasses.dataclass(frozen=True)
class Reply:
    server: str = ""
    port: str = ""
    client: str = ""
    error: str = ""

    def __str__(self):
        return self.error or f"{self.server}:{self.port} saw {self.client}"


def receive(connection):
    words = connection.recv(65536).decode().split()
    return Reply(*words[:3]) if words else Reply(error="closed")


def failure(error):
    # A host's own firewall refuses a datagram with EPERM.
    return Reply(error=REFUSED if error.errno in (errno.ECONNREFUSED, errno.EPERM) else error.strerror or "no reply")


def ask(connection):
    """One exchange on an open connection."""
    try:
        connection.send(b"?")
        return receive(connection)
    except OSError as error:
        return failure(error)


@contextlib.contextmanager
def repeating(action, interval=0.05):
    """Calls `action` in a thread until the block ends. An exception of the action is raised then."""
    done = threading.Event()

    def repeat():
        while not done.wait(interval):
            action()

    with ThreadPoolExecutor(1) as pool:
        outcome = pool.submit(repeat)
        try:
            yield
        finally:
            done.set()
        outcome.result()


class Servers:
    """Replies to each request with the server's name and port, and the client's address."""

    def __init__(self, cleanup):
        self.selector = selectors.EpollSelector()
        cleanup.callback(self.close)
        cleanup.enter_context(repeating(self.poll, 0))

    def add(self, place, *ports):
        for address, port, protocol in itertools.product(place.addresses.values(), ports, PROTOCOLS):
            self.watch(place.listen(address, port, protocol), self.accept if protocol == "TCP" else self.datagram, f"{place.name} {port}")

    def watch(self, server, handler, text):
        server.setblocking(False)
        self.selector.register(server, selectors.EVENT_READ, (handler, text))

    def poll(self):
        for key, _ in self.selector.select(0.1):
            with contextlib.suppress(OSError):
                key.data[0](key.fileobj, key.data[1])

    def accept(self, server, text):
        connection, client = server.accept()
        self.watch(connection, self.stream, f"{text} {client[0]} ")

    def stream(self, connection, text):
        with contextlib.suppress(OSError):
            if connection.recv(65536):
                connection.send(text.encode())
                return
        self.selector.unregister(connection)
        connection.close()

    def datagram(self, server, text):
        data, client = server.recvfrom(65536)
        server.sendto(f"{text} {client[0]}".encode().ljust(len(data)), client)

    def close(self):
        for key in list(self.selector.get_map().values()):
            key.fileobj.close()
        self.selector.close()


@dataclasses.dataclass(eq=False)
class Probe:
    """A new connection. `wanted` is REFUSED, DROPPED, BLOCKED, or the places that may reply. They must see the address of `seen`."""
    client: Place
    address: str
    port: int
    protocol: str
    wanted: object
    seen: Place = None
    size: int = 1
    note: str = ""

    def accepts(self, reply):
        if self.wanted == BLOCKED:
            return bool(reply.error)
        if self.wanted in (REFUSED, DROPPED):
            return reply.error == self.wanted
        has_address = not self.seen or reply.client in self.seen.addresses.values()
        return has_address and any(place.name == reply.server for place in self.wanted)

    def __str__(self):
        wanted = self.wanted if isinstance(self.wanted, str) else " or ".join(map(str, self.wanted))
        seen = f" seeing {self.seen.addresses[family_of(self.address)]}" if self.seen else ""
        return f"{self.client} -> {self.address} {self.protocol} {self.port}{self.note}: wanted {wanted}{seen}"


def probes(clients, targets, port, wanted, keeps_address=False, protocols=PROTOCOLS, **options):
    """Probes from each client to each address of each target, which is a place or a Service."""
    return [Probe(client, address, port, protocol, wanted, **({"seen": client} if keeps_address else {}), **options)
            for client in clients for target in targets for address in target.addresses.values() for protocol in protocols]


def send_all(batch, seconds):
    """Runs probes in parallel, and returns their replies in order. Waits `seconds` for those that should get one."""
    replies = [Reply(error=DROPPED)] * len(batch)
    waiting = collections.deque(range(len(batch)))
    awaited = {index for index in waiting if batch[index].wanted not in (BLOCKED, DROPPED)}
    selector = selectors.EpollSelector()

    def step(client, index, action):
        try:
            reply = action(client, index)
        except BlockingIOError:
            return
        except OSError as error:
            reply = failure(error)
        if reply:
            replies[index] = reply
            awaited.discard(index)
            selector.unregister(client)
            client.close()

    def connect(client, index):
        client.connect((batch[index].address, batch[index].port))

    def send(client, index):
        if code := client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            raise OSError(code, os.strerror(code))
        client.send(b"?" * batch[index].size)
        selector.modify(client, selectors.EVENT_READ, index)

    started = active = resent = time.monotonic()
    while waiting or selector.get_map():
        # Small bursts, and fewer while replies are outstanding, so that slow nodes overflow no queue.
        is_behind = time.monotonic() < started + 0.1 and sum(key.data in awaited for key in selector.get_map().values()) > 32
        for _ in range(0 if is_behind else min(16, len(waiting))):
            index = waiting.popleft()
            client = batch[index].client.client(family_of(batch[index].address), batch[index].protocol)
            client.setblocking(False)
            selector.register(client, selectors.EVENT_WRITE, index)
            step(client, index, connect)
            started = active = time.monotonic()
        for key, _ in selector.select(0.005 if waiting else 0.05):
            step(key.fileobj, key.data, send if key.events == selectors.EVENT_WRITE else lambda client, _: receive(client))
            active = time.monotonic()
        now = time.monotonic()
        if not waiting and now > (started + seconds if awaited else active + QUIET_SECONDS):
            break
        if now > resent + QUIET_SECONDS:
            resent = now
            for key in list(selector.get_map().values()):
                if key.data in awaited and batch[key.data].protocol == "UDP":
                    step(key.fileobj, key.data, send)
    for key in list(selector.get_map().values()):
        key.fileobj.close()
    selector.close()
    return replies


def expect(what, batch, times=1, seconds=None):
    """Repeats all probes until one round is entirely as wanted, and returns its replies. With `seconds=0`, that must be the first."""
    assert batch, f"{what}: there are no probes"
    seconds = int(os.environ.get("PROBE_SECONDS", "60")) if seconds is None else seconds
    batch, end, timeout = batch * times, time.monotonic() + seconds * SLOWNESS, 0.6 if seconds else 20
    while True:
        replies = send_all(batch, timeout * SLOWNESS)
        wrong = [(probe, reply) for probe, reply in zip(batch, replies) if not probe.accepts(reply)]
        if not wrong:
            check(what)
            return replies
        if time.monotonic() > end:
            raise AssertionError(f"{what}: {len(wrong)} of {len(batch)} probes failed\n{describe(wrong)}")
        time.sleep(min(timeout / 3, 1))
        timeout = min(timeout * 2, 8)


def describe(wrong):
    traits = collections.Counter(
        trait for probe, _ in wrong for trait in (f"from {probe.client}", f"IPv{family_of(probe.address)}", probe.protocol))
    lines = list(dict.fromkeys(f"{probe}, got: {reply}" for probe, reply in wrong))
    count = min(len(lines), SHOWN_FAILURES)
    sample = [lines[index * len(lines) // count] for index in range(count)]
    return "\n".join([", ".join(f"{trait}: {number}" for trait, number in sorted(traits.items())), *sample])
