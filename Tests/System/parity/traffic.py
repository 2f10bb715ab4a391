"""The kinds of traffic. Each reports an outcome before the event and one after it, as text or as a `Failure`.

A coroutine runs twice, with new sockets. An async generator keeps its sockets across the event, and yields both outcomes.
"""

import asyncio
import contextlib
import errno
import itertools
import socket
import struct
import time

from cluster import SLOWNESS

from parity import sockets
from parity.cases import SIZES
from parity.sockets import PATIENCE_SECONDS, Failure, pattern, step, succeeds

TRAFFIC = {}
# Several full-size segments.
BULK_BYTES = 20_000
SHARED_PORTS = 10


def traffic(*names):
    """Registers a function under names from `plan.SERVICES`."""
    def register(function):
        TRAFFIC.update(dict.fromkeys(names, function))
        return function
    return register


async def ready(service):
    """Repeats a connection until the path works. Returns the client's own address, and the one that the server sees."""
    listener = service.server()
    async with step("ready", 3 * PATIENCE_SECONDS):
        while True:
            with contextlib.suppress(Failure, TimeoutError):
                async with asyncio.timeout(SLOWNESS / 2):
                    client, server = await service.tcp_pair(listener)
                    return client.getsockname()[0], server.getpeername()[0]
            await asyncio.sleep(0.1)


@traffic("short")
async def short(service):
    listener = service.server()
    for _ in range(4):
        client, server = await service.tcp_pair(listener)
        await service.transfer("request", client, server, BULK_BYTES)
        await service.transfer("reply", server, client, BULK_BYTES)
        await service.finish("server's FIN", server, client)
        await service.finish("client's FIN", client, server)
    return "ok"


@traffic("idle")
async def idle(service):
    """After the pause, the client speaks first on half of the connections, and the server on the others."""
    listener = service.server()
    pairs = [await service.tcp_pair(listener) for _ in range(4)]
    for client, server in pairs:
        await service.transfer("request", client, server)
        await service.transfer("reply", server, client)
    yield "ok"
    for (client, server), other in zip(pairs[:2], pairs[2:]):
        await service.transfer("server speaks first", *reversed(other))
        await service.transfer("client responds", *other)
        await service.transfer("client speaks first", client, server)
        await service.transfer("server responds", server, client)
    yield "ok"


@traffic("half-closed")
async def half_closed(service):
    client, server = await service.tcp_pair(service.server())
    await service.transfer("request", client, server)
    await service.finish("client's FIN", client, server)
    yield "ok"
    await service.transfer("reply", server, client, BULK_BYTES)
    await service.finish("server's FIN", server, client)
    yield "ok"


@traffic("server-first")
async def server_first(service):
    """The client sends no data before the event."""
    client, server = await service.tcp_pair(service.server())
    await service.transfer("greeting", server, client)
    yield "ok"
    await service.transfer("second greeting", server, client)
    await service.transfer("request", client, server)
    yield "ok"


async def open_despite_loss(service, loses_syn):
    listener, client = service.server(), service.client()
    lossy = listener if loses_syn else client
    sockets.start_dropping(lossy)
    started = time.monotonic()
    client.connect_ex(service.destination())
    await sockets.stop_after_first_drop(lossy)
    # If the test was slow to notice the drop, TCP has backed off for as long.
    server = await service.accept(listener, "retransmission", PATIENCE_SECONDS + time.monotonic() - started)
    await service.transfer("request", client, server)
    await service.transfer("reply", server, client)
    return "ok"


@traffic("lost-syn")
async def lost_syn(service):
    return await open_despite_loss(service, loses_syn=True)


@traffic("lost-reply")
async def lost_reply(service):
    return await open_despite_loss(service, loses_syn=False)


async def open_from_ports(service, ports, frontend):
    """Opens a connection from each source port. Returns the sockets, or raises if one doesn't work."""
    clients = await service.together(service.connect(service.client(port), frontend) for port in ports)
    await service.together(map(service.ask_echo, clients))
    return clients


async def check_idle(service, clients):
    results = await service.together(succeeds(service.ask_echo(client)) for client in clients)
    return "ok" if all(results) else "idle connections: lost"


@traffic("shared-port", "shared-port-udp")
async def shared_port(service):
    """After the event, the source ports of idle connections are used toward the second frontend too."""
    service.start_echo_servers()
    ports = range(service.plan.first_source_port, service.plan.first_source_port + SHARED_PORTS)
    older = await open_from_ports(service, ports, frontend=0)
    yield "ok"
    newer_work = await succeeds(open_from_ports(service, ports, frontend=1))
    outcome = await check_idle(service, older)
    yield outcome if newer_work else f"new connections: lost; {outcome}"


@traffic("shared-port-busy")
async def shared_port_busy(service):
    """The same during the event. The client abandons those attempts at once, so only the idle connections count."""
    async def reuse(ports):
        await service.event.started.wait()
        for port in itertools.cycle(ports):
            if service.event.has_ended:
                return
            with service.client(port) as client:
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                client.connect_ex(service.destination(1))
                await asyncio.sleep(0.03 * SLOWNESS)

    service.start_echo_servers()
    ports = range(service.plan.first_source_port + 50, service.plan.first_source_port + 50 + SHARED_PORTS)
    older = await open_from_ports(service, ports, frontend=0)
    service.spawn(reuse(ports))
    yield "ok"
    yield await check_idle(service, older)


