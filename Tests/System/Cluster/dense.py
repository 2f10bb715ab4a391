#!/usr/bin/env python3
"""dense.py SELVAGE: a host with enough ports for incremental repairs, queued floods and the socket holder. Needs root."""

import os
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "Bench"))
import rack

PORTS = 140


def holders():
    return rack.sh("pgrep -f ^sel-sockets || true").split()


def main(binary):
    rack.build_lan()
    (host,) = rack.cluster(binary, 1)
    rack.sh("sysctl -qe net.ipv6.conf.default.disable_ipv6=1", host.name)
    rack.ip((f"tuntap add t{n} mode tap" for n in range(PORTS)), host.name)
    ports = {f"t{n}": {"host": host.name, "interface": f"t{n}"} for n in range(PORTS)}
    for name, address in ("a", "10.1.0.11/24"), ("b", "10.1.0.12/24"):
        ports[name] = host.workload(name, address)
        # Without a declared address, ARP is flooded to all ports.
        del ports[name]["address"]
    rack.serve("b")
    host.apply({"acme": {"bridges": {"n": {"ports": ports}}}})
    is_kernel = " master " in rack.sh("ip link show dev a", host.name)

    def check(what):
        rack.wait_until(lambda: rack.fetch("a", "10.1.0.12"), what)
        print("ok", what, flush=True)

    check("a flooded ARP request arrives")
    rack.ip(["link delete dev a"], host.name)
    rack.ip(["netns delete a"])
    host.workload("a", "10.1.0.11/24")
    check("a replaced interface is bound again")

    assert len(holders()) == (0 if is_kernel else 1)
    for holder in holders():
        assert len(os.listdir(f"/proc/{holder}/fd")) >= 2 * PORTS
    orphans = holders()
    host.stop()
    host.start()
    rack.wait_until(host.is_ready, "the node's return", 120)
    check("forwarding resumes after SIGKILL")
    for orphan in orphans:
        rack.wait_until(lambda orphan=orphan: os.waitpid(int(orphan), os.WNOHANG)[0], "the old holder's end", 120)
    check("the old holder's end leaves the new sockets open")


if __name__ == "__main__":
    if os.getpid() != 1:
        os.execvp(rack.ISOLATED[0], [*rack.ISOLATED, *sys.argv])
    main(os.path.abspath(sys.argv[1]))
