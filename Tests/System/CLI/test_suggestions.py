"""The proposals of `selvage suggest` and "Allow this", with real traffic."""

import contextlib
import json
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode

from cluster import SLOWNESS
from harness.lan import (
    FAR,
    answers,
    ask,
    connect,
    host_address,
    say,
    serve,
    sh,
    socket_at,
)
from harness.shop import TCP, UDP, VIP, VM, subnets
from harness.waiting import wait_until
from pytest import mark

pytestmark = mark.cluster
PORTS = 22, 53, 80, 5432, 8080


def test_the_suggested_groups_pass_the_traffic_and_nothing_else(lan, work):
    lan.build(2)
    places = {"web": ("n1", 1, 11), "app": ("n2", 2, 11), "db": ("n1", 2, 12), "desk": ("n2", 1, 12)}
    web, app, db, desk = vms = [VM(lan, name, *place) for name, place in places.items()]
    for vm in vms:
        for port in 22, 80, 5432:
            serve(vm.place, vm.name, port)
    db.port["security"] = "old"
    bridges = {f"b{n}": {"subnet": subnets(n), "ports": {vm.name: vm.port for vm in vms if vm.network == n}} for n in (1, 2)}
    old = {"in": [{"protocol": "tcp", "port": 5432}]}
    lan.apply({"tenants": {"shop": {
        "securityGroups": {"old": old}, "bridges": bridges, "routers": {"gw": {"links": list(bridges), "outside": "hosts"}}}}})
    traffic = [(desk, web, 4, 80, TCP), (desk, web, 6, 80, TCP), (web, app, 4, 8080, TCP), (web, app, 6, 53, UDP)]
    for client, server, family, port, kind in traffic:
        answers(server.name, client.place, server.addresses[family], port, kind)
    answers("far", app.place, FAR[4], 80)
    pooled = connect(app.place, db.addresses[4], 5432)
    done = threading.Event()

    def send():
        while not done.wait(0.1):
            for client, server, family, port, kind in traffic:
                assert ask(client.place, server.addresses[family], port, kind)
            assert say(pooled) and ask(app.place, FAR[4], 80)
            # One port is closed, and the group `old` drops the others.
            ask(desk.place, web.addresses[4], 23)
            for kind in TCP, UDP:
                with contextlib.suppress(OSError), connect(desk.place, db.addresses[4], 22, kind, seconds=0.05) as attempt:
                    attempt.send(b"?")

    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(send)
        try:
            suggestion = json.loads(lan.ask("n1", "suggest", "web", "app", "db", "--seconds", "4", "--json"))
        finally:
            done.set()
        sending.result()
    print(suggestion["manifest"])
    assert suggestion["from"] < suggestion["until"] and suggestion["from"] in suggestion["manifest"]
    assert f"tcp 23 from {desk.addresses[4]}" in str(suggestion["caveats"])
    (work / "groups.yaml").write_text(suggestion["manifest"])
    lan.ask("n1", "apply", "--merge", str(work / "groups.yaml"), "--wait")

    assert say(pooled) and ask(app.place, FAR[4], 80)
    assert ask(web.place, FAR[4], 80) is None and ask(db.place, FAR[4], 80) is None
    scan = [(client, server, family, port, kind) for client in vms for server in vms if client is not server
            for family in (4, 6) for port in PORTS for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM)]
    with ThreadPoolExecutor(40) as pool:
        replies = pool.map(lambda probe: ask(probe[0].place, probe[1].addresses[probe[2]], *probe[3:]), scan)
        found = {(client.name, server.name, port, kind) for (client, server, _, port, kind), reply in zip(scan, replies, strict=True) if reply}
    assert found == {(client.name, server.name, port, kind) for client, server, _, port, kind in traffic} | {("app", "db", 5432, TCP)}


SHOP = """
tenants:
  shop:
    securityGroups:
      web: { in: [{ protocol: tcp, port: 80 }] }
      db: { in: [{ protocol: tcp, port: 80, group: web }, { protocol: tcp, port: 22 }] }
    bridges:
      lan:
        subnet: 10.0.1.0/24
        workloads: { web-*: { security: web }, db: { address: 10.0.1.20, security: db } }
    pools: { www: { members: [{ group: web, port: 80 }] } }
    routers: { gw: { links: lan, outside: hosts, publish: [{ port: 8000, pool: www }] } }
"""


def members_reached(lan):
    """The pool members that twelve connections of an outside client get, and None if one fails."""
    replies = [ask(lan.far, host_address(1), 8000) for _ in range(12)]
    return {reply and reply.split()[0] for reply in replies}


