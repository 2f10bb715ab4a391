"""`selvage suggest` in a lab with three tiers and real traffic."""

import contextlib
import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

from harness.lan import FAR, answers, ask, connect, say, serve
from harness.shop import TCP, UDP, VM, subnets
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
    lan.ask("n1", "apply", "--merge", str(work / "groups.yaml"))
    lan.ask("n1", "set", "port", "db", "security=db-observed", "--wait")

    assert say(pooled) and ask(app.place, FAR[4], 80)
    assert ask(web.place, FAR[4], 80) is None and ask(db.place, FAR[4], 80) is None
    scan = [(client, server, family, port, kind) for client in vms for server in vms if client is not server
            for family in (4, 6) for port in PORTS for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM)]
    with ThreadPoolExecutor(40) as pool:
        replies = pool.map(lambda probe: ask(probe[0].place, probe[1].addresses[probe[2]], *probe[3:]), scan)
        found = {(client.name, server.name, port, kind) for (client, server, _, port, kind), reply in zip(scan, replies, strict=True) if reply}
    assert found == {(client.name, server.name, port, kind) for client, server, _, port, kind in traffic} | {("app", "db", 5432, TCP)}
