#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Opens what nodes of released versions stored, and compares what the API answers with what the release answered.

    released.py BINARY [DIRECTORY]

DIRECTORY has the files of one release, as Tests/Compatibility/Fixtures/write.py writes them; without it all releases are opened.
"""
import json
import os
import pathlib
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import time

from cluster import Cluster, Refused, wait_for

FIXTURES = pathlib.Path(__file__).resolve().parents[2] / "Compatibility" / "Fixtures"
RELEASES = FIXTURES.parents[2] / "RELEASES"
# Fields of /v1/cluster that are about the running node, not about stored data.
VOLATILE = {
    "term", "lastIndex", "firstIndex", "commitIndex", "appliedIndex", "digest", "writeMedianMilliseconds",
    "writeP99Milliseconds", "leaderlessSeconds", "droppedFrames", "refusedConnections", "refusals", "alarms",
    # ... and of its nodes.
    "status", "version", "matchIndex", "lastContactSeconds", "replication", "problem", "certificateExpires", "gossip",
    "gossipSeconds",
}
passed = 0


def check(what, problems=()):
    global passed
    if problems:
        raise AssertionError("\n    ".join([f"{what}: {len(problems)} differences", *problems[:20]]))
    passed += 1
    print(f"ok      {what}", flush=True)


def isolate():
    """Runs the script again in a network namespace: the nodes of a fixture keep their ports, and reach nobody."""
    if "SELVAGE_ISOLATED" not in os.environ:
        os.environ["SELVAGE_ISOLATED"] = "1"
        os.execvp("unshare", ["unshare", *["--user", "--map-root-user"] * (os.getuid() != 0), "--net", sys.executable, *sys.argv])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def recorded_answer(file):
    """What a release answered. The history describes stored changes by manifest keys, one of which 0.8 has renamed."""
    return json.loads(file.read_text().replace('"floatingAddresses ', '"floatingIPs '))


def same_page(path, recorded):
    """The request for a recorded answer. The history has grown since, at least by the migration."""
    return f"{path}?before={recorded[0]['revision'] + 1}" if path == "/v1/history" else path


def by_name(items):
    """Items of a list by name, or by place where they have none."""
    return {item.get("name", at) if isinstance(item, dict) else at: item for at, item in enumerate(items)}


def differences(recorded, found, place, ignored=()):
    """Lists what is missing, changed or, in lists, new. Later versions may add fields."""
    if isinstance(recorded, dict) and isinstance(found, dict):
        return [line for key, value in recorded.items() if key not in ignored for line in (
            differences(value, found[key], f"{place}.{key}", ignored) if key in found else [f"{place}.{key} is missing"])]
    if isinstance(recorded, list) and isinstance(found, list):
        old, new = by_name(recorded), by_name(found)
        return differences(old, new, place, ignored) + [f"{place}.{name} is new" for name in new if name not in old]
    return [] if recorded == found else [f"{place} was {json.dumps(recorded)[:200]}, is {json.dumps(found)[:200]}"]


def compare(c, node, release, of_cluster):
    """Compares the lists of objects, or what is recorded of the cluster itself."""
    answers = release / "v1"
    files = [file for file in sorted(answers.rglob("*.json")) if str(file.relative_to(answers)).startswith("cluster") == of_cluster]
    assert files, f"{release}: no answers are recorded"
    problems = []
    for file in files:
        path = f"/{file.relative_to(release).with_suffix('')}"
        recorded = recorded_answer(file)
        status, found = c.get(node, same_page(path, recorded))
        if status != 200:
            problems.append(f"{path}: status {status}")
            continue
        if path == "/v1/cluster/clients":
            # Client certificates last 825 days at most, and expired ones aren't listed.
            recorded = [client for client in recorded if client["expires"] > time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())]
        problems += differences(recorded, found, path, VOLATILE if path == "/v1/cluster" else ())
    return problems


def manifest_problems(c, node, manifest):
    """What applying a manifest would change."""
    try:
        c.ask(node, "diff", str(manifest))
        return []
    except Refused as refusal:
        return refusal.text.splitlines()


def tunnel_problems(c, node):
    """What a manifest without `tunnel` changes of how hosts reach each other."""
    before = c.get(node, "/v1/zones")[1]["items"]
    manifest = f"{c.directory}/silent.yaml"
    pathlib.Path(manifest).write_text("tenants: { silent: { bridges: { web: {} } } }\n")
    c.ask(node, "apply", manifest)
    return differences(before, c.get(node, "/v1/zones")[1]["items"], "/v1/zones")


def start(c, name, *options):
    try:
        c.start(name, *options)
        wait_for(lambda: c.get(name, "/readyz")[0] == 200, 20, f"{name} is ready")
    except AssertionError as error:
        raise AssertionError(f"{error}; its log:\n{c.log(name)}") from None


def rows_known(binary, journal):
    """Rows by kind that a new node knows after reading a journal, as if its rows had been written this moment."""
    while True:
        with tempfile.TemporaryDirectory(prefix="selvage-journal-") as directory:
            c = Cluster(binary, directory)
            c.run("cluster", "init", *c.place("reader"))
            copy = f"{c.data('reader')}/flowstate.db"
            shutil.copy(journal, copy)
            began = time.clock_gettime(time.CLOCK_BOOTTIME)
            database = sqlite3.connect(copy)
            boot = open("/proc/sys/kernel/random/boot_id").read().strip()
            database.execute("UPDATE clock SET boot = ?, offset = ?", (boot, int((time.time() - began) * 1000)))
            for table, in database.execute("SELECT name FROM sqlite_schema WHERE name GLOB 'bucket_*'").fetchall():
                database.execute(f"UPDATE {table} SET at = ?", (int(began * 1000),))
            database.commit()
            database.close()
            try:
                c.start("reader")
                kinds = c.get("reader", "/v1/node/replication")[1]["kinds"]
            finally:
                c.stop()
            # Closed connections are forgotten after ten seconds: a machine that took half of that is asked again.
            if time.clock_gettime(time.CLOCK_BOOTTIME) - began < 5:
                return {kind["kind"]: sum(kind["origins"].values()) for kind in kinds}


def node_of(release, directory, without=()):
    """The directory of the release's node, as the node left it."""
    name = json.loads((release / "node" / "node.json").read_text())["name"]
    shutil.copytree(release / "node", f"{directory}/{name}")
    for file in ("log.db", "state.db", "flowstate.db"):
        if file not in without:
            shutil.copy(release / file, f"{directory}/{name}/{file}")
    return name


