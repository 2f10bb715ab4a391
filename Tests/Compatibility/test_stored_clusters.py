"""Stopped clusters and snapshots of every release open with all their data, and are migrated to a format that this version works in."""

import shlex
import shutil
import sqlite3
import struct
from contextlib import closing
from pathlib import Path

from harness.nodes import IsolatedCluster
from harness.processes import run
from harness.scripts import released_binary
from harness.settings import BINARY, RELEASES, SYSTEM
from harness.waiting import wait_until
from pytest import mark, param
from released import differences, recorded_answer, same_page

pytestmark = mark.compatibility
FIXTURES = Path(__file__).parent / "Fixtures"
VOTERS = ["n1", "n2", "n3"]
# The formats of the releases whose data is migrated, and the format that it gets.
FORMATS = {"0.2.0": 2, "0.3.0": 4, "0.4.0": 9, "0.5.0": 14, "0.6.0": 15}
MIGRATED = 16


def releases(in_ci: str | None = None) -> list:
    return [param(version, marks=mark.quick if version == in_ci else mark.long) for version in RELEASES]


def query(file: Path, statement: str):
    with closing(sqlite3.connect(f"file:{file}?immutable=1", uri=True)) as database:
        return database.execute(statement).fetchone()[0]


def copy_voters(cluster: IsolatedCluster, version: str) -> None:
    """Copies the data directories that write_voters.py wrote, and checks that each voter has other entries left to apply."""
    applied, logged = [], []
    for name in VOTERS:
        data = Path(shutil.copytree(FIXTURES / version / "voters" / name, cluster.data(name)))
        # The row has its format, a term and an index.
        applied.append(struct.unpack_from("!BQQ", query(data / "state.db", "SELECT data FROM rows WHERE kind = 0"))[2])
        logged.append(query(data / "log.db", "SELECT max(idx) FROM log"))
        assert not query(data / "state.db", "SELECT count(*) FROM rows WHERE name = 'bridge acme/b4'")
    assert applied[0] < applied[1] < applied[2] < logged[2] < min(logged[:2])


def start(cluster: IsolatedCluster, names: list[str]) -> None:
    for name in names:
        cluster.start(name)
    for name in names:
        cluster.wait_until_ready(name)


def format_alarms(cluster: IsolatedCluster, name: str) -> list[str]:
    return [alarm for alarm in cluster.status(name)["alarms"] if "the cluster's data has format" in alarm]


def await_migration(cluster: IsolatedCluster) -> None:
    for name in cluster.processes:
        wait_until(lambda name=name: cluster.status(name)["format"] >= MIGRATED, f"the migration on {name}")
        wait_until(lambda name=name: not format_alarms(cluster, name), f"the end of the alarm on {name}")


def check_data(cluster: IsolatedCluster, version: str) -> None:
    """Every node answers as the release did, and all have the same state."""
    def digests() -> set[str] | None:
        statuses = [cluster.status(name) for name in cluster.processes]
        is_settled = len({status[key] for status in statuses for key in ("appliedIndex", "lastIndex")}) == 1
        return {status["digest"] for status in statuses} if is_settled else None

    assert len(wait_until(digests, "the same applied index on all nodes")) == 1
    voters = FIXTURES / version / "voters"
    for name in cluster.processes:
        for path, recorded in recorded_answer(voters / "answers.json").items():
            status, found = cluster.get(name, same_page(path, recorded))
            assert status == 200, found
            if "items" in recorded:
                # A page also has the cluster's revision, which the migration raises.
                recorded, found = recorded["items"], found["items"]
            assert differences(recorded, found, path) == [], name
        cluster.ask(name, "diff", voters / "export.yaml")


def check_new_features(cluster: IsolatedCluster, name: str) -> None:
    """Rules by DNS name need format 16."""
    manifest = "tenants: { later: { securityGroups: { mirror: { out: [{ domains: mirror.example }] } } } }"
    status, reply = cluster.request(name, "POST", "/v1/apply", manifest)
    assert status == 200, reply


