#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Writes the files that nodes of a release store, and what the release answers about them. Later versions have to open them:
ReleasedDataTests, ReleasedJournalTests and Tests/System/Cluster/released.py do.

    write.py BINARY DIRECTORY        as in: write.py selvage-0.3.0 Tests/Compatibility/Fixtures/0.3.0

objects.yaml has what is drawn, traffic.yaml the lab that the journal of flow state comes from. A kind, field, value or format that
the release knows and the files lack is an error: add it to objects.yaml. Takes three minutes; needs the packages of `make test-system`.

    log.db, state.db        the node's log and applied state, after it was stopped
    snapshot.snap           as `selvage cluster snapshot save` writes it; nodes send each other the same
    flowstate.db            the journal of flow state of a host in the lab
    rows.json               its rows by kind: written to the file, and known to a node that read it
    reattachments           a binding that a host of another cluster made without a quorum
    node/                   the node's other files: identity, certificate, keys (of this test only)
    export.yaml, v1/        what `selvage export` and the lists of the API answered

write_voters.py adds voters/.
"""
import concurrent.futures
import json
import os
import pathlib
import shutil
import signal
import sqlite3
import subprocess
import sys
import tempfile
import time

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent.parent / "System/Cluster"))

from cluster import Cluster, Refused, wait_for  # noqa: E402
from released import isolate, rows_known, start  # noqa: E402

# Releases up to 0.3.0 do not start with an expired certificate: this one holds until its authority ends, ten years after the files were written.
TEN_YEARS = str(3650 * 86400)
# Formats by kind of object, see Sources/Model/Topology/Frozen. The number of a kind is its code in the database.
# Ports that a manifest binds have format 14. The files of 0.2.0 have the same ports in formats 7 to 12.
FORMATS = {
    1: ("bridge", {1, 2, 3, 4, 5, 6, 15}), 2: ("router", {1, 2, 3, 4, 5, 13, 15}), 3: ("port", {1, 2, 3, 5, 14, 15}),
    4: ("host", {1, 2, 15}), 5: ("zone", {1, 15}), 6: ("chain", {1, 15}), 7: ("port group", {1, 4, 15}), 8: ("address group", {1, 15}),
    9: ("security group", {1, 15}), 10: ("tenant", {1}), 11: ("pool", {1, 2, 14, 15}), 12: ("mirror", {1, 2, 15}),
    13: ("resource of Neutron", {15}), 14: ("tenant default", {15}), 15: ("expectation", {15}), 16: ("protection", {15}),
    17: ("VIP", {15}), 18: ("Kubernetes cluster", {15}), 19: ("cluster setting", {15}),
}
# Kinds of rows of state.db, see RowKey in Sources/Cluster/Store/State/ClusterState+Rows.swift.
ROWS = {
    0: "position", 1: "counters", 2: "cluster", 3: "object", 4: "node", 5: "removed node", 6: "token", 7: "authority", 8: "key",
    9: "session", 10: "lease", 11: "answer", 12: "state key", 13: "client certificate", 14: "known secrets", 15: "change", 16: "trial",
    17: "keys of a node",
}
# Conditions of rules, which the API describes by no list. All but the last four can be inverted.
CONDITIONS = (
    "inPort outPort inPortGroup outPortGroup ingressPortGroup traversed etherType vlan sourceMac destinationMac protocol source "
    "destination sourceGroup destinationGroup dscp sourcePort destinationPort icmp tcpFlags fragment state direction sender").split()
CONDITION_VALUES = {
    "fragment": {"any", "unfragmented", "header", "nonheader"}, "state": {"new", "established", "related", "invalid"},
    "direction": {"forward", "return"}, "sender": {"same-host", "same-port"}}
ACTIONS = {"accept", "drop", "reject", "return", "continue", "log", "jump", "dnat", "snat", "masquerade"}
# Described by the API, and in none of its answers: a default, or a step that passes within seconds.
UNSAID = {
    "ports.daemon: bird", "routers.near: False", "routers.outside: none", "routers.publish.protocol: tcp", "bridges.novaMetadata: False",
    "zones.encrypt: False", "zones.encryption: off", "zones.encryption: accepting", "zones.encryption: sending",
    "pools.locality: any", "pools.members.leaving: False", "vip-objects.announce: False", "vip-objects.publish: False",
    "kubernetes-clusters.kubernetes.retired: False", "kubernetes-clusters.kubernetes.dedicatedHosts: False",
    "kubernetes-clusters.kubernetes.restrictLearners: False", "hosts.drained: False", "protections.strict: False",
    "cluster-settings.restrictWorkers: False"}
# Lists of the API that are not about stored data.
NOT_STORED = (
    "/v1/node/", "/v1/watch", "/v1/openapi.json", "/v1/cluster/snapshot", "/v1/export", "/v1/interfaces", "/v1/capture", "/v1/leases",
    "/v1/map", "/v1/observe", "/v1/overview", "/v1/port-status", "/v1/reach", "/v1/routes", "/v1/rule-counts", "/v1/search",
    "/v1/session", "/v1/traffic", "/v1/vips", "/v1/workloads", "/v1/published", "/v1/history/latest", "/v1/suggest")
# Joins a group of each family and stays in it.
JOIN = """
import socket, struct, time
number = socket.if_nametoindex("eth0")
v4, v6 = socket.socket(socket.AF_INET, socket.SOCK_DGRAM), socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
v4.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton("239.1.1.1") + bytes(4) + struct.pack("@i", number))
v6.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, socket.inet_pton(socket.AF_INET6, "ff15::1") + struct.pack("@I", number))
time.sleep(120)
"""
LISTEN = """
import socket, time
server = socket.create_server(("::", 22), family=socket.AF_INET6, dualstack_ipv6=True)
print(flush=True)
time.sleep(120)
"""
# Tells each client its source port after SNAT.
REFLECT = """
import socket
server = socket.create_server(("::", 81), family=socket.AF_INET6, dualstack_ipv6=True)
print(flush=True)
while True:
    connection, client = server.accept()
    connection.send(b"%d" % client[1])
    connection.close()
