# SPDX-License-Identifier: Apache-2.0
"""The way out of a host beside a Linux bridge with masquerade, and beside Selvage's own tunnel; and published ports."""
import json
import os
import subprocess
import time
from types import SimpleNamespace

from harness import inside, middle, namespace, reaches, result, run, tcp, wait_for
from hosts import MACHINES, Selvage, System, place, traffic

FAR = "198.51.100.10"
GATEWAY = "10.0.0.254"
GATEWAY_MAC = "0e:00:00:00:00:fe"


class WithWayOut(Selvage):
    MANIFEST = Selvage.MANIFEST + """        subnet: 10.0.0.0/24
    routers: {{ gw: {{ links: [{{ bridge: b, address: 10.0.0.254/24, mac: "0e:00:00:00:00:fe" }}], outside: hosts }} }}
"""


def add_outside(system):
    """Gives the first host a default route to a server. Returns the machine and that server."""
    host, machine = system.hosts[0], system.machines[0]
    far = f"{host}-far"
    namespace(far)
    run("ip", "link", "add", "wan", "netns", host, "type", "veth", "peer", "name", "eth0", "netns", far)
    place(host, "198.51.100.1", "wan")
    place(far, FAR, "eth0")
    run("ip", "-n", host, "route", "add", "default", "via", FAR)
    run("ip", "-n", machine, "route", "add", "default", "via", GATEWAY)
    for name in system.machines:
        run("ip", "-n", name, "link", "set", "eth0", "mtu", "1450")
    wait_for(lambda: reaches(machine, FAR), 20, "a way out")
    return machine, far


def masquerading_bridge(work):
    system = System("hm", work)
    system.make_hosts()
    inside(system.hosts[0], "sh", "-ec", f"""ip link add br0 address {GATEWAY_MAC} up type bridge; ip link set pa master br0
        ip address add {GATEWAY}/24 dev br0; sysctl -q net.ipv4.ip_forward=1
        nft 'add table nat; add chain nat out {{ type nat hook postrouting priority 100; }}; add rule nat out oifname wan masquerade'""")
    return system


def published(options, ours):
    def call(verb, name, ports=(), shift=0):
        """Milliseconds that the CNI plugin takes."""
        mappings = [{"hostPort": port, "containerPort": port - shift, "protocol": "udp"} for port in ports]
        configuration = json.dumps({"cniVersion": "1.0.0", "name": "b", "type": "selvage", "bridge": "t/b",
                                    "socket": ours.cluster.socket("n1"), "runtimeConfig": {"portMappings": mappings}})
        variables = {"CNI_COMMAND": verb, "CNI_CONTAINERID": name, "CNI_IFNAME": "eth0", "CNI_NETNS": f"/run/netns/{name}"}
        began = time.monotonic()
        subprocess.run(["nsenter", f"--net=/run/netns/{ours.hosts[0]}", options.selvage], input=configuration, text=True,
                       env=os.environ | variables, check=True, capture_output=True)
        return 1000 * (time.monotonic() - began)

    def one_port():
        taken = call("ADD", "hs-next", [8080])
        call("DEL", "hs-next")
        return taken

    namespace("hs-range")
    namespace("hs-next")
    for name, shift in ("range", 0), ("shifted", 1000):
        turns = []
        for _ in range(3 * options.runs):
            turns.append((one_port(), call("ADD", "hs-range", range(49_152, 65_536), shift), one_port()))
            call("DEL", "hs-range")
        alone, many, beside = map(middle, zip(*turns))
        result(f"published.{name}", many, "ms", reach="< 1000")
        result(f"published.{name}.next", beside, "ms", "without it", alone)


def outside(options, work):
    work = f"{work}/outside"
    ours = WithWayOut(work, options.selvage, "userspace")
    ours.start()
    ours.connect("vxlan")
    (_, mac, address), (_, other_mac, other) = MACHINES
    paths = [(add_outside(ours), FAR, GATEWAY_MAC), (add_outside(masquerading_bridge(work)), FAR, GATEWAY_MAC), (ours.machines, other, other_mac)]
    published(options, ours)

    def row(name, unit, measure):
        turns = [[measure(turn, *path) for path in paths] for turn in range(2 * options.runs)]
        way, bridge, tunnel = map(middle, zip(*turns))
        result(f"outside.{name}", way, unit, "linux-bridge", bridge, others=[("own tunnel", tunnel)])

    def connections(turn, ends, target, next_mac):
        return traffic(SimpleNamespace(machines=ends), "connections", address, target, mac, next_mac, 1, turn)["per_second"]

    row("tcp", "Gbit/s", lambda _, ends, target, __: tcp(*ends, target, 1))
    row("newflows", "1/s", connections)
