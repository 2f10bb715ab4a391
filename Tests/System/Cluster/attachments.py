#!/usr/bin/python3
"""Routes through a host's attachment.   attachments.py BINARY"""
import socket
import sys
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
from checks import check, refused
from harness.lan import FAR, answers, ask, connect, main, sh, socket_at
from harness.waiting import wait_until

NETWORK = """
hosts: { remote: { address: 172.20.0.9 } }
tenants:
  shop:
    bridges:
      hosts: { subnet: [10.0.1.0/24, "fd00:1::/64"] }
      web: { subnet: [10.0.2.0/24, "fd00:2::/64"] }
      island: { subnet: 10.0.3.0/24 }
    pools: { www: { members: [10.0.2.80, "fd00:2::80"] } }
    routers:
      gw:
        links: [{ bridge: hosts, address: [10.0.1.1/24, "fd00:1::1/64"] }, { bridge: web }]
        vips: [{ address: 10.96.0.1, port: 80, pool: www }, { address: "fd00:96::1", port: 80, pool: www }]
  other:
    bridges: { lan: { subnet: 10.7.0.0/24 } }
    routers: { gw: { links: [{ bridge: lan }], outside: hosts, reach: [10.0.0.0/8] } }
"""
ROUTES = {"10.0.2.0/24": "10.0.2.80", "fd00:2::/64": "fd00:2::80", "10.96.0.0/12": "10.96.0.1", "fd00:96::/108": "fd00:96::1"}


def routes(lan):
    lan.build(2)
    lan.apply(NETWORK)
    host = lan.hosts[0]
    www = lan.container("n2", "www", "shop/web", ips=["10.0.2.80", "fd00:2::80"])
    stranger = lan.container("n1", "stranger", "other/lan")

    def attach(*networks, bridge="shop/hosts"):
        return lan.ask("n1", "attach", bridge, *(f"--route={network}" for network in networks))

    def installed():
        return {line.split()[0] for line in sh(host, "ip route; ip -6 route").splitlines() if "metric 7420" in line}

    def works():
        return all(answers("www", host, address, 80) for address in ROUTES.values())

    attach()
    check("without routes, the host reaches only the bridge", ask(host, "10.96.0.1", 80) is None)
    attach(*ROUTES)
    check("with routes, it reaches a subnet and VIPs in both families", works())

    listener = socket_at(www, socket.AF_INET, socket.SOCK_DGRAM)
    listener.bind(("", 9))
    listener.settimeout(30)
    sh(lan.router, "ip route add 10.0.2.0/24 via 192.0.2.1")
    answers("far", stranger, FAR[4], 80)
    for place, name in (lan.router, b"LAN"), (stranger, b"other tenant"):
        connect(place, "10.0.2.80", 9, socket.SOCK_DGRAM).send(name)
        assert ask(place, "10.0.2.80", 80) is None
    sh(host, "nft 'table ip foreign { chain in { type nat hook prerouting priority -100; tcp dport 8080 dnat to 10.0.2.80:80; }; }'")
    check("another program's DNAT doesn't lead into the tenant", ask(lan.router, "192.0.2.1", 8080) is None)
    connect(host, "10.0.2.80", 9, socket.SOCK_DGRAM).send(b"host")
    check("neither the LAN nor another tenant can use them", listener.recv(100) == b"host")

    for network, reason in ("0.0.0.0/0", "reserved"), ("::/0", "reserved"), ("192.0.2.128/25", "eth0"), ("172.16.0.0/12", "172.20.0.9"):
        refused(f"{network} is refused", reason, 1, lambda network=network: attach(network))
    refused("so is a bridge without a router", "no gateway", 1, lambda: attach("10.50.0.0/16", bridge="shop/island"))
    refused("another attachment's route", "a route through", 1, lambda: attach("10.96.0.0/16", bridge="other/lan"))
    refused("and a 17th route", "more than 16", 1, lambda: attach(*(f"10.60.{n}.0/24" for n in range(17))))
    attach()
    check("refusals and a plain attach keep the routes", installed() == set(ROUTES))

    sh(host, "ip route delete 10.96.0.0/12; ip route delete fd00:96::/108")
    check("deleted routes come back", works())
    lan.apply(NETWORK.replace('10.0.1.1/24, "fd00:1::1/', '10.0.1.254/24, "fd00:1::fe/'))
    check("they follow the gateway", wait_until(lambda: "10.0.1.254" in sh(host, "ip route show 10.96.0.0/12"), "the new gateway", 20) and works())
    lan.kill("n1")
    sh(host, "ip route add 10.70.0.0/16 via 10.0.1.254 metric 7420; ip route add 10.71.0.0/16 via 10.0.1.254")
    lan.start("n1")
    check("a restarted node removes a route that it no longer wants", wait_until(lambda: installed() == set(ROUTES), "the removal", 20))
    wait_until(lambda: attach("none"), "a leader", 30)
    check("none removes all, except the operator's own", not installed() and sh(host, "ip route show 10.71.0.0/16"))


main(routes)