@mark.parametrize("version", releases(in_ci="0.6.0"))
def test_three_voters(cluster, version):
    copy_voters(cluster, version)
    start(cluster, VOTERS)
    await_migration(cluster)
    check_data(cluster, version)
    check_new_features(cluster, "n3")
    backups = list(Path(cluster.directory).glob("n?/snapshots/before-migration.snap"))
    assert bool(backups) == (version in FORMATS)


@mark.parametrize("version", releases(in_ci="0.2.0"))
def test_one_voter_is_lost(cluster, version):
    """n1 was the leader, so only n2 has the last changes."""
    copy_voters(cluster, version)
    start(cluster, ["n2", "n3"])
    check_data(cluster, version)
    if version in FORMATS:
        for name in cluster.processes:
            wait_until(lambda name=name: any(
                f"because n1 runs version {version}:" in alarm and "selvage cluster remove n1" in alarm
                for alarm in format_alarms(cluster, name)), f"the alarm on {name}")
            assert cluster.status(name)["format"] == FORMATS[version]

    cluster.ask("n3", "cluster", "remove", "n1", "--yes")
    await_migration(cluster)
    assert cluster.roles("n3") == {"n2": "voter", "n3": "voter"}
    check_data(cluster, version)
    check_new_features(cluster, "n3")


@mark.long
@mark.needs("cc")
@mark.parametrize("version", RELEASES)
@mark.parametrize("test", [test_three_voters, test_one_voter_is_lost], ids=["whole", "lost"])
def test_after_all_certificates_have_expired(cluster, work, test, version):
    """The CA lasts ten years. This also shows that the other tests will pass when the fixtures are that old."""
    run("cc", "-shared", "-fPIC", "-o", work / "time.so", SYSTEM / "Cluster/shifted-time.c")
    (work / "shift").write_bytes(struct.pack("q", 11 * 365 * 86400))
    command = ["env", f"LD_PRELOAD={work}/time.so", f"SHIFTED_TIME={work}/shift", str(BINARY)]
    (work / "later").write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
    (work / "later").chmod(0o755)
    cluster.use_binary(work / "later")
    test(cluster, version)


@mark.long
def test_the_last_release_in_an_old_format(cluster):
    """Up to 0.7.0, a cluster kept its format until an operator ran `cluster upgrade`."""
    copy_voters(cluster, "0.2.0")
    cluster.use_binary(released_binary("0.7.0"))
    start(cluster, VOTERS)
    wait_until(lambda: {node["version"] for node in cluster.status("n1")["nodes"]} == {"0.7.0"}, "the nodes' versions")
    assert cluster.status("n1")["format"] == FORMATS["0.2.0"]
    cluster.use_binary()
    cluster.restart("n3")
    await_migration(cluster)
    check_data(cluster, "0.2.0")


@mark.long
@mark.parametrize("snapshot", sorted(FIXTURES.glob("snapshot-*.snap")), ids=lambda path: path.stem)
def test_snapshot_of_a_format(cluster, snapshot):
    """CompatibilityTests checks what these snapshots hold, and test_stored_data restores those of the releases."""
    def objects() -> dict[str, bytes]:
        with closing(sqlite3.connect(f"{cluster.data('restored')}/state.db")) as database:
            return dict(database.execute("SELECT name, data FROM rows WHERE kind = 3"))

    cluster.run("cluster", "snapshot", "restore", snapshot, *cluster.place("restored"))
    before = objects()
    start(cluster, ["restored"])
    await_migration(cluster)
    check_new_features(cluster, "restored")
    node = cluster.processes.pop("restored")
    node.terminate()
    assert node.wait(60) == 0
    after = objects()
    assert "security group later/mirror" in after
    assert before and [name for name, row in before.items() if after.get(name) != row] == []
