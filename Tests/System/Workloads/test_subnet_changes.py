"""A bridge's subnets change while its workloads run."""

import json
import subprocess
from pathlib import Path

import pytest
from harness.lan import FAR, answers, sh
from harness.shop import VM
from pytest import mark

pytestmark = [mark.cluster, mark.needs("nft")]


@pytest.fixture(scope="module")
def shared_hosts(module_lan):
    module_lan.build(1)
    return module_lan


@pytest.fixture
def lan(shared_lan):
    return shared_lan


def manifest(lan, subnet, link="lan", **bridge):
    return {"tenants": {lan.tenant: {
        "bridges": {"lan": {"subnet": subnet, "dhcp": True, "dns": True, **bridge}},
        "routers": {"gw": {"links": [link], "outside": "hosts"}}}}}


def change(lan, *arguments):
    """Returns all output of a command, including its warnings."""
    command = [lan.binary, *arguments, "--wait", "--socket", lan.socket("n1")]
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=True).stdout


def apply(lan, *arguments, **options):
    file = Path(lan.directory, "change.yaml")
    file.write_text(json.dumps(manifest(lan, *arguments, **options)))
    return change(lan, "apply", file)


def set_subnet(lan, subnet):
    return change(lan, "set", "bridge", "lan", f"subnet={subnet}")


def gateway(lan):
    return lan.get("n1", f"/v1/ports/{lan.tenant}/gw/lan")[1]["addresses"]


@pytest.fixture
def web(lan):
    lan.apply(manifest(lan, "10.0.1.0/24"))
    container = lan.container("n1", "web", f"{lan.tenant}/lan")
    answers("far", container, FAR[4], 80)
    return container


@mark.parametrize("resize", [set_subnet, apply])
def test_a_wider_subnet_keeps_its_gateway(lan, web, resize):
    for length in 23, 23, 22:
        assert "warning" not in resize(lan, f"10.0.0.0/{length}")
        assert gateway(lan) == [f"10.0.1.1/{length}"]
        sh(web, "ip neighbor flush all")
        answers("far", web, FAR[4], 80)
    assert "10.0.1.1/22" in lan.ask("n1", "export")
    newcomer = lan.container("n1", "newcomer", f"{lan.tenant}/lan")
    assert "via 10.0.1.1" in sh(newcomer, "ip route show default")
    answers("far", newcomer, FAR[4], 80)
    resize(lan, "10.0.8.0/24")
    assert gateway(lan) == ["10.0.8.1/24"]


@mark.usefixtures("web")
def test_a_change_names_the_workloads_that_it_strands(lan):
    output = apply(lan, "10.0.1.0/24", link={"bridge": "lan", "address": "10.0.1.253/24"})
    assert "the gateway 10.0.1.1 goes away, but web may use it" in output
    # A stated address isn't kept once it is left out.
    assert "the gateway 10.0.1.253 goes away" in apply(lan, "10.0.1.0/24", workloads={"db": {"address": "10.0.1.20"}})
    output = set_subnet(lan, "10.0.2.0/24")
    assert gateway(lan) == ["10.0.2.1/24"]
    assert "the addresses of web are outside the new subnets" in output
    assert "the declared addresses of db are outside the new subnets" in output
    lan.container("n1", "newcomer", f"{lan.tenant}/lan")
    assert "the addresses of newcomer are outside the new subnets" in change(lan, "undo")


def test_a_change_names_a_vm_with_a_lease(lan):
    vm = VM(lan, "vm", "n1", 1, 11, leased=True)
    lan.apply(manifest(lan, "10.0.1.0/24", ports={"vm": vm.port}))
    vm.lease()
    assert "the addresses of vm are outside the new subnets" in set_subnet(lan, "10.0.2.0/24")
