#!/usr/bin/python3
"""Ports, names and routes of containers, by the calls that runtimes make.   published.py BINARY [SCENE...]"""
import socket
import sys
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
from checks import check, refused
from harness.lan import FAR, answers, ask, host_address, main, serve, sh
from harness.waiting import wait_until

UDP = socket.SOCK_DGRAM
NETWORK = """
tenants:
  shop:
    bridges:
      front: { subnet: [10.0.1.0/24, "fd00:1::/64"], dns: true }
      back: { subnet: [10.0.2.0/24, "fd00:2::/64"], dns: true }
      other: { subnet: 10.0.3.0/24 }
    routers:
      inner: { links: [{ bridge: back }] }
      gw: { links: [{ bridge: front }]%s }
"""


def mapping(port, protocol="tcp", target=80, **more):
    return [{"hostPort": port, "containerPort": target, "protocol": protocol, **more}]


def ports(lan, own):
    """`own` is the address at which machines reach the host."""
    host = lan.hosts[0]
    serve(host, "host", 22)
    for taken in mapping(22), mapping(7421), mapping(7420, "udp"), mapping(4788, "udp") + mapping(4789, "udp", 81):
        refused(f"the host keeps its port {taken[-1]['hostPort']}", "already in use", 1,
                lambda taken=taken: lan.cni("ADD", "n1", "thief", "shop/front", portMappings=taken))
    assert "thief" not in lan.ask("n1", "get", "ports")

    proxy = lan.container("n1", "proxy", "shop/back", portMappings=mapping(3000))
    lan.alarm("n1", "published", "no network of shop/back/proxy")
    lan.cni("ADD", "n1", "proxy", "shop/front", "eth1", portMappings=mapping(3000))
    check("one of a container's networks publishes",
          all(answers("proxy", lan.far, host_address(1, family), 3000) for family in (4, 6)) and lan.calm("n1", "published"))
    refused("no other container gets its port", "is already forwarded to shop/", 1, lambda: lan.cni("ADD", "n1", "thief", "shop/front", portMappings=mapping(3000)))
    local = lan.container("n1", "local", "shop/front", portMappings=mapping(3001, hostIP="127.0.0.1"))
    check("machines reach published ports", all(answers("proxy", client, address, 3000) for client in (proxy, local) for address in own))
    check("127.0.0.1 is for the host alone", answers("local", host, "127.0.0.1", 3001) and not ask(lan.far, host_address(1), 3001))
    lan.cni("DEL", "n1", "proxy", "shop/back")
    check("a container keeps a default route", all("eth1" in proxy.run("ip", "route", "get", FAR[family]) for family in (4, 6)))

    steady = [(lan.far, host_address(1, family), 1812, UDP, 999) for family in (4, 6)]
    assert not any(ask(*sender) for sender in steady)
    for name in "old", "new":
        lan.container("n1", name, "shop/front", portMappings=mapping(1812, "udp"))
        check(f"steady senders reach the {name} container", all(answers(name, *sender) for sender in steady))
        lan.cni("DEL", "n1", name, "shop/front")
    serve(host, "host", 1812, UDP)
    check("and then the host", all(answers("host", *sender) for sender in steady))

    before = len(sh(host, "nft list ruleset").splitlines())
    turn = lan.container("n1", "turn", "shop/front", portMappings=[mapping(port, "udp", port)[0] for port in range(49_152, 65_536)])
    serve(turn, "turn", 65_535, UDP)
    check("a range takes few rules", answers("turn", lan.far, host_address(1), 65_535, UDP) and len(sh(host, "nft list ruleset").splitlines()) < before + 18)


def by_way_out(lan):
    lan.build(1)
    lan.apply(NETWORK % ", outside: hosts")
    ports(lan, [host_address(1), host_address(1, 6)])


def by_attachment(lan):
    lan.build(1)
    lan.apply(NETWORK % "")
    interface = lan.ask("n1", "attach", "shop/front", "--address", "10.0.1.2", "--address", "fd00:1::2").split()[0]
    ports(lan, ["10.0.1.2", "fd00:1::2"])
    sh(lan.hosts[0], f"ip address flush dev {interface}; ip link set {interface} down")
    check("an attachment gets its state and addresses back", answers("proxy", lan.far, host_address(1, 6), 3000) and lan.alarm("n1", "host", interface))


def neighbors(lan):
    lan.build(2)
    lan.apply(NETWORK % "")
    client = lan.container("n1", "client", "shop/front")
    addresses = ["10.0.1.20", "fd00:1::20"]
    for number in 1, 2:
        lan.container("n2", f"server{number}", "shop/front", ips=addresses, mac=f"02:42:00:00:00:0{number}")
        if number == 2:
            check("neighbors learn a new MAC unasked",
                  wait_until(lambda: all("00:00:02" in client.run("ip", "neighbor", "show", address) for address in addresses), "new entries", 4))
        for address in addresses:
            answers(f"server{number}", client, address, 80)
        lan.cni("DEL", "n2", f"server{number}", "shop/front")

    lan.cni("ADD", "n1", "client", "shop/back", "eth1")
    lan.container("n1", "db1", "shop/back", ips=["10.0.2.11"], aliases=["DB"])
    lan.container("n2", "db2", "shop/back", ips=["10.0.2.12"], aliases={"shop-back": ["db"]})
    lan.container("n2", "db3", "shop/other", aliases=["db"])

    def resolved():
        return sorted(client.run("dig", "+short", "@10.0.1.1", "db.shop.internal").split())

    check("an alias stands for all its containers in the client's networks", resolved() == ["10.0.2.11", "10.0.2.12"])
    lan.cni("DEL", "n2", "db2", "shop/back")
    check("and ends with each", wait_until(lambda: resolved() == ["10.0.2.11"], "one address", 10))


main(by_way_out, by_attachment, neighbors)
