"""Reusable join tokens, repeatable setup, default addresses and automatic snapshots."""

import json
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.cli import selvage
from harness.waiting import wait_until
from pytest import mark

pytestmark = mark.cluster


def join(cluster, token, name, *options, status=0):
    return selvage(cluster, "cluster", "join", "--token-file", "-", *cluster.place(name), *options, stdin=token, status=status)


def test_concurrent_joins_never_exceed_the_uses_of_a_token(cluster):
    cluster.up()
    token = cluster.ask("n1", "cluster", "token", "--uses", "3")
    assert "is already the name of node" in join(cluster, token, "twin", "--name", "n1", status=1)
    with ThreadPoolExecutor(5) as pool:
        joins = {name: pool.submit(cluster.run, "cluster", "join", token, *cluster.place(name)) for name in "abcde"}
    assert ["already used by 3 nodes" in str(done.exception()) for done in joins.values() if done.exception()] == [True, True]
    [listed] = json.loads(cluster.ask("n1", "cluster", "token", "--list", "--json"))
    assert sorted(listed["nodes"]) == [name for name, done in joins.items() if not done.exception()]


@mark.needs("openssl")
def test_only_the_same_key_can_repeat_a_join(cluster, work):
    cluster.up()
    token = cluster.ask("n1", "cluster", "token", "--uses", "2")
    join(cluster, token, "n2")
    identity = json.loads((work / "n2/node.json").read_text())
    # The directory as it is when the reply was lost.
    (work / "n2/node.json").unlink()
    (work / "n2/node.key").rename(work / "n2/joining")
    join(cluster, token, "n2")
    assert cluster.get("n1", "/v1/cluster/tokens")[1][0]["nodes"] == ["n2"]

    request = {key: identity[key] for key in ("node", "name", "peerAddress", "apiAddress")}
    request |= {"token": token.split(".")[1], "secret": token.split(".")[2], "version": cluster.run("--version")}
    request["certificateRequest"] = cluster.execute("openssl", "req", "-new", "-key", work / "n1/node.key", "-subj", "/CN=n2")
    status, reply = cluster.request("n1", "POST", "/v1/cluster/join", request)
    assert status == 422 and "derived" in str(reply)

    cluster.ask("n1", "cluster", "token", "--delete", token)
    assert "doesn't belong to this cluster" in join(cluster, token, "n3", status=1)


def test_if_needed_accepts_only_the_same_node(cluster):
    def init(name, *options, status=0):
        return selvage(cluster, "cluster", "init", "--if-needed", "--json", *cluster.place(name), *options, status=status)

    first = json.loads(init("n1"))
    assert first["changed"] and json.loads(init("n1")) == first | {"changed": False}
    for option in ["--name", "x"], ["--address", "127.0.0.2"], ["--api-port", "9"], ["--cluster", "x"], ["--encrypt"]:
        assert option[0] in init("n1", *option, status=1)
    cluster.start("n1")
    token = cluster.ask("n1", "cluster", "token", "--uses", "5", "--role", "learner")
    assert [json.loads(join(cluster, token, "n2", "--if-needed", "--json"))["changed"] for _ in range(2)] == [True, False]
    assert "already belongs" in join(cluster, token, "n2", status=1)
    assert "instead of bootstrapping it" in init("n2", status=1)
    init("other")
    assert "another cluster" in join(cluster, token, "other", "--if-needed", status=1)

    cluster.ask("n1", "cluster", "remove", "n2")
    assert "was removed" in join(cluster, token, "n2", "--if-needed", status=1)
    assert "doesn't belong to this cluster" in join(cluster, token, "n3", status=1)


def test_join_retries_until_the_cluster_is_back(cluster, work):
    cluster.up()
    token = cluster.ask("n1", "cluster", "token")
    cluster.kill("n1")
    join(cluster, token, "n3", "--retry", "1s", status=1)
    with ThreadPoolExecutor() as pool:
        joined = pool.submit(join, cluster, token, "n2", "--retry", "1m")
        wait_until((work / "n2").exists, "the first attempt")
        cluster.start("n1")
    assert "n2 joined" in joined.result()


def test_the_default_address_follows_the_routes(cluster, work):
    def address(name, *command):
        cluster.run("cluster", *command, "--name", name, "--data", work / name, "--tunnel-address", "none")
        return json.loads((work / name / "node.json").read_text())["peerAddress"]

    assert "no usable one" in selvage(cluster, "cluster", "init", "--data", work / "a", status=64)
    cluster.execute("sh", "-ec", "ip link add eth0 up type veth peer name eth1; ip link set eth1 up; ip address add 192.0.2.1/24 dev eth0")
    assert address("a", "init") == "192.0.2.1:7420"
    cluster.execute("ip", "address", "add", "198.51.100.1/24", "dev", "eth1")
    assert "198.51.100.1 on eth1" in selvage(cluster, "cluster", "init", "--data", work / "b", status=64)
    cluster.execute("ip", "route", "add", "default", "via", "198.51.100.254")
    assert address("b", "init") == "198.51.100.1:7420"
    cluster.start("a")
    assert address("c", "join", cluster.ask("a", "cluster", "token"), "--peer-port", "7430", "--api-port", "7431") == "192.0.2.1:7430"


def test_help_does_not_depend_on_the_hostname(cluster):
    assert "(default: the name of the host)" in " ".join(cluster.run("cluster", "init", "--help").split())


def test_a_cluster_is_recovered_from_an_automatic_snapshot(cluster, work):
    def current_snapshot():
        file = max(work.glob("n1/snapshots/*.snap"), default=None)
        return file and int(json.loads(cluster.run("cluster", "snapshot", "inspect", file, "--json"))["revision"]) >= revision and file

    cluster.up(flags=["--snapshot-seconds", "1"])
    cluster.join("n2", "n1", "--role", "learner")
    revision = cluster.request("n1", "POST", "/v1/apply", {"tenants": {"shop": {"bridges": {"lan": {"ports": ["vm"]}}}}})[1]["revision"]
    before = cluster.ask("n1", "export")
    backup = Path(shutil.copy(wait_until(current_snapshot, "a snapshot with the change"), work))
    assert backup.stat().st_mode & 0o777 == 0o600 and not (work / "n2/snapshots").exists()
    for name in "n1", "n2":
        cluster.kill(name)
        shutil.rmtree(work / name)

    subprocess.run([cluster.binary, "cluster", "snapshot", "restore", "-", *cluster.place("n1")], input=backup.read_bytes(), check=True)
    cluster.start("n1")
    cluster.join("n2", "n1")
    cluster.wait_until_ready("n2")
    assert cluster.ask("n2", "export") == before

    piped = subprocess.check_output([cluster.binary, "cluster", "snapshot", "save", "-", "--socket", cluster.socket("n2")], cwd=work)
    assert b"n1, n2" in subprocess.check_output([cluster.binary, "cluster", "snapshot", "inspect", "-"], input=piped)


def test_a_failed_snapshot_raises_an_alarm_until_one_succeeds(cluster, work):
    def has_alarm():
        return "daily snapshot" in cluster.ask("n1", "status", "--json")

    (work / "n1").mkdir()
    (work / "n1/snapshots").touch()
    cluster.up(flags=["--snapshot-seconds", "1"])
    wait_until(has_alarm, "the alarm")
    (work / "n1/snapshots").unlink()
    wait_until(lambda: not has_alarm(), "the end of the alarm")