def open_release(binary, release):
    version = release.name
    directories = ((f"{version}: the node's directory", ()), (f"{version}: the log without the state", ("state.db",)))
    for what, without in directories:
        with tempfile.TemporaryDirectory(prefix="selvage-released-") as directory:
            name = node_of(release, directory, without)
            c = Cluster(binary, directory)
            try:
                start(c, name)
                check(f"{what} has all objects", compare(c, name, release, of_cluster=False))
                check(f"{what} has nodes, tokens, keys and authorities", compare(c, name, release, of_cluster=True))
                check(f"{what} is what the exported manifest draws", manifest_problems(c, name, release / "export.yaml"))
                check(f"{what} keeps its tunnels when a manifest says none", tunnel_problems(c, name))
                aside = [file for file in os.listdir(c.data(name)) if "corrupt" in file]
                check(f"{what} is read whole", [f"{file} was set aside" for file in aside])
            finally:
                c.stop()
    with tempfile.TemporaryDirectory(prefix="selvage-released-") as directory:
        c = Cluster(binary, directory)
        try:
            c.run("cluster", "snapshot", "restore", str(release / "snapshot.snap"), *c.place(name))
            start(c, name)
            wait_for(lambda: c.status(name)["format"] >= 16, 20, "the migration")
            check(f"{version}: the snapshot has all objects", compare(c, name, release, of_cluster=False))
            check(f"{version}: the snapshot is what the exported manifest draws", manifest_problems(c, name, release / "export.yaml"))
        finally:
            c.stop()
    recorded = json.loads((release / "rows.json").read_text())["known"]
    known = rows_known(binary, release / "flowstate.db")
    check(f"{version}: the journal of flow state is understood", differences(recorded, known, "rows"))


def main():
    isolate()
    binary = os.path.abspath(sys.argv[1])
    releases = [pathlib.Path(path).resolve() for path in sys.argv[2:]] or [
        FIXTURES / line.split()[0] for line in RELEASES.read_text().splitlines() if line[:1].isdigit()]
    assert releases, f"{RELEASES} has no release"
    for release in releases:
        open_release(binary, release)
    print(f"{passed} passed, 0 failed")


if __name__ == "__main__":
    main()
