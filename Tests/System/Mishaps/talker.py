"""Servers and clients of one place in a lab: talker.py INTERVAL TIMEOUT [ADDRESS PORT]...

Each client opens a connection every INTERVAL seconds, and has some full-size packets echoed. A line on standard output
tells the result: the client's number, when it began (monotonic seconds, which all places share), and 1 or 0. The lines
`off` and `on` on standard input stop and start the server for the pool. The end of that input ends the program.

After the line `hold`, each client also keeps two connections open, an idle and a busy one. After `probe`, it prints its number,
`held`, and what has broken them, if anything has.
"""

import asyncio
import os
import sys
import time

from layout import MEMBER, SERVICE

PAYLOAD = bytes(range(250)) * 12


async def echo(reader, writer):
    try:
        while True:
            writer.write(await reader.readexactly(len(PAYLOAD)))
            await writer.drain()
    except (OSError, EOFError):
        pass  # Health checks send nothing, and clients report their own failures.
    finally:
        writer.close()


async def call(address, port):
    reader, writer = await asyncio.open_connection(address, port)
    try:
        writer.write(PAYLOAD)
        return await reader.readexactly(len(PAYLOAD)) == PAYLOAD
    finally:
        writer.transport.abort()


async def attempt(number, address, port, timeout):
    began = time.monotonic()
    try:
        is_good = await asyncio.wait_for(call(address, port), timeout)
    except (OSError, EOFError):
        is_good = False
    print(number, began, int(is_good), flush=True)


async def keep_calling(targets, interval, timeout):
    async with asyncio.TaskGroup() as attempts:
        while targets:
            for number, (address, port) in enumerate(targets):
                attempts.create_task(attempt(number, address, port, timeout))
                await asyncio.sleep(interval / len(targets))


class Held:
    """A connection that has to outlast all mishaps. It is idle unless `keep_busy` runs."""

    # TCP's backoff may have grown as long as the outage was.
    PATIENCE = 60

    async def open(self, address, port):
        self.reader, self.writer = await asyncio.open_connection(address, port)
        self.turn = asyncio.Lock()
        self.fault = ""
        await self.exchange()
        return self

    async def exchange(self):
        async with self.turn:
            try:
                self.writer.write(PAYLOAD)
                await self.reader.readexactly(len(PAYLOAD))
            except (OSError, EOFError) as error:
                self.fault = self.fault or type(error).__name__

    async def keep_busy(self, interval):
        while not self.fault:
            await self.exchange()
            await asyncio.sleep(interval)

    async def probe(self):
        try:
            await asyncio.wait_for(self.exchange(), self.PATIENCE)
        except TimeoutError:
            self.fault = "silence"
        return self.fault


async def probe(number, pair):
    faults = await asyncio.gather(*(connection.probe() for connection in pair))
    print(number, "held", *(f"{kind}:{fault}" for kind, fault in zip(("idle", "busy"), faults) if fault), flush=True)


async def main(interval, timeout, *words):
    await asyncio.start_server(echo, port=SERVICE)
    member = await asyncio.start_server(echo, port=MEMBER)
    targets = [(address, int(port)) for address, port in zip(words[::2], words[1::2])]
    calls = asyncio.create_task(keep_calling(targets, float(interval), float(timeout)))
    held, talking = [], []
    while line := await asyncio.to_thread(sys.stdin.readline):
        if line == "hold\n":
            for task in talking:
                task.cancel()
            held = [(await Held().open(*target), await Held().open(*target)) for target in targets]
            talking = [asyncio.create_task(busy.keep_busy(float(interval))) for _, busy in held]
        elif line == "probe\n":
            await asyncio.gather(*(probe(number, pair) for number, pair in enumerate(held)))
        else:
            member.close()
            if line == "on\n":
                member = await asyncio.start_server(echo, port=MEMBER)
    # An orderly end would cancel the open connections one by one, and report each.
    os._exit(int(bool(targets) and calls.done()))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