"""
# Holds connections whose conntrack entries get records. Opens others through SNAT until the workload has outgrown its lent blocks,
# and has a loan, which maps source ports one to one.
BUSY = """
import socket, time
held = [socket.create_connection((address, 22)) for address in ("10.0.2.13", "fd00:2::13")]
for address in "198.51.100.10", "2001:db8:ffff::10":
    on_loan = 0
    while on_loan < 30:
        with socket.create_connection((address, 81), timeout=60) as client:
            port = int(client.recv(10))
            on_loan += port >= 33280 and (port ^ client.getsockname()[1]) & 0x3FE == 0
            client.recv(1)
print(flush=True)
time.sleep(120)
"""
# The upstream DNS server of the bridge shop/clients.
DNSMASQ = "dnsmasq -k -C /dev/null -u root -g root --pid-file -h -R -z -a 192.0.2.1 -T 3600".split()
MIRROR = "deb.mirror.example"


def fold(source, target):
    """Copies a database with its write-ahead log into one file."""
    with tempfile.TemporaryDirectory() as directory:
        copy = f"{directory}/copy.db"
        shutil.copy(source, copy)
        if os.path.exists(f"{source}-wal"):
            shutil.copy(f"{source}-wal", f"{copy}-wal")
        database = sqlite3.connect(copy, isolation_level=None)
        database.execute("VACUUM")
        assert database.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0] == 0
        database.close()
        shutil.copy(copy, target)


# The journal of flow state.

def written(journal):
    """Rows by kind, and the families of their addresses."""
    counts, families = {}, {}
    database = sqlite3.connect(f"file:{journal}?immutable=1", uri=True)
    for kind, source in database.execute("SELECT kind, source FROM rows"):
        counts[kind] = counts.get(kind, 0) + 1
        families.setdefault(kind, set()).add(":" in (source or ""))
    database.close()
    return counts, families


def record_journal(binary, directory):
    lab = f"fixture-{os.getpid()}"

    def run(*arguments, check=True):
        command = [binary, *arguments, "--lab", lab]
        return subprocess.run(command, check=check, capture_output=True, text=True, stdin=subprocess.DEVNULL).stdout

    def execute(machine, *command):
        return [binary, "lab", "exec", "--lab", lab, machine, "--", *command]

    runtime = os.environ.get("XDG_RUNTIME_DIR", "/run")
    bases = [f"/run/selvage-labs/{lab}", f"{runtime}/selvage-labs/{lab}", f"/tmp/selvage-labs-{os.getuid()}/{lab}"]
    programs = []
    with tempfile.TemporaryDirectory(prefix="selvage-lab-") as work:
        script = pathlib.Path(work, "script")
        script.write_text("#!/bin/sh\nexit 0\n")
        script.chmod(0o755)
        os.chmod(work, 0o755)
        try:
            subprocess.run([binary, "lab", "up", str(HERE / "traffic.yaml"), "--lab", lab], check=True)
            programs.append(subprocess.Popen(execute("shop/web/www", sys.executable, "-c", JOIN)))
            for family in ("-4", "-6"):
                files = ["-cf", "/dev/null", "-lf", f"{work}/leases{family}", "-pf", f"{work}/pid{family}"]
                subprocess.run(execute("shop/web/guest", "dhclient", family, "-1", "-sf", str(script), *files, "eth0"), check=True)

            programs.append(subprocess.Popen(execute("h1", *DNSMASQ, f"--host-record={MIRROR},198.51.100.10,2001:db8:ffff::10")))
            for kind in "A", "AAAA":
                lookup = execute("shop/clients/sandbox", "dig", "+short", "@10.0.2.1", MIRROR, kind)
                wait_for(lambda: subprocess.run(lookup, capture_output=True).stdout[:1].isdigit(), 30, f"an {kind} record")

            for machine, source in ("shop/clients/guarded", LISTEN), ("outside", REFLECT), ("shop/clients/busy", BUSY):
                programs.append(subprocess.Popen(execute(machine, sys.executable, "-c", source), stdout=subprocess.PIPE))
                assert programs[-1].stdout.readline(), f"the program in {machine} failed"
            # The journal records that the flow state of this bridge has ended.
            run("delete", "bridge", "shop/gone", "--wait")

            def is_complete():
                kinds = json.loads(run("state", "peers", "--json"))["h1"]["kinds"]
                return all(sum(kind["origins"].values()) > (kind["kind"] == "group") for kind in kinds)

            wait_for(is_complete, 20, "a row of each kind")
            time.sleep(1)  # The journal is written ten times a second.
            run("lab", "kill", "h1")
            base = next(base for base in bases if os.path.exists(base))
            fold(f"{base}/h1.data/flowstate.db", directory / "flowstate.db")
        finally:
            run("lab", "down", check=False)
            for program in programs:
                program.kill()
                program.wait()
    counts, families = written(directory / "flowstate.db")
    for kind in ("connection", "translation", "neighbor", "affinity", "lease", "group", "route", "entry", "loan", "block", "name"):
        assert families.get(kind) == {False, True}, f"{kind} rows are not of both IPv4 and IPv6"
    assert counts.get("station") and counts.get("health"), "no station or health rows"
    database = sqlite3.connect(f"file:{directory}/flowstate.db?immutable=1", uri=True)
    assert database.execute("SELECT * FROM ended").fetchall(), "no ended flow state"
    database.close()


# The cluster.

def connect_machines(c):
    """Stores what manifests don't have: a container's settings, a learned MAC, and resources of Neutron."""
    container = {
        "owner": "cni", "host": "h1", "interface": "sv1", "keep": 60, "next": {"host": "h2", "interface": "sv1"},
        "addresses": ["10.0.1.60/24"], "container": "0123456789ab",
        "published": [{"protocol": "udp", "address": "192.0.2.1", "port": 53, "target": 5353},
                      {"protocol": "tcp", "port": 80, "target": 8080, "count": 2}, {"protocol": "sctp", "port": 5000, "target": 5000}]}
    answer = c.request("n1", "PUT", "/v1/ports/acme/web/container", container)
    assert answer[0] == 201, answer

    for command in ("link add tap9 type veth peer name machine address 52:54:00:00:00:09", "link set tap9 up", "link set machine up"):
        subprocess.run(["ip", *command.split()], check=True)
    assert c.request("n1", "PUT", "/v1/ports/acme/web/guest", {"addresses": ["10.0.1.61/24"]})[0] == 201
    c.ask("n1", "bind", "acme/web/guest", "n1", "tap9", "--wait")

    def is_learned():
        subprocess.run(["arping", "-q", "-D", "-c", "1", "-w", "1", "-I", "machine", "10.0.1.61"], check=False)
        return c.get("n1", "/v1/ports/acme/web/guest")[1]["macSource"] == "learned"

    wait_for(is_learned, 30, "a learned MAC")
    # Snapshots hold DHCP leases.
    files = ["-cf", "/dev/null", "-lf", f"{c.directory}/leases", "-pf", f"{c.directory}/dhclient"]
    subprocess.run(["ip", "link", "add", "tap8", "up", "type", "veth", "peer", "name", "leased"], check=True)
    subprocess.run(["ip", "link", "set", "leased", "up"], check=True)
    assert c.request("n1", "PUT", "/v1/ports/acme/web/leased", {})[0] == 201
    c.ask("n1", "bind", "acme/web/leased", "n1", "tap8", "--wait")
    with subprocess.Popen(["dhclient", "-d", "-sf", "/bin/true", *files, "leased"], stderr=subprocess.DEVNULL) as client:
        try:
            wait_for(lambda: json.loads(c.ask("n1", "get", "leases", "--json")), 30, "a DHCP lease")
        finally:
            client.kill()

    def create(kind, **fields):
        status, answer = c.request("n1", "POST", f"/neutron/v2.0/{kind}s", {kind: fields})
        assert status == 201, answer
        return answer[kind]["id"]

    network = create("network", name="private")
    made = {"networks": network, "subnets": create("subnet", network_id=network, cidr="10.30.0.0/24", ip_version=4),
            "ports": create("port", network_id=network, port_security_enabled=False), "routers": create("router", name="edge")}

    # Only Neutron's driver stores Nova's settings, and a cluster can't have both: the driver brings the same resources back.
    scopes = [{"collection": kind, "filter": {"id": name}, "items": [c.get("n1", f"/neutron/v2.0/{kind}/{name}")[1][kind[:-1]]]}
              for kind, name in made.items()]
    for kind, name in reversed(made.items()):
        assert c.request("n1", "DELETE", f"/neutron/v2.0/{kind}/{name}")[0] == 204
    settings = {"interval": 86400, "nova": {"host": "192.0.2.9", "port": 8775, "secret": "s3cret"}}
    status, answer = c.request("n1", "POST", "/neutron/mirror", {"settings": settings, "scopes": scopes})
    assert status == 200 and not answer["refused"], answer


def own_objects(c):
    """Stores more fields that only the API has: owners and origins, a guest NIC, host routes, and a renamed port's original name."""
    # Nodes delete the port of a guest whose host runs no node, unless the guest is migrating.
    migrating = {
        "host": "h1", "interface": "sv2", "next": {"host": "h2", "interface": "sv2"},
        "guest": {"id": "incus 1", "name": "vm", "host": "h1", "interface": "veth1", "deletedAt": 1790000000}}
    objects = {
        "address-groups/plain/owned": {}, "port-groups/plain/group": {}, "security-groups/plain/owned": {}, "chains/plain/owned": {},
        "pools/plain/owned": {}, "bridges/plain/owned": {}, "routers/plain/gw": {},
        "ports/plain/owned/host": {"hostRoutes": ["10.97.0.0/16", "fd97::/64"]}, "ports/plain/guests/vm": migrating,
        "mirrors/plain/owned": {"from": ["owned"], "to": "gre 203.0.113.9 key 78"},
        "vip-objects/plain/owned": {"router": "gw", "addresses": ["10.97.0.10"], "port": 80, "pool": "owned"},
        # The kubeconfig file doesn't exist, so the controller changes nothing.
        "kubernetes-clusters/plain/default": {
            "kubernetes": {"kubeconfig": "/etc/selvage/plain.conf", "bridge": "owned", "serviceNetworks": ["10.97.0.0/16"]}}}
    for path, fields in objects.items():
        answer = c.request("n1", "PUT", f"/v1/{path}", {**fields, "owner": "fixture", "origin": "service:default/web"})
        assert answer[0] == 201, (path, answer)
    c.ask("n1", "rename", "port", "acme/metered/vm", "renamed")
    answer = c.request("n1", "PUT", "/v1/protections/home/default", {"protected": False})
    assert answer[0] == 201, answer


