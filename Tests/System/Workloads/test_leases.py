"""DHCP leases are known to allocation, follow their ports, and survive a restore."""

import json
import shutil
import subprocess
from pathlib import Path

from cluster import SLOWNESS
from harness.lan import answers, host_address, sh
from harness.shop import VM, address, tenant
from harness.waiting import wait_until
from pytest import fixture, mark

pytestmark = mark.cluster


@fixture(scope="module")
def shared_hosts(module_lan):
    module_lan.build(2)
    return module_lan


def leased_site(lan, name, vms, first=100, last=199, publish="box"):
    shop = tenant(vms)
    del shop["routers"]["gw"]["vips"], shop["pools"]
    shop["bridges"]["b1"]["dhcp"][0]["range"] = f"{address(1, first)}-{address(1, last)}"
    shop["routers"]["gw"]["publish"] = [{"port": 2200, "to": f"b1/{publish}", "target": 8080}]
    lan.apply({"tenants": {name: shop}})


def output(lan, *arguments):
    done = subprocess.run([lan.binary, *arguments, "--socket", lan.socket("n1")], capture_output=True, text=True, check=True)
    return done.stdout + done.stderr


def addresses(lan, port):
    return next(line for line in lan.ask("n1", "get", "workloads").splitlines() if f"/{port} " in line)


def test_a_leased_address_is_not_given_away(shared_lan):
    lan, shop = shared_lan, shared_lan.tenant
    box = VM(lan, "box", "n2", 1, 30, leased=True)
    leased_site(lan, shop, [box], last=100)
    box.lease()
    lease = box.addresses[4]
    wait_until(lambda: lease in addresses(lan, "box"), "the lease on the other host", 10 * SLOWNESS)

    assert f"DHCP has leased to {shop}/b1/box" in output(lan, "create", "port", f"{shop}/b1/db", f"address={lease}/24")
    assert f"{shop}/b1/db" in lan.alarm("n2", "duplicate-address", lease)["cause"]
    lan.ask("n1", "delete", "port", f"{shop}/b1/db")
    lan.calm("n2", "duplicate-address")

    manifest = json.loads(Path(lan.directory, "net.yaml").read_text())
    bridge = manifest["tenants"][shop]["bridges"]["b1"]
    bridge["dhcp"][0]["range"], bridge["assign"] = address(1, 200), f"{lease}-{address(1, 101)}"
    lan.apply(manifest)
    for name in "abcdef":
        assert address(1, 101) in sh(lan.cni("ADD", "n1", name, f"{shop}/b1"), "ip -4 address")
        lan.cni("DEL", "n1", name, f"{shop}/b1")


def test_leases_and_instance_ids_follow_the_port(shared_lan):
    lan, shop = shared_lan, shared_lan.tenant
    new, box = VM(lan, "new", "n1", 1, 30, leased=True), VM(lan, "box", "n2", 1, 31, leased=True)
    leased_site(lan, shop, [new, box])
    new.lease()
    box.lease()
    answers("box", lan.far, host_address(1), 2200)

    lan.ask("n1", "delete", "port", f"{shop}/b1/box", "--wait")
    lan.ask("n1", "undo", "--wait")
    answers("box", lan.far, host_address(1), 2200)

    lan.ask("n1", "delete", "port", f"{shop}/b1/box", "--wait")
    lan.ask("n1", "rename", "port", f"{shop}/b1/new", "box", "--wait")
    lan.ask("n1", "rename", "bridge", f"{shop}/b1", "office", "--wait")
    answers("new", lan.far, host_address(1), 2200)
    assert new.addresses[4] in addresses(lan, "box") and box.addresses[4] not in addresses(lan, "box")

    lan.ask("n1", "set", "port", f"{shop}/office/box", f"address={address(1, 9)}/24", "--wait")
    assert new.addresses[4] not in addresses(lan, "box")

    # The original name is what the instance ID is derived from.
    lan.ask("n1", "rename", "bridge", f"{shop}/office", "b1")
    lan.ask("n1", "create", "port", f"{shop}/b1/new")
    originals = [lan.get("n1", f"/v1/ports/{shop}/b1/{name}")[1].get("originalName") for name in ("box", "new")]
    assert originals[0] == "b1/new" and originals[1] not in (None, "b1/new")


@mark.long
def test_a_restored_cluster_offers_no_address_in_use(lan, work):
    lan.build(2)
    vms = [VM(lan, f"vm{number}", f"n{number % 2 + 1}", 1, 30 + number, leased=True) for number in range(8)]
    leased_site(lan, "shop", vms, last=107, publish="vm1")
    for vm in vms[:2]:
        vm.lease()
    answers("vm1", lan.far, host_address(1), 2200)
    lan.ask("n1", "cluster", "snapshot", "save", work / "backup.snap")
    assert json.loads(lan.run("cluster", "snapshot", "inspect", work / "backup.snap", "--json"))["leases"] == "2"
    # The snapshot lacks these.
    for vm in vms[2:5]:
        vm.lease()

    for host in "n1", "n2":
        lan.kill(host)
        shutil.rmtree(lan.data(host))
    lan.run("cluster", "snapshot", "restore", work / "backup.snap", *lan.place("n1"))
    lan.start("n1")
    wait_until(lan.leader, "a leader", 20 * SLOWNESS)
    lan.join("n2", "n1")
    answers("vm1", lan.far, host_address(1), 2200)
    for vm in vms[5:]:
        vm.lease()
    assert len({vm.addresses[4] for vm in vms}) == len(vms)
    wait_until(lambda: lan.ask("n1", "status", "--strict"), "a healthy cluster", 30 * SLOWNESS)


def test_a_new_port_does_not_inherit_the_lease_of_a_deleted_namesake(shared_lan):
    lan, shop = shared_lan, shared_lan.tenant
    old, new = VM(lan, "till", "n2", 1, 30, leased=True), VM(lan, "next", "n2", 1, 31, leased=True)
    # Without a configured MAC or a group, both ports are alike but for their binding.
    lan.apply({"tenants": {shop: {"bridges": {"b1": {
        "subnet": f"{address(1, 0)}/24", "dhcp": {"range": f"{address(1, 100)}-{address(1, 199)}"}, "ports": {"till": {"host": "n2", "interface": old.interface}}}},
        "routers": {"gw": {"links": ["b1"]}}}}})
    old.lease()
    lan.ask("n1", "delete", "port", "till", "--wait")
    lan.ask("n1", "undo", "--wait")
    wait_until(lambda: old.addresses[4] in addresses(lan, "till"), "the lease after the undo", 10 * SLOWNESS)

    lan.ask("n1", "delete", "port", "till", "--wait")
    lan.ask("n1", "create", "port", f"{shop}/b1/till", "--wait")
    lan.ask("n1", "set", "port", "till", "host=n2", f"interface={new.interface}", "--wait")
    new.lease()
    wait_until(lambda: new.addresses[4] in addresses(lan, "till"), "the new lease", 10 * SLOWNESS)
    assert old.addresses[4] not in addresses(lan, "till")
    assert [line for line in lan.ask("n1", "get", "leases").splitlines() if old.addresses[4] in line and "till" in line] == []