def start_shop(lan):
    lan.build(2)
    lan.apply(SHOP)
    places = {name: lan.container(host, name, "shop/lan") for name, host in (("web-1", "n1"), ("web-2", "n2"), ("db", "n2"))}
    wait_until(lambda: members_reached(lan) == {"web-1", "web-2"}, "both members")
    return places


def test_containers_keep_their_pool_and_their_database(lan, work):
    places = start_shop(lan)
    serve(places["db"], "db", 22)
    answers("db", places["web-1"], "10.0.1.20", 22)
    with ThreadPoolExecutor(1) as pool:
        # The second run needs the captures that the first one had.
        watching = pool.submit(lambda: [lan.ask("n1", "suggest", "web-*", "db", "--seconds", "2") for _ in range(2)])
        while not watching.done():
            assert ask(lan.far, host_address(1), 8000) and ask(places["web-1"], "10.0.1.20", 80)
            time.sleep(0.1)
    manifest = watching.result()[1]
    print(manifest)
    assert "only the outside clients that were seen" in manifest and "# Closes" in manifest
    (work / "groups.yaml").write_text(manifest)
    lan.ask("n1", "apply", "--merge", str(work / "groups.yaml"), "--wait")

    lan.container("n1", "web-3", "shop/lan")
    wait_until(lambda: members_reached(lan) == {"web-1", "web-2", "web-3"}, "all members")
    assert ask(places["web-1"], "10.0.1.20", 80) and not ask(places["web-1"], "10.0.1.20", 22)


def test_the_proposed_rule_admits_a_client_to_all_members(lan):
    start_shop(lan)
    lan.ask("n1", "create", "chain", "shop/edge", f"rules=[{{source: {FAR[4]}, action: drop}}]")
    lan.ask("n1", "set", "router", "gw", "inbound=edge", "--wait")
    assert ask(lan.far, host_address(1), 8000) is None

    def post(route, body):
        command = ["curl", "-sS", "--fail-with-body", "--unix-socket", lan.socket("n1"), "--json", json.dumps(body), f"http://node/v1/{route}"]
        return json.loads(subprocess.run(command, capture_output=True, check=True).stdout)

    query = urlencode({"port": "outside", "packet": f"tcp {FAR[4]}:40000 > {host_address(1)}:8000"})
    denial = lan.get("n1", f"/v1/node/trace?{query}")[1]["denial"]
    post("edits?wait=true", {"edits": post("allow", {"connection": denial["connection"]})["edits"]})
    wait_until(lambda: members_reached(lan) == {"web-1", "web-2"}, "both members")


def test_a_second_address_and_rare_health_checks_keep_working(lan, work):
    lan.build(2)
    web, desk = vms = [VM(lan, "web", "n1", 1, 11), VM(lan, "desk", "n2", 1, 12)]
    sh(web.place, "ip address add 10.0.1.99/24 dev eth0")
    lan.apply({"tenants": {"shop": {
        "bridges": {"b1": {"subnet": subnets(1), "ports": {vm.name: vm.port for vm in vms}}},
        "pools": {"www": {"members": [{"address": web.addresses[4], "port": 8080}], "healthCheck": {"type": "tcp", "port": 9000, "delay": 3600}}},
        "routers": {"gw": {"links": ["b1"], "vips": [{"address": VIP[4], "port": 80, "pool": "www"}]}}}}})
    answers("web", desk.place, "10.0.1.99", 8080)

    with ThreadPoolExecutor(1) as pool:
        watching = pool.submit(lan.ask, "n1", "suggest", "web", "--seconds", "2")
        while not watching.done():
            assert ask(desk.place, "10.0.1.99", 8080)
            time.sleep(0.1)
    print(watching.result())
    assert "also sends from 10.0.1.99," in watching.result()
    (work / "groups.yaml").write_text(watching.result())
    lan.ask("n1", "apply", "--merge", str(work / "groups.yaml"), "--wait")
    assert ask(desk.place, "10.0.1.99", 8080) and not ask(desk.place, "10.0.1.99", 53)

    with socket_at(web.place, socket.AF_INET, TCP) as checked:
        checked.bind(("", 9000))
        checked.listen()
        checked.settimeout(20 * SLOWNESS)
        lan.ask("n1", "set", "pool", "shop/www", "healthCheck.delay=1")
        connection, (source, _) = checked.accept()
        connection.close()
    assert source == "10.0.1.1"