def declare_and_drain(c):
    """Stores ports whose own settings a declaration has replaced, and a drained host."""
    own = {
        "addresses": ["10.0.1.6/24"], "security": ["other"], "allowed": ["10.0.1.8"], "groups": ["some"], "inbound": "other",
        "outbound": "other", "egress": "other", "aliases": ["own"], "labels": {"app": "own"}, "scheduledOn": "h1",
        "qos": {"egress": "3M", "egressBurst": "512k", "ingress": "4M", "ingressBurst": "512k", "guarantee": "1M", "dscp": 8}}
    bridge = c.get("n1", "/v1/bridges/declared/lan")[1]
    assert c.request("n1", "PUT", "/v1/bridges/declared/lan", {**bridge, "workloads": []})[0] == 200
    for number, (workload, fields) in enumerate({"web": own, "db-1": {"enabled": False}}.items()):
        container = {"owner": "cni", "host": "h1", "interface": f"sv1{number}", "container": f"c{number}", "keep": 60, "workload": workload}
        answer = c.request("n1", "PUT", f"/v1/ports/declared/lan/c{number}", {**container, **fields})
        assert answer[0] == 201, answer
    assert c.request("n1", "PUT", "/v1/bridges/declared/lan", bridge)[0] == 200
    answer = c.request("n1", "PUT", "/v1/hosts/h3", {**c.get("n1", "/v1/hosts/h3")[1], "drained": True})
    assert answer[0] == 200, answer


