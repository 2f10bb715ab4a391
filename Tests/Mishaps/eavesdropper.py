"""Runs where a lab has its switches, and ends at the first frame in which it can read what clients send."""

import socket

from talker import PAYLOAD

ALL_PROTOCOLS = 3

with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS)) as listener:
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
    print("listening", flush=True)
    while True:
        frame, (cable, *_) = listener.recvfrom(70_000)
        if PAYLOAD[:32] in frame:
            print(f"on the cable {cable}: {frame[:64].hex()}")
            break
