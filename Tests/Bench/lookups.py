# SPDX-License-Identifier: Apache-2.0
"""A DNS server and client for benchmarks.

Usage: lookups.py serve ADDRESS ANSWER     answers each query with one address
       lookups.py ask ADDRESS PATTERN      prints the mean time of a lookup in microseconds; {} in PATTERN stands for a counter
"""
import socket
import struct
import sys
import time

LOOKUPS = 200


def serve(address, answer):
    record = struct.pack("!HHHIH", 0xC00C, 1, 1, 3600, 4) + socket.inet_aton(answer)
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((address, 53))
        while True:
            query, client = server.recvfrom(512)
            question = query[12:query.index(0, 12) + 5]
            server.sendto(query[:2] + struct.pack("!5H", 0x8180, 1, 1, 0, 0) + question + record, client)


def ask(address, pattern):
    """Pauses after each lookup, to stay below the rate at which a port may send queries."""
    total = 0
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(5)
        client.connect((address, 53))
        for number in range(LOOKUPS):
            name = b"".join(bytes([len(label)]) + label.encode() for label in pattern.format(number).split("."))
            query = struct.pack("!6H", number, 0x0100, 1, 0, 0, 0) + name + struct.pack("!BHH", 0, 1, 1)
            start = time.perf_counter()
            client.send(query)
            reply = client.recv(512)
            total += time.perf_counter() - start
            if reply[6:8] != b"\0\1":
                sys.exit(f"no address for {pattern.format(number)}")
            time.sleep(0.002)
    print(total / LOOKUPS * 1e6)


if __name__ == "__main__":
    {"serve": serve, "ask": ask}[sys.argv[1]](*sys.argv[2:])