def use_credentials(c):
    """Stores client certificates, a revocation, the last use of a key, and an expectation that a tenant wrote."""
    for name, role in ("alice", "operator"), ("revoked", "tenant:acme"):
        c.ask("n1", "cluster", "certs", "--issue", name, "--role", role, "--days", "825", "--out", c.directory)
    c.ask("n1", "cluster", "certs", "--revoke", "revoked")
    key, manifest = pathlib.Path(c.directory, "own.key"), pathlib.Path(c.directory, "own.yaml")
    key.write_text(c.ask("n1", "cluster", "keys", "create", "own", "--role", "tenant:own"))
    manifest.write_text("tenants: { own: { securityGroups: { closed: {} }, expect: [outside cannot reach group closed] } }")
    c.run("apply", manifest, "--server", f"127.0.0.1:{c.ports['n1'][1]}", "--ca", f"{c.directory}/authorities.pem", "--access-key", key)
    wait_for(lambda: any("lastUsed" in key for key in c.get("n1", "/v1/cluster/keys")[1]), 120, "the last use of a key")


def try_changes(c):
    """Stores three changes made with --confirm: one confirmed, one undone, and one that still waits."""
    for tenant, ending in ("confirmed", "confirm"), ("undone", "undo"), ("waiting", None):
        manifest = pathlib.Path(c.directory, "trial.yaml")
        manifest.write_text(f"tenants: {{ {tenant}: {{ bridges: {{ web: {{}} }} }} }}")
        plan = json.loads(c.ask("n1", "apply", manifest, "--confirm", "86400", "--json"))
        if ending:
            c.ask("n1", ending, str(plan["revision"]))