@traffic("one-way")
async def one_way(service):
    """A stream of datagrams, as to a metrics agent. The server's only reply comes at the very end."""
    async def stream():
        for number in range(5):
            async with step("later datagram" if number else "first datagram"):
                client.send(b"%d" % number)
                data, source = await service.loop.sock_recvfrom(server, 100)
            if data != b"%d" % number:
                raise Failure("wrong data")
        return source

    server, client = service.server(), await service.connect(service.client())
    await stream()
    yield "ok"
    server.sendto(b"enough", await stream())
    async with step("reply"):
        await service.loop.sock_recv(client, 100)
    yield "ok"


@traffic("own-port")
async def own_port(service):
    """Both ends have fixed ports, as in SIP or WireGuard. Each must see the other's port throughout, whoever speaks first."""
    async def source_port(name, sender, destination, receiver):
        async with step(name):
            sender.sendto(b"hello", destination)
            return (await service.loop.sock_recvfrom(receiver, 100))[1][1]

    if service.case.first == "client":
        return "ok"
    # The chains of a case allow these numbers. The second session is a new one.
    client_port = service.plan.server_port + 10 + service.event.has_ended
    server, client = service.server(), service.client(client_port)
    seen = []
    for _ in range(2):
        seen.append(await source_port("server's datagram", server, (service.plan.peer_addresses[0], client_port), client))
        seen.append(await source_port("client's datagram", client, service.destination(), server))
    return "ok" if seen == [service.destination()[1], client_port] * 2 else "a source port has changed"


def payload(service, size):
    return pattern(size - service.plan.pick(20, 40) - 8)


@traffic("without-df")
async def without_df(service):
    """All sizes in both directions, from sockets that ignore the path MTU, as DNS servers do. IPv6 has no such datagrams."""
    async def missing_sizes(sender, receiver):
        missing = {payload(service, size): size for size in SIZES}
        sender.setsockopt(socket.IPPROTO_IP, sockets.IP_MTU_DISCOVER, sockets.IP_PMTUDISC_OMIT)
        with contextlib.suppress(Failure):
            async with step("datagrams"):
                for data in missing:
                    sender.send(data)
                while missing:
                    missing.pop(await service.loop.sock_recv(receiver, 65_536), None)
        return list(missing.values())

    if service.case.family == 6:
        return "ok"
    client, server = await service.udp_pair()
    requests, replies = await service.together([missing_sizes(client, server), missing_sizes(server, client)])
    return "; ".join(f"{name} of {sizes} bytes: lost" for name, sizes in [("requests", requests), ("replies", replies)] if sizes) or "ok"


async def send_and_wait(service, sender, data, receiver=None):
    """Sends a datagram. Returns what the receiver gets, or raises the ICMP error that the sender gets."""
    sender.send(data)
    waiting = [service.spawn(service.loop.sock_recv(end, 65_536)) for end in (sender, receiver) if end]
    try:
        done, _ = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
        return done.pop().result()
    finally:
        for task in waiting:
            task.cancel()
        await asyncio.gather(*waiting, return_exceptions=True)


@traffic("with-df")
async def with_df(service):
    """Default sockets, with path MTU discovery. The sender repeats a datagram only after an ICMP error."""
    async def deliver(name, sender, receiver):
        data = payload(service, service.case.size)
        async with step(name):
            while True:
                try:
                    if await send_and_wait(service, sender, data, receiver) == data:
                        return
                except OSError as error:
                    if error.errno != errno.EMSGSIZE:
                        raise
                    await asyncio.sleep(0.05)

    client, server = await service.udp_pair()
    await deliver("request", client, server)
    await deliver("reply", server, client)
    return "ok"


async def provoke_error(service, sender, receiver=None):
    """Repeats a datagram, because all stacks limit the rate of ICMP errors."""
    async with step("datagram"):
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1):
                    await send_and_wait(service, sender, b"hello", receiver)
                    return "delivered"


@traffic("closed-port")
async def closed_port(service):
    await service.connect(service.client())
    return "connected"


@traffic("port-unreachable")
async def port_unreachable(service):
    return await provoke_error(service, await service.connect(service.client()))


@traffic("client-gone")
async def client_gone(service):
    """An ICMP error in the direction of the requests."""
    client, server = await service.udp_pair()
    client.close()
    return await provoke_error(service, server)


@traffic("ttl")
async def lowest_ttl(service):
    """The first probe of traceroute."""
    server, client = service.server(), await service.connect(service.client())
    level = service.plan.pick(socket.IPPROTO_IP, socket.IPPROTO_IPV6)
    client.setsockopt(level, service.plan.pick(socket.IP_TTL, socket.IPV6_UNICAST_HOPS), 1)
    client.setsockopt(level, service.plan.pick(sockets.IP_RECVERR, sockets.IPV6_RECVERR), 1)
    return await provoke_error(service, client, server)


@traffic("filtered", "filtered-udp")
async def filtered(service):
    """Whether the server hears of a client at a port number that the case's filter doesn't allow."""
    server, client = service.server(), service.client()
    client.connect_ex(service.destination())
    # A leak would show at once, so only an expected delivery needs the full patience.
    seconds = PATIENCE_SECONDS if service.case.filter == "none" else SLOWNESS
    with contextlib.suppress(Failure):
        async with step("request", seconds):
            if service.kind == socket.SOCK_STREAM:
                await service.accept(server, seconds=seconds)
            else:
                client.send(b"hello")
                await service.loop.sock_recv(server, 100)
            return "delivered"
    return "refused"
