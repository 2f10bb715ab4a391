"""The service map tells clients from servers where no rule tracks their connections."""

import json
import socket
import time

from harness.lan import FAR, answers, ask, sh
from harness.waiting import wait_until
from pytest import mark

pytestmark = mark.cluster


def test_untracked_connections_make_one_edge_with_its_port(lan):
    lan.build(2)
    lan.apply({"tenants": {"shop": {
        "bridges": {"front": {"subnet": "10.0.1.0/24"}, "back": {"subnet": "10.0.2.0/24", "workloads": {"db": {"address": "10.0.2.20"}}}},
        "routers": {"gw": {"links": ["front", "back"], "outside": "hosts"}}}}})
    client = lan.container("n1", "app", "shop/front")
    lan.container("n2", "db", "shop/back")
    answers("db", client, "10.0.2.20", 80)
    answers("far", client, FAR[4], 80, socket.SOCK_DGRAM)
    expected = {("bridge:shop/front", "bridge:shop/back", "tcp", 80), ("bridge:shop/front", "outside:", "udp", 80)}
    started = time.monotonic()

    def edges(seconds):
        for _ in range(5):
            assert ask(client, "10.0.2.20", 80) and ask(client, FAR[4], 80, socket.SOCK_DGRAM)
        items = lan.get("n1", f"/v1/observe?view=map&seconds={seconds}")[1]["items"]
        return {tuple(item["what"].get(key) for key in ("fromRole", "toRole", "protocol", "port")) for item in items}

    # The last seconds have no first packets, and so show only what the flows have counted.
    wait_until(lambda: edges(2) == expected and time.monotonic() > started + 4, "the edges of steady traffic", 30, pause=0.2)
    sh(client, "ping -c 2 -i 0.2 10.0.2.1")
    assert {edge[0] for edge in edges(300)} == {"bridge:shop/front"}
    rows = json.loads(lan.ask("n1", "observe", "shop/back/db", "--seconds", "2", "--json"))["items"]
    assert {(row["what"]["from"], row["what"]["port"]) for row in rows} == {("shop/front/app", 80)}