def history(c):
    """Has the cluster agree on whatever nodes and operators can ask for."""
    c.run("cluster", "init", *c.place("n1"), "--cluster", "fixture", "--certificate-seconds", TEN_YEARS)
    start(c, "n1", "--certificate-seconds", TEN_YEARS)
    c.join("n2", "n1", "--uses", "3")
    c.join("n3", "n1")
    wait_for(lambda: list(c.roles("n1").values()) == ["voter"] * 3, 30, "three voters")

    def authorities():
        return {one["fingerprint"]: one["state"] for one in c.get("n1", "/v1/cluster/authorities")[1]["authorities"]}

    def secrets():
        return sorted(one["state"] for one in c.get("n1", "/v1/node/replication")[1]["secrets"])

    def translates(router):
        return any(pool["router"] == router for pool in c.get("n1", "/v1/node/state")[1]["ports"])

    c.ask("n1", "apply", str(HERE / "objects.yaml"))
    wait_for(lambda: secrets() == ["active"], 30, "a secret for flow state")
    c.ask("n1", "state", "rotate")
    connect_machines(c)
    own_objects(c)
    declare_and_drain(c)
    # Objects that changed, and some that went.
    c.ask("n2", "unbind", "acme/web/vm1")
    c.ask("n2", "bind", "acme/web/vm1", "h1", "tap1")
    for kind, name in (("bridges", "acme/gone"), ("ports", "acme/gone/a")):
        assert c.request("n3", "PUT", f"/v1/{kind}/{name}", {})[0] == 201
    c.ask("n3", "delete", "bridge", "acme/gone", "--cascade")
    # Nodes return ports of a rule that has too few for all of them, and lease others when it has enough.
    router = c.get("n1", "/v1/routers/acme/translating")[1]
    for action, has_ports in (("masquerade port 1024-1087", False), ("masquerade", True)):
        wait_for(lambda: translates("acme/translating") != has_ports, 60, "a change of leased ports")
        assert c.request("n1", "PUT", "/v1/routers/acme/translating", {**router, "nat": [{"action": action}]})[0] == 200

    for name, *options in (("watcher",), ("acme", "--role", "tenant:acme", "--days", "3650"), ("boss", "--role", "operator"), ("gone",)):
        c.ask("n1", "cluster", "keys", "create", name, *options)
    c.ask("n1", "cluster", "keys", "delete", "gone")
    for options in ((), ("--role", "voter"), ("--role", "learner", "--ttl", "7d")):
        c.ask("n1", "cluster", "token", *options)
    spare = c.ask("n1", "cluster", "token")
    c.ask("n1", "cluster", "token", "--delete", spare.split(".")[1])

    first = authorities()
    c.ask("n1", "cluster", "certs", "--rotate", "--grace-days", "0")
    wait_for(lambda: len(authorities()) == 1 and authorities().keys() != first.keys(), 60, "another authority")
    wait_for(lambda: secrets() == ["active"], 200, "the end of the first secret")

    # In this order two voters are left to agree on the end of n3, and n1 alone can lead when the files are opened.
    if c.leader() != "n1":
        c.ask("n1", "cluster", "transfer", "n1")
    c.ask("n1", "cluster", "remove", "n3", "--yes")
    c.kill("n3")
    c.ask("n1", "cluster", "demote", "n2")
    wait_for(lambda: secrets() == ["active", "retiring"], 60, "a secret that the removed node has not")

    # An authority retires as long as a node has a certificate of it: n2 ends before it gets another one.
    while True:
        c.ask("n1", "cluster", "certs", "--rotate", "--grace-days", "0")
        wait_for(lambda: "retiring" in authorities().values(), 60, "an authority that retires")
        c.kill("n2")
        time.sleep(5)
        if "retiring" in authorities().values():
            break
        c.start("n2")


