"""Servers and clients of one place in a lab: talker.py INTERVAL TIMEOUT [ADDRESS PORT]...

Each client opens a connection every INTERVAL seconds, and has some full-size packets echoed. A line on standard output
tells the result: the client's number, when it began (monotonic seconds, which all places share), and 1 or 0. The lines
`off` and `on` on standard input stop and start the server for the pool. The end of that input ends the program.
"""

import asyncio
import os
import sys
import time

from layout import MEMBER, SERVICE

PAYLOAD = bytes(range(250)) * 12


async def echo(reader, writer):
    try:
        writer.write(await asyncio.wait_for(reader.readexactly(len(PAYLOAD)), 5))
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


async def main(interval, timeout, *words):
    await asyncio.start_server(echo, port=SERVICE)
    member = await asyncio.start_server(echo, port=MEMBER)
    targets = [(address, int(port)) for address, port in zip(words[::2], words[1::2])]
    calls = asyncio.create_task(keep_calling(targets, float(interval), float(timeout)))
    while line := await asyncio.to_thread(sys.stdin.readline):
        member.close()
        if line == "on\n":
            member = await asyncio.start_server(echo, port=MEMBER)
    # An orderly end would cancel the open connections one by one, and report each.
    os._exit(int(bool(targets) and calls.done()))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
