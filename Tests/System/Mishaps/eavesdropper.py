"""Runs where a lab has its switches, and ends at the first frame between hosts that shows what clients send."""

import itertools
import mmap
import re
import select
import socket
import struct

from talker import PAYLOAD

ALL_PROTOCOLS = 3
# The cables of the underlay are named after hosts and their clones. Those to the outside carry clear text rightly.
HOST_CABLE = re.compile(r"h\d+(~.*)?")
SOL_PACKET, RX_RING, IGNORE_OUTGOING = 263, 5, 23
SLOT, SLOTS = 8192, 4096

with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(ALL_PROTOCOLS)) as listener:
    # A ring copies frames as they pass. A queued frame would share its memory with the receiving host, which decrypts in place.
    listener.setsockopt(SOL_PACKET, RX_RING, struct.pack("4I", SLOT, SLOTS, SLOT, SLOTS))
    ring = mmap.mmap(listener.fileno(), SLOT * SLOTS)
    listener.setsockopt(SOL_PACKET, IGNORE_OUTGOING, 1)
    cables = dict(socket.if_nameindex())
    print("listening", flush=True)
    for slot in itertools.cycle(range(0, len(ring), SLOT)):
        while not ring[slot] & 1:
            select.select([listener], [], [])
        length, start, index = struct.unpack_from("12xIH18xi", ring, slot)  # tpacket_hdr, then sockaddr_ll
        frame = ring[slot + start : slot + start + length]
        ring[slot : slot + 8] = bytes(8)
        if index not in cables:
            cables.update(socket.if_nameindex())
        if PAYLOAD[:32] in frame and HOST_CABLE.fullmatch(cable := cables.get(index, "")):
            print(f"on the cable {cable}: {frame[:64].hex()}")
            break
