"""`status` shows each kind of frontend that conflicts with another or has no server, and pools avoid ports that are down."""

from cluster import SLOWNESS
from harness.lan import answers, ask, sh
from harness.shop import VIP, VM, tenant
from harness.waiting import wait_until
from pytest import mark

pytestmark = mark.cluster


def test_conflicts_and_missing_servers_are_reported(lan):
    lan.build(2)
    servers = [VM(lan, f"server{n}", "n2", 2, 10 + n, security="web") for n in (1, 2)]
    client = VM(lan, "client", "n1", 1, 11)
    shop = tenant([*servers, client])
    shop["routers"]["gw"]["publish"].append({"port": 81, "to": "b2/server1"})
    shop["vips"] = {"object": {"router": "gw", "address": VIP[4], "port": 81, "pool": "www"}}
    lan.apply({"tenants": {"shop": shop}})
    answers("server", client.place, VIP[4], 8080)
    assert lan.calm("n1", "pool")

    lan.ask("n1", "set", "vip", "shop/object", "port=53")
    assert lan.alarm("n1", "pool", f"VIP shop/object takes tcp port 53 away from VIP {VIP[4]} of router shop/gw")
    lan.ask("n1", "set", "vip", "shop/object", "port=81")
    assert lan.calm("n1", "pool")

    sh(servers[0].place, "ip link set eth0 down")
    assert lan.alarm("n1", "pool", "port shop/b2/server1 is down")
    assert "its port shop/b2/server1 is down" in lan.ask("n1", "get", "vips")
    assert all(ask(client.place, vip, 8080).startswith("server2") for vip in VIP.values() for _ in range(4))

    sh(servers[1].place, "ip link set eth0 down")
    names = "VIP shop/object", f"VIP {VIP[6]} of router", "publish 1"
    wait_until(lambda: all(name in str(lan.alarms("n1", "pool")) for name in names), "an alarm for each frontend", 20 * SLOWNESS)
    for server in servers:
        sh(server.place, "ip link set eth0 up")
    assert lan.calm("n1", "pool")
