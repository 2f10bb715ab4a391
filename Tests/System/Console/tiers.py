# SPDX-License-Identifier: Apache-2.0
"""Workloads in tiers that talk to each other, for the service map. They are veths of one host, and one process sends their frames."""

import json
import subprocess

# A client's group, its server's group, and the port.
SHOP = [("office", "web", 443), ("office", "admin", 443), ("web", "api", 8080), ("web", "cache", 6379), ("api", "db", 5432),
        ("api", "cache", 6379), ("api", "queue", 5672), ("admin", "api", 8080), ("worker", "queue", 5672), ("worker", "db", 5432)]
FORBIDDEN = [("office", "db", 5432), ("web", "db", 22)]
SENDER = """
import json, socket, struct, sys, time
flows = json.load(open(sys.argv[1]))
out = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
def station(n): return bytes([2, 0, 0, 0, n >> 8, n & 255]), bytes([10, 1, n >> 8, n & 255])
for turn in range(10**6):
    for client, server, port in flows:
        (source_mac, source), (mac, destination) = station(client), station(server)
        header = struct.pack("!BBHIBBH", 0x45, 0, 40, 0, 64, 6, 0) + source + destination
        checksum = -sum(struct.unpack("!10H", header)) % 0xffff
        syn = struct.pack("!HHIIBBHHH", 32768 + turn % 28000, port, 1, 0, 0x50, 2, 1000, 0, 0)
        out.sendto(mac + source_mac + b"\\x08\\x00" + header[:10] + struct.pack("!H", checksum) + header[12:] + syn, (f"w{client}", 0))
        time.sleep(0.025)
"""


def mac(n):
    return f"02:00:00:00:{n >> 8:02x}:{n & 255:02x}"


def start(lab, calls, size, forbidden=()):
    """Each group gets `size` workloads in the tenant `store`, and admits its `calls`."""
    names = list(dict.fromkeys(name for call in calls for name in call[:2]))
    numbers = {name: range(1 + index * size, 1 + (index + 1) * size) for index, name in enumerate(names)}
    links = "".join(f"link add w{n} address {mac(n)} up type veth peer name t{n}\nlink set t{n} up\n" for own in numbers.values() for n in own)
    subprocess.run(lab.at("h1", "ip", "-batch", "-"), input=links, text=True, check=True)
    ports = {f"{name}{n - own[0] + 1}": {"host": "h1", "interface": f"t{n}", "mac": mac(n),
                                         "address": f"10.1.{n >> 8}.{n & 255}/16", "security": name}
             for name, own in numbers.items() for n in own}
    groups = {name: {"in": [{"protocol": "tcp", "port": port, "group": client} for client, server, port in calls if server == name]} for name in names}
    manifest = {"tenants": {"store": {"securityGroups": groups, "bridges": {"lan": {"subnet": "10.1.0.0/16", "ports": ports}}}}}
    lab.ask("apply", "-", "--wait", "--wait-seconds", "120", text=json.dumps(manifest))
    flows = [(numbers[client][member], numbers[server][member], port) for member in range(size) for client, server, port in [*calls, *forbidden]]
    (lab.work / "flows.json").write_text(json.dumps(flows))
    return lab.start(lab.at("h1", "/usr/bin/python3", "-c", SENDER, lab.work / "flows.json"))


def many_shops(count):
    return [(f"s{n}-{client}", f"s{n}-{server}", port) for n in range(count) for client, server, port in SHOP]