def refuse(c):
    """Changes that fail. Asked for at once, so that the session keeps the answers to all."""
    requests = [
        ("POST", "/v1/transactions", {
            "preconditions": [{"kind": "bridge", "name": "acme/web", "revision": 1}],
            "operations": [{"kind": "bridge", "name": "acme/new", "action": "put", "bridge": {}}]}, 409),
        ("PUT", "/v1/ports/acme/web/thief", {"addresses": ["10.0.1.11/24"]}, 422),
        ("DELETE", "/v1/bridges/acme/nowhere", None, 404),
    ]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        answers = pool.map(lambda request: c.request("n1", *request[:3])[0], requests)
        assert list(answers) == [request[3] for request in requests]


def record_answers(c, directory):
    paths = c.get("n1", "/v1/openapi.json")[1]["paths"]
    for path, methods in paths.items():
        if "get" not in methods or "{" in path or not path.startswith("/v1/") or path.startswith(NOT_STORED):
            continue
        status, answer = c.get("n1", path)
        assert status == 200 and not (isinstance(answer, dict) and answer.get("next")), f"{path}: {status}, or more than a page"
        file = directory / f"{path[1:]}.json"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(answer, indent=1, sort_keys=True) + "\n")
    (directory / "export.yaml").write_text(c.ask("n1", "export") + "\n")


