"""A node that can't write follows the cluster's rules and credentials all the same."""

import contextlib
import subprocess
from pathlib import Path

from cluster import SLOWNESS
from harness.lan import answers, ask, host_address
from harness.shop import VM, tenant
from harness.waiting import wait_until
from pytest import fixture, mark

pytestmark = mark.cluster


@fixture
def disk(lan):
    """The data directory of n3, on a file system of its own."""
    directory = Path(lan.data("n3"))
    directory.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=100m,mode=700", "disk", directory], check=True)
    yield directory
    subprocess.run(["umount", "--lazy", directory], check=True)


def start_with_full_disk(lan, disk):
    """A running node would go on writing to the space that its log has reserved."""
    lan.processes["n3"].terminate()
    lan.processes["n3"].wait()
    with contextlib.suppress(OSError), open(disk / "fill", "wb", buffering=0) as file:
        while True:
            file.write(bytes(1 << 20))
    lan.start("n3")
    lan.alarm("n3", "unwritable", "can't write")


def with_key(lan, key, *arguments):
    """The output of a command that reaches n3 over the network."""
    remote = "--server", host_address(3), "--ca", f"{lan.data('n1')}/authorities.pem", "--access-key", key
    done = subprocess.run(lan.places["n1"].command(lan.binary, *arguments, *remote), capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


def test_a_full_disk_keeps_no_deleted_rule_or_key(lan, disk):
    lan.build(3)
    client, server = VM(lan, "client", "n3", 1, 11), VM(lan, "server", "n3", 1, 12, security="plain")
    shop = tenant([client, server])
    lan.apply({"tenants": {"shop": shop}})
    key = lan.ask("n1", "cluster", "keys", "create", "admin", "--role", "operator")
    start_with_full_disk(lan, disk)
    answers("server", client.place, server.addresses[4], 8080)
    assert "info" in with_key(lan, key, "log-level", "--host", "n1")

    # More changes than a leader keeps in flight to one node.
    for number in range(200):
        assert lan.request("n1", "PUT", f"/v1/bridges/t/b{number}", {})[0] < 300
    lan.ask("n1", "cluster", "keys", "delete", "admin")
    shop["securityGroups"]["plain"]["in"] = [{"protocol": "tcp", "port": 53}]
    lan.apply({"tenants": {"shop": shop}})
    assert ask(client.place, server.addresses[4], 8080) is None
    answers("server", client.place, server.addresses[4], 53)
    assert "key is invalid" in with_key(lan, key, "log-level", "--host", "n1")
    assert lan.status("n1")["failureTolerance"] == 0

    (disk / "fill").unlink()
    wait_until(lambda: lan.status("n1")["failureTolerance"] == 1, "the return of n3", 30 * SLOWNESS)
    lan.kill("n3")
    lan.start("n3")
    assert lan.get("n3", "/v1/bridges/t/b199?stale=true")[0] == 200


@mark.long
def test_a_node_that_cannot_catch_up_refuses_credentials(lan, disk):
    """It needs a snapshot, which it can't install."""
    lan.build(3)
    key = lan.ask("n1", "cluster", "keys", "create", "admin", "--role", "operator")
    lan.apply({"tenants": {"t": {"bridges": {"old": {}}}}})
    start_with_full_disk(lan, disk)
    lan.kill("n3")
    for number in range(60):
        addresses = [f"fd00:{number:x}:{n:x}::1" for n in range(60_000)]
        assert lan.request("n1", "PUT", "/v1/address-groups/t/large", {"addresses": addresses}, timeout=60)[0] < 300
        if all(lan.status(name)["firstIndex"] > 30 for name in ("n1", "n2")):
            break
    lan.start("n3")
    wait_until(lambda: "lacks recent changes" in with_key(lan, key, "log-level", "--host", "n1"), "a refusal", 30 * SLOWNESS, pause=0.5)
    assert "old" in with_key(lan, key, "get", "bridges", "--stale")
    assert "lacks recent changes" in with_key(lan, key, "cluster", "snapshot", "save", "--stale", f"{lan.directory}/copy")
    (disk / "fill").unlink()
    wait_until(lambda: "info" in with_key(lan, key, "log-level", "--host", "n1"), "a reply", 60 * SLOWNESS, pause=0.5)
