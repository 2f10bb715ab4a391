#!/usr/bin/python3
"""Workloads keep running while commands rename their ports and networks.   renames.py BINARY"""
import sys
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
from checks import check
from harness.lan import FAR, answers, connect, host_address, main, say, sh
from harness.shop import VM, report, tenant
from harness.waiting import wait_until


def renames(lan):
    lan.build(2)
    server, client = VM(lan, "vm", "n1", 1, 11, leased=True, security="web"), VM(lan, "client", "n2", 2, 12, security="shut")
    del server.port["mac"]
    lan.apply({"tenants": {"shop": tenant([server, client])}})
    server.lease()
    address = server.addresses[4]
    box = lan.container("n2", "box", "shop/b1")
    lan.ask("n1", "attach", "shop/b1")
    wait_until(lambda: report(lan, "get", "port", "shop/b1/vm")["macSource"] == "learned", "the MAC", 20)
    lan.ask("n1", "add", "router", "gw", "publish", "port=81", "to=vm", "target=8080", "--wait")
    answers("vm", lan.far, host_address(2), 81)
    sessions = [connect(client.place, address, 8080), connect(server.place, FAR[4], 80), connect(lan.far, host_address(2), 81)]
    for session in sessions:
        session.settimeout(20)
        say(session)

    def works(port):
        for place, target, number in (client.place, address, 8080), (box, address, 8080), (lan.hosts[0], address, 8080), (lan.far, host_address(2), 81):
            answers("vm", place, target, number)
        server.lease()
        assert server.addresses[4] == address, f"the lease changed from {address} to {server.addresses[4]}"
        found = [row["name"] for row in report(lan, "find", address)]
        assert found == [port], f"{address} is at {found}"
        return True

    lan.ask("n1", "rename", "port", "vm", "www", "--wait")
    check("a renamed port keeps its MAC", report(lan, "get", "port", "shop/b1/www")["mac"] == server.mac)
    check("its connections", all(say(session) for session in sessions))
    check("its lease and its references", works("shop/b1/www"))
    lan.ask("n1", "undo", "--wait")
    check("an undo keeps the MAC", report(lan, "get", "port", "shop/b1/vm")["mac"] == server.mac)
    check("and all the rest", all(say(session) for session in sessions) and works("shop/b1/vm"))
    lan.ask("n1", "rename", "security-group", "web", "frontend", "--wait")
    check("a renamed group keeps its members", all(say(session) for session in sessions) and answers("vm", lan.far, host_address(1), 80))
    gateway = sh(box, "ping -c 1 -W 20 10.0.1.1 >/dev/null; ip neighbor show 10.0.1.1").split()[4]
    lan.ask("n1", "rename", "bridge", "b1", "lan", "--wait")
    lan.ask("n1", "rename", "router", "gw", "edge", "--wait")
    check("renamed devices keep containers, leases and the host's attachment", works("shop/lan/vm"))
    check("and the gateway's MAC", report(lan, "get", "port", "shop/edge/lan")["mac"] == gateway)
    lan.cni("DEL", "n2", "box", "shop/b1")
    check("a container that started before can end", not [port for port in report(lan, "get", "ports") if port.get("owner", "").startswith("cni")])


main(renames)