def record_cluster(binary, directory):
    with tempfile.TemporaryDirectory(prefix="selvage-fixture-") as work:
        c = Cluster(binary, work)
        try:
            history(c)
            use_credentials(c)
            try_changes(c)
            refuse(c)
            index = c.status("n1")["appliedIndex"]
            c.ask("n1", "cluster", "snapshot", "save", str(directory / "snapshot.snap"))
            record_answers(c, directory)
            check_fields(c.get("n1", "/v1/openapi.json")[1], directory)
            process = c.processes.pop("n1")
            process.send_signal(signal.SIGTERM)
            process.wait(30)
        finally:
            c.stop()
        for file in ("log.db", "state.db"):
            fold(f"{c.data('n1')}/{file}", directory / file)
        (directory / "node").mkdir()
        for file in pathlib.Path(c.data("n1")).iterdir():
            if file.is_file() and ".db" not in file.name:
                shutil.copy(file, directory / "node")
    database = sqlite3.connect(f"file:{directory}/log.db?immutable=1", uri=True)
    assert database.execute("SELECT min(idx), max(idx) FROM log").fetchone() == (1, index), "the log changed while it was recorded"
    database.close()


def record_reattachments(binary, directory):
    """A guest restarts with another interface while its host has no quorum."""
    def plug(interface):
        subprocess.run(["ip", "link", "add", interface, "up", "type", "veth"], check=True)
        answer = c.request("n1", "PUT", f"/v1/interfaces/{interface}", {"port": "acme/web/vm", "migrates": True, "keep": 0}, timeout=60)
        assert answer[0] == 200, answer

    with tempfile.TemporaryDirectory(prefix="selvage-fixture-") as work:
        c = Cluster(binary, work, first_port=17600)
        try:
            c.found("n1")
            wait_for(c.leader, 20, "a leader")
            c.join("n2", "n1", "--role", "voter")
            wait_for(lambda: list(c.roles("n1").values()) == ["voter"] * 2, 30, "two voters")
            pathlib.Path(work, "net.yaml").write_text("tenants: { acme: { bridges: { web: { ports: [vm] } } } }")
            c.ask("n1", "apply", f"{work}/net.yaml")
            plug("vnet0")
            c.kill("n2")
            wait_for(lambda: not c.status("n1").get("leader"), 30, "the loss of the quorum")
            subprocess.run(["ip", "link", "delete", "vnet0"], check=True)
            plug("vnet1")
            shutil.copyfile(f"{c.data('n1')}/reattachments", directory / "reattachments")
        finally:
            c.stop()


