#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Writes the data directories of three voters of a release, as a power cut leaves them. test_stored_clusters.py opens them.

    write_voters.py BINARY DIRECTORY        as in: write_voters.py selvage-0.3.0 Tests/Compatibility/Fixtures/0.3.0/voters

A node makes its log durable at once, and its applied state later. So each voter gets the state.db that it had after another round
of changes, and log entries that this state lacks. n3 also misses the last round in its log.

    n1/, n2/, n3/           the data directories, with keys of this test only
    answers.json            what the release's API answered after the last round, by path
    export.yaml             what `selvage export` printed then
"""
import json
import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path
from typing import Any

from write import Cluster, fold, isolate, start, wait_for

VOTERS = ["n1", "n2", "n3"]
LISTS = ["bridges", "routers", "ports", "address-groups", "security-groups", "pools", "hosts", "zones", "cluster/keys", "history"]


def manifest(rounds: int) -> dict[str, Any]:
    """Each round creates a bridge, deletes a port, and updates a router, an address group and a pool."""
    bridges = {
        f"b{number}": {"subnet": f"10.0.{number}.0/24", "ports": {"vm": {"address": f"10.0.{number}.11/24", "security": "web"}}}
        for number in range(1, rounds + 1)}
    bridges[f"b{rounds}"]["ports"]["temporary"] = {}
    return {"tenants": {"acme": {
        "bridges": bridges,
        "routers": {"gw": {"links": [{"bridge": name} for name in bridges]}},
        "addressGroups": {"office": [f"192.0.2.{2 * number}" for number in range(1, rounds + 1)]},
        "securityGroups": {"web": {"in": [{"protocol": "tcp", "port": 80, "addressGroup": "office"}]}},
        "pools": {"www": {"members": [f"10.0.{number}.11" for number in range(1, rounds + 1)]}}}}}


def change(cluster: Cluster, number: int) -> None:
    """Makes a round of changes, and returns when the running nodes have applied it."""
    file = Path(cluster.directory, "net.yaml")
    file.write_text(json.dumps(manifest(number)))
    cluster.ask("n1", "apply", file)
    cluster.ask("n1", "cluster", "keys", "create", f"key{number}")
    # A refused change is a log entry too.
    outdated = {
        "preconditions": [{"kind": "bridge", "name": "acme/b1", "revision": 1}],
        "operations": [{"kind": "bridge", "name": "acme/refused", "action": "put", "bridge": {}}]}
    assert cluster.request("n1", "POST", "/v1/transactions", outdated)[0] == 409
    index = cluster.status("n1")["appliedIndex"]
    wait_for(lambda: all(cluster.status(name)["appliedIndex"] >= index for name in cluster.processes), 60, "the replication")


def stop(cluster: Cluster, name: str) -> None:
    """Stops a node gracefully, so that its state.db has all that it has applied."""
    process = cluster.processes.pop(name)
    process.send_signal(signal.SIGTERM)
    process.wait(60)


def record(cluster: Cluster, directory: Path) -> None:
    cluster.run("cluster", "init", *cluster.place("n1"), "--cluster", "fixture")
    start(cluster, "n1")
    for name in VOTERS[1:]:
        cluster.join(name, "n1")
    wait_for(lambda: list(cluster.roles("n1").values()) == ["voter"] * 3, 60, "three voters")
    wait_for(lambda: all(list(Path(cluster.data(name)).glob("authority-*.key")) for name in VOTERS), 60, "the CA's key on all voters")

    for number, name in enumerate(VOTERS, 1):
        change(cluster, number)
        stop(cluster, name)
        (directory / name).mkdir(parents=True)
        fold(f"{cluster.data(name)}/state.db", directory / name / "state.db")
        start(cluster, name)
        wait_for(lambda: all(cluster.get(node, "/readyz")[0] == 200 for node in VOTERS), 60, "a leader")
    change(cluster, 4)
    if cluster.leader() != "n1":
        cluster.ask("n1", "cluster", "transfer", "n1")
    cluster.kill("n3")
    change(cluster, 5)

    paths = cluster.get("n1", "/v1/openapi.json")[1]["paths"]
    answers = {path: cluster.get("n1", path)[1] for name in LISTS if (path := f"/v1/{name}") in paths}
    (directory / "answers.json").write_text(json.dumps(answers, sort_keys=True) + "\n")
    (directory / "export.yaml").write_text(cluster.ask("n1", "export") + "\n")
    cluster.stop()
    for name in VOTERS:
        fold(f"{cluster.data(name)}/log.db", directory / name / "log.db")
        for file in Path(cluster.data(name)).iterdir():
            if file.is_file() and ".db" not in file.name:
                shutil.copy(file, directory / name)


def main() -> None:
    isolate()
    with tempfile.TemporaryDirectory(prefix="selvage-fixture-") as work:
        cluster = Cluster(os.path.abspath(sys.argv[1]), work)
        try:
            record(cluster, Path(sys.argv[2]).resolve())
        finally:
            cluster.stop()


if __name__ == "__main__":
    main()
