"""Settings that a manifest declares for containers, and that `set port` writes."""

import json

import hosts
import pytest
from cluster import Refused
from harness.lan import answers, ask, serve
from harness.scripts import case, scripts
from harness.waiting import wait_until
from pytest import mark

pytestmark = mark.cluster
BRIDGE = "shop/lan"


def network(**bridge):
    groups = {"web": {"in": [{"protocol": "tcp", "port": 80}]}, "shut": {}}
    return {"tenants": {"shop": {"securityGroups": groups, "bridges": {"lan": {"subnet": "10.0.1.0/24", **bridge}}}}}


class Container:
    """Has a new ID at each start, and serves at ports 22 and 80."""

    def __init__(self, lan, name, host="n1", **options):
        self.lan, self.name, self.host, self.starts = lan, name, host, 0
        self.annotations = {"selvage.name": name} | {f"selvage.{key}": value for key, value in options.items()}
        self.start()

    def start(self):
        self.starts += 1
        self.id = f"{self.name}-{self.host}-{self.starts}"
        self.lan.places[self.id] = hosts.Place()
        self.place = self.lan.cni("ADD", self.host, self.id, BRIDGE, **{"io.kubernetes.cri.pod-annotations": self.annotations})
        self.address = json.loads(self.place.run("ip", "-4", "-json", "address", "show", "eth0"))[0]["addr_info"][0]["local"]
        for port in 22, 80:
            serve(self.place, self.name, port)

    def stop(self):
        self.lan.cni("DEL", self.host, self.id, BRIDGE)

    def restart(self):
        self.stop()
        self.start()


def port(lan, name):
    return lan.get("n1", f"/v1/ports/{BRIDGE}/{name}")[1]


def test_a_declaration_holds_from_the_start_and_set_port_writes_one(lan):
    lan.build(1)
    lan.apply(network(workloads={"crm": {"address": "10.0.1.51", "aliases": "sales"}, "c*": {"security": "web"}}))
    other, crm = Container(lan, "other"), Container(lan, "crm", security="shut")
    assert crm.address == "10.0.1.51"
    answers("crm", other.place, crm.address, 80)
    assert ask(other.place, crm.address, 22) is None
    assert "is declared for another workload" in str(pytest.raises(Refused, Container, lan, "thief", address="10.0.1.51").value)

    assert "workload other" in lan.ask("n1", "set", "port", "other", "security=web")
    other.restart()
    lan.apply(network())
    answers("other", crm.place, other.address, 80)
    assert ask(crm.place, other.address, 22) is None
    assert "other: { security: [web] }" in lan.ask("n1", "export")

    lan.apply(network(workloads={}))
    assert (port(lan, "crm")["security"], port(lan, "other").get("security")) == (["shut"], None)


def test_containers_of_one_name_and_undo(lan):
    lan.build(2)
    lan.apply(network(workloads={"web": {"security": "web"}}))
    first, second = Container(lan, "web"), Container(lan, "web", "n2")
    assert port(lan, "web-n2")["security"] == ["web"]
    lan.ask("n1", "set", "port", "web-n2", "security=shut")
    first.restart()
    second.restart()
    assert (port(lan, "web")["security"], port(lan, "web-n2")["security"]) == (["web"], ["shut"])

    second.stop()
    lan.ask("n1", "undo")
    assert "@" not in lan.ask("n1", "export")
    lan.ask("n1", "rename", "bridge", "lan", "office")
    lan.cni("DEL", "n1", first.id, BRIDGE)
    assert "renamed from shop/lan" in lan.ask("n1", "history", "--limit", "1")
    lan.ask("n1", "undo")
    assert json.loads(lan.ask("n1", "get", "workloads", "--json")) == []


def test_a_container_keeps_its_declaration_without_quorum(lan):
    lan.build(2)
    lan.apply(network(workloads={"web": {"security": "web"}}))
    web, client = Container(lan, "web"), Container(lan, "client")
    lan.kill("n2")
    web.restart()
    answers("web", client.place, web.address, 80)
    assert ask(client.place, web.address, 22) is None
    lan.start("n2")
    wait_until(lambda: port(lan, "web").get("security") == ["web"], "the quorum")


@mark.long
@mark.needs("namespaces", "busybox", "nft")
@scripts(case("Cluster/adoption.py", "declared", "proxmox_defaults", name="guests"))
def test_guests(script):
    script.run()


@mark.long
def test_commands_say_that_a_declared_workload_is_not_running(lan):
    lan.build(1)
    lan.apply(network(workloads={"db": {"security": "web"}}))
    Container(lan, "app")
    for command in ("trace", "app", "db", "tcp", "80"), ("trace", "db", "app"), ("reach", "--to", "lan/db"):
        assert "is declared on shop/lan, but isn't running" in str(pytest.raises(Refused, lan.ask, "n1", *command).value)
    assert "no such port" in str(pytest.raises(Refused, lan.ask, "n1", "reach", "--to", "other/db").value)