# What must not be missing.

def check_rows(directory):
    database = sqlite3.connect(f"file:{directory}/state.db?immutable=1", uri=True)
    rows = database.execute("SELECT kind, data FROM rows").fetchall()
    database.close()
    missing = [name for kind, name in ROWS.items() if kind not in {row[0] for row in rows}]
    found = {}
    for data in (data for kind, data in rows if kind == 3):
        # Format of the row, two revisions of seven bits a byte, then kind and format of the object.
        at = 1
        for _ in range(2):
            while data[at] & 0x80:
                at += 1
            at += 1
        found.setdefault(data[at], set()).add(data[at + 1])
    for kind, (name, formats) in FORMATS.items():
        missing += [f"{name} of format {number}" for number in sorted(formats - found.get(kind, set()))]
    assert not missing, f"state.db lacks: {', '.join(missing)}"


def check_fields(api, directory):
    """Each property and value that the API describes occurs in the recorded lists."""
    missing = []

    def look(schema, values, place):
        if "$ref" in schema:
            schema = {**api["components"]["schemas"][schema["$ref"].rsplit("/", 1)[1]], **{k: v for k, v in schema.items() if k != "$ref"}}
        if not values:
            return missing.append(place)
        if "items" in schema:
            look(schema["items"], [item for value in values for item in value], place)
        for name, property in schema.get("properties", {}).items():
            look(property, [value[name] for value in values if value.get(name) is not None], f"{place}.{name}")
        if schema.get("type") == "boolean" and len(set(values)) < 2:
            missing.append(f"{place}: {not values[0]}")
        missing.extend(f"{place}: {value}" for value in schema.get("enum", []) if value not in values)

    lists = {path: json.loads(path.read_text()) for path in (directory / "v1").glob("*.json") if path.stem not in ("cluster", "history")}
    for path, answer in lists.items():
        get = api["paths"][f"/v1/{path.stem}"]["get"]["responses"]["200"]["content"]["application/json"]["schema"]
        page = api["components"]["schemas"][get["$ref"].rsplit("/", 1)[1]]
        look(page["properties"]["items"], [answer["items"]], path.stem)
    rules = [rule for path, answer in lists.items() for item in answer["items"] for rule in item.get("rules", []) + item.get("nat", [])]
    matches = [rule.get("match", {}) for rule in rules]
    names = CONDITIONS + [f"not{name[0].upper()}{name[1:]}" for name in CONDITIONS[:-4]] + ["inverted"]
    missing += [f"condition {name}" for name in names if not any(name in match for match in matches)]
    for name, values in CONDITION_VALUES.items():
        missing += [f"condition {name} {value}" for value in values - {value for match in matches for value in match.get(name, [])}]
    missing += [f"action {action}" for action in ACTIONS - {rule["action"].split()[0] for rule in rules}]
    missing = [name for name in missing if name not in UNSAID]
    assert not missing, f"objects.yaml lacks: {', '.join(missing)}"


def main():
    binary, directory = os.path.abspath(sys.argv[1]), pathlib.Path(sys.argv[2]).resolve()
    if "SELVAGE_ISOLATED" not in os.environ:
        directory.mkdir(parents=True)
        # A lab has namespaces of its own.
        record_journal(binary, directory)
    isolate()
    record_reattachments(binary, directory)
    record_cluster(binary, directory)
    check_rows(directory)
    rows = {"written": written(directory / "flowstate.db")[0], "known": rows_known(binary, directory / "flowstate.db")}
    (directory / "rows.json").write_text(json.dumps(rows, indent=1, sort_keys=True) + "\n")
    print(f"{directory}: {sum(file.stat().st_size for file in directory.rglob('*') if file.is_file()) >> 10} KB")


if __name__ == "__main__":
    main()
