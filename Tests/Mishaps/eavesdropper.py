"""Runs where a lab has its switches, and ends at the first frame between hosts that shows what clients send."""

import re
import socket

from talker import PAYLOAD

ALL_PROTOCOLS = 3
# The cables of the underlay are named after hosts and their clones. Those to the outside carry clear text rightly.
HOST_CABLE = re.compile(r"h\d+(~.*)?")
SOL_PACKET, IGNORE_OUTGOING = 263, 23

with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS)) as listener:
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 24)
    listener.setsockopt(SOL_PACKET, IGNORE_OUTGOING, 1)
    print("listening", flush=True)
    while True:
        frame, (cable, *_) = listener.recvfrom(70_000)
        if PAYLOAD[:32] in frame and HOST_CABLE.fullmatch(cable):
            print(f"on the cable {cable}: {frame[:64].hex()}")
            break
