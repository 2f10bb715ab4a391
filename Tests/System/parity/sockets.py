"""Non-blocking sockets at both ends of a case."""

import asyncio
import contextlib
import ctypes
import errno
import socket
import struct
import sys

from cluster import SLOWNESS
from harness.lan import socket_at

from parity.plan import SERVICES

# How long a packet may take before it counts as lost. This covers TCP's first two retransmissions.
PATIENCE_SECONDS = 3 + 2 * SLOWNESS
# Python doesn't name these.
IP_MTU_DISCOVER, IP_PMTUDISC_OMIT, IP_RECVERR, IPV6_RECVERR = 10, 5, 11, 25
SO_ATTACH_FILTER, SO_DETACH_FILTER, SO_MEMINFO, SK_MEMINFO_DROPS = 26, 27, 55, 8


class Failure(Exception):
    """Traffic didn't get through. The message is its outcome, so it has no addresses or times."""


@contextlib.asynccontextmanager
async def step(name, seconds=PATIENCE_SECONDS):
    """Limits the time of its block, and turns errors into a `Failure` that names the step."""
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError:
        raise Failure(f"{name}: lost") from None
    except OSError as error:
        raise Failure(f"{name}: {errno.errorcode[error.errno]}") from None


async def succeeds(awaitable):
    try:
        await awaitable
    except Failure:
        return False
    return True


class Service:
    """Makes the sockets and background tasks of one kind of traffic. `close` ends them."""

    def __init__(self, plan, ends, name, event):
        self.plan, self.case, self.ends, self.event = plan, plan.case, ends, event
        protocol, self.offset = SERVICES[name]
        self.kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
        self.loop = asyncio.get_running_loop()
        self._sockets, self._tasks = [], []

    async def close(self):
        # The tasks must end first. Otherwise the event loop would watch descriptors that other sockets reuse.
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        for own in self._sockets:
            own.close()

    def _keep(self, new):
        self._sockets.append(new)
        return new

    def _socket(self, place):
        new = self._keep(socket_at(place, self.plan.pick(socket.AF_INET, socket.AF_INET6), self.kind))
        new.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        new.setblocking(False)
        return new

    def spawn(self, coroutine):
        self._tasks.append(asyncio.create_task(coroutine))
        return self._tasks[-1]

    async def together(self, coroutines):
        return await asyncio.gather(*map(self.spawn, coroutines))

    def server(self, index=0):
        frontend = self.plan.frontends[index]
        server = self._socket(self.ends.servers[index])
        server.bind((frontend.server, frontend.server_port + self.offset))
        if self.kind == socket.SOCK_STREAM:
            server.listen(256)
        return server

    def client(self, source_port=None):
        client = self._socket(self.ends.client)
        if source_port:
            client.bind(("", source_port))
        return client

    def destination(self, index=0):
        frontend = self.plan.frontends[index]
        return frontend.address, frontend.port + self.offset

    async def connect(self, client, index=0):
        async with step("connect"):
            await self.loop.sock_connect(client, self.destination(index))
        return client

    async def accept(self, listener, name="accept", seconds=PATIENCE_SECONDS):
        async with step(name, seconds):
            return self._keep((await self.loop.sock_accept(listener))[0])

    async def tcp_pair(self, listener):
        """Both ends of a new connection."""
        return await self.connect(self.client()), await self.accept(listener)

    async def udp_pair(self):
        """Two sockets that are connected to each other by one small request."""
        server, client = self.server(), await self.connect(self.client())
        async with step("first request"):
            client.send(b"hello")
            server.connect((await self.loop.sock_recvfrom(server, 100))[1])
        return client, server

    async def transfer(self, name, sender, receiver, size=100):
        """Sends bytes over a TCP connection, and checks that they arrive intact."""
        data, received = pattern(size), b""
        try:
            async with step(name):
                await self.loop.sock_sendall(sender, data)
                while len(received) < size and (part := await self.loop.sock_recv(receiver, size - len(received))):
                    received += part
        except Failure as failure:
            # Tells a connection that is blocked from one that waits for a long retransmission timeout.
            retransmissions, timeout_us = struct.unpack("2xB5xI", sender.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 12))
            print(f"{self.case}: {failure} after {len(received)} of {size} bytes, {retransmissions} retransmissions, RTO {timeout_us // 1000} ms",
                  file=sys.stderr)
            raise
        if received != data:
            raise Failure(f"{name}: wrong data")

    async def finish(self, name, sender, receiver):
        """Closes one direction of a TCP connection."""
        async with step(name):
            sender.shutdown(socket.SHUT_WR)
            if await self.loop.sock_recv(receiver, 1):
                raise Failure(f"{name}: wrong data")

    def start_echo_servers(self):
        """Echoes what arrives through either frontend."""
        first, second = self.plan.frontends
        for index in range(1 if first.server == second.server else 2):
            self.spawn(self._serve(self.server(index)))

    async def _serve(self, server):
        while True:
            if self.kind == socket.SOCK_DGRAM:
                server.sendto(*await self.loop.sock_recvfrom(server, 100))
            else:
                self.spawn(self._echo(self._keep((await self.loop.sock_accept(server))[0])))

    async def _echo(self, connection):
        with contextlib.suppress(OSError):
            while data := await self.loop.sock_recv(connection, 100):
                connection.send(data)
        connection.close()

    async def ask_echo(self, client):
        """Checks that this socket, and no other, gets the reply."""
        token = str(id(client)).encode()
        async with step("echo"):
            client.send(token)
            if await self.loop.sock_recv(client, 100) != token:
                raise Failure("echo: wrong data")


def pattern(size):
    """Bytes in which a misplaced fragment shows."""
    return (bytes(range(251)) * (size // 251 + 1))[:size]


def start_dropping(own):
    """Makes a socket discard all packets, with a BPF program that returns 0."""
    program = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))
    own.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(program)))


async def stop_after_first_drop(own):
    async with step("first packet"):
        while not struct.unpack("9I", own.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, 36))[SK_MEMINFO_DROPS]:
            await asyncio.sleep(0.05)
    own.setsockopt(socket.SOL_SOCKET, SO_DETACH_FILTER, 0)
