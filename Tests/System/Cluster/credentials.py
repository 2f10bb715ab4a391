#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Keys and certificates that end, with real nodes and TLS clients. Each check reports by itself.

    credentials.py BINARY
"""
import glob
import hashlib
import http.client
import http.server
import json
import os
import re
import shutil
import signal
import socket
import socketserver
import ssl
import subprocess
import sys
import tempfile
import threading
import time

from cluster import Cluster, Refused, wait_for
from hosts import isolate

UPLINK = """
tenants:
  edge:
    bridges: { guests: { userData: "#cloud-config" } }
    routers:
      gw:
        bgp: { as: 65001 }
        ports:
          isp:
            host: n1
            interface: absent0
            address: 100.64.1.2/30
            peers: [{ address: 100.64.1.1, as: 65100, password: %s }]
"""
# Half the time between a watch's heartbeats: a watch that ends by then didn't wait for one.
AT_ONCE = 5
results = []


def run(case, *arguments):
    """Runs a check, which its docstring names."""
    try:
        case(*arguments)
        results.append(True)
        print(f"ok      {case.__doc__}", flush=True)
    except (AssertionError, Refused, OSError, LookupError, StopIteration, http.client.HTTPException,
            subprocess.SubprocessError) as error:
        results.append(False)
        print(f"FAILED  {case.__doc__}\n        {type(error).__name__}: {str(error)[:400]}", flush=True)


class Client:
    """One TLS connection, which is never opened again."""

    def __init__(self, c, node="n1", certificate=None, key=None):
        context = ssl.create_default_context(cafile=f"{c.data(node)}/authorities.pem")
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if certificate:
            context.load_cert_chain(f"{certificate}.crt", f"{certificate}.key")
        self.headers = {"Authorization": f"Bearer {key}"} if key else {}
        self.link = http.client.HTTPSConnection("127.0.0.1", c.ports[node][1], context=context, timeout=15)
        self.link.connect()
        self.link.auto_open = False
        self.stream = None

    def ask(self, method="GET", path="/v1/bridges", body=None):
        self.link.request(method, path, None if body is None else json.dumps(body), self.headers)
        answer = self.link.getresponse()
        return answer.status, answer.read().decode()

    def status(self, *arguments):
        return self.ask(*arguments)[0]

    def watch(self):
        self.link.request("GET", "/v1/watch", headers=self.headers)
        self.stream = self.link.getresponse()
        assert self.event()[0] == "progress"
        self.link.sock.settimeout(AT_ONCE)
        return self

    def event(self):
        """The next event's name and data; None at the end of the stream."""
        fields = {}
        while line := self.stream.readline().decode().strip():
            name, _, value = line.partition(": ")
            fields[name] = value
        return (fields["event"], json.loads(fields["data"])) if fields else None

    def change(self):
        while (event := self.event())[0] == "progress":
            pass
        return event[1]

    def ends(self):
        names = []
        while event := self.event():
            names.append(event[0])
            assert len(names) < 3, f"the watch goes on: {names}"
        assert names[-1:] == ["unauthorized"] and "put" not in names, names


def equal(found, wanted):
    assert found == wanted, f"{found!r} instead of {wanted!r}"


def fails(body):
    try:
        body()
    except Refused as error:
        return error
    raise AssertionError("it was done")


def settle(c):
    """Returns when all nodes have applied the changes so far."""
    for node in c.processes:
        c.get(node, "/v1/cluster/keys")


def issue(c, name, role="operator"):
    c.ask("n1", "cluster", "certs", "--issue", name, "--role", role, "--out", c.directory)
    return f"{c.directory}/{name}"


def make_key(c, name, role="operator"):
    key = c.ask("n1", "cluster", "keys", "create", name, "--role", role, "--renew")
    settle(c)
    return key


def openssl(*arguments):
    return subprocess.run(["openssl", *arguments], check=True, capture_output=True, text=True, timeout=30).stdout


def serial(certificate):
    return openssl("x509", "-in", f"{certificate}.crt", "-noout", "-serial").strip().removeprefix("serial=")


def unrecorded(c, name, seconds=3600):
    """An operator's certificate that the cluster has no record of, like those of earlier versions."""
    base = f"{c.directory}/{name}"
    with open(f"{base}.cnf", "w") as out:
        out.write(f"[ca]\ndefault_ca=own\n[own]\ndatabase={base}.index\nnew_certs_dir={c.directory}\nrand_serial=yes\n"
                  f"default_md=sha256\npolicy=any\nx509_extensions=names\n[any]\ncommonName=supplied\n[names]\n"
                  f"subjectAltName=URI:selvage://{c.status('n1')['cluster']}/client/{name}/operator\n")
    open(f"{base}.index", "w").close()
    openssl("req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}",
            "-keyout", f"{base}.key", "-out", f"{base}.csr")
    openssl("ca", "-batch", "-notext", "-config", f"{base}.cnf", "-cert", f"{c.data('n1')}/authorities.pem",
            "-keyfile", glob.glob(f"{c.data('n1')}/authority-*.key")[0], "-in", f"{base}.csr", "-out", f"{base}.crt",
            "-enddate", time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + seconds)))
    return base


def revoke(c, what):
    c.ask("n1", "cluster", "certs", "--revoke", what)
    settle(c)


def remote(c, *credential):
    return ["--server", f"127.0.0.1:{c.ports['n1'][1]}", "--ca", f"{c.data('n1')}/authorities.pem", *credential]


def key_file(c, name, role):
    with open(f"{c.directory}/{name}.token", "w") as out:
        out.write(make_key(c, name, role))
    return remote(c, "--access-key", out.name)


def apply(c, text, *options):
    with open(f"{c.directory}/manifest.yaml", "w") as out:
        out.write(text)
    return c.run("apply", out.name, *(options or ["--socket", c.socket("n1")]))


def logged(c, pattern, node="n1"):
    wait_for(lambda: re.search(pattern, c.log(node)), AT_ONCE, f"a line with {pattern}")


def alarms(c, node, word):
    return [alarm for alarm in c.status(node)["alarms"] if word in alarm]


# Callers


def event_author(c):
    """events have time and caller; tenants don't get the caller"""
    key = make_key(c, "acme", "tenant:acme")
    viewer, tenant = Client(c, "n2", key=make_key(c, "looks", "viewer")).watch(), Client(c, "n2", key=key).watch()
    equal(Client(c, "n3", key=key).status("PUT", "/v1/bridges/acme/web", {}), 201)
    seen, own = viewer.change(), tenant.change()
    equal(seen["caller"], "key acme (127.0.0.1)")
    assert seen["time"].endswith("Z") and own["time"] == seen["time"] and "caller" not in own, own


def key_author(c):
    """a key names who made it"""
    equal(Client(c, "n2", issue(c, "ann")).status("POST", "/v1/cluster/keys", {"name": "made", "role": "viewer"}), 201)
    make_key(c, "local")
    authors = {key["name"]: key.get("createdBy") for key in c.get("n3", "/v1/cluster/keys")[1]}
    equal((authors["made"], authors["local"]), ("certificate ann (127.0.0.1)", "the local operator (uid 0 on n1)"))


# Certificates


def listed(c):
    """issued certificates are listed"""
    bob = issue(c, "bob", "tenant:acme")
    record = next(one for one in json.loads(c.ask("n2", "cluster", "certs", "--json"))["clients"] if one["name"] == "bob")
    equal((record["serial"], record["role"], record.get("revoked")), (serial(bob).lower(), "tenant:acme", None))


def revoked_alone(c):
    """a revoked certificate gets 401 on open and new connections, also from Neutron's API; others go on"""
    leaked = issue(c, "leaked")
    client, other = Client(c, "n2", leaked), Client(c, "n2", issue(c, "other"))
    equal((client.status(), client.status("GET", "/neutron/v2.0/networks")), (200, 200))
    revoke(c, "leaked")
    equal(client.status("POST", "/v1/cluster/keys", {"name": "back", "role": "operator"}), 401)
    equal(client.status("GET", "/neutron/v2.0/networks"), 401)
    equal((Client(c, "n3", leaked).status(), other.status()), (401, 200))


def revoked_watch(c):
    """the watch of a revoked certificate ends at once"""
    watcher = issue(c, "watcher")
    client = Client(c, "n3", watcher).watch()
    revoke(c, serial(watcher))
    client.ends()


def revoked_without_record(c):
    """certificates without a record are revoked by file or by serial"""
    first, second = unrecorded(c, "first"), unrecorded(c, "second")
    clients = Client(c, "n2", first), Client(c, "n2", second)
    revoke(c, f"{first}.crt")
    equal([client.status() for client in clients], [401, 200])
    revoke(c, ":".join(re.findall("..", serial(second))))
    equal(clients[1].status(), 401)


def wrong_revocations(c):
    """a wrong name, a node's certificate and a file without a certificate revoke nothing"""
    equal(fails(lambda: revoke(c, "beef")).code, 3)
    assert "to revoke a node, remove it" in fails(lambda: revoke(c, f"{c.data('n2')}/node.crt")).text
    assert "has no certificate" in fails(lambda: revoke(c, f"{c.data('n2')}/node.json")).text
    for body in {}, {"serial": "0"}, {"serial": "x\n"}, {"certificate": "x"}:
        equal(c.request("n1", "POST", "/v1/cluster/clients/revoke", body)[0], 422)


def expired(c):
    """a certificate that expires loses its open connection and its watch"""
    brief = unrecorded(c, "brief", seconds=3)
    client, watcher = Client(c, "n1", brief), Client(c, "n1", brief).watch()
    equal(client.status(), 200)
    wait_for(lambda: client.status() == 401, 8, "401")
    c.request("n1", "PUT", "/v1/bridges/acme/late", {})
    watcher.ends()


# Keys


def key_watches(c):
    """the watches of a deleted and of a replaced key end at once"""
    deleted, replaced = (Client(c, "n2", key=make_key(c, name)).watch() for name in ("deleted", "replaced"))
    c.ask("n1", "cluster", "keys", "delete", "deleted")
    deleted.ends()
    make_key(c, "replaced")
    replaced.ends()


def watch_command(c):
    """selvage watch shows the caller, and fails when its key is deleted"""
    command = [c.binary, "watch", "-o", "wide", "--revision", str(c.status("n1")["revision"]), *key_file(c, "cli", "viewer")]
    c.request("n1", "PUT", "/v1/bridges/acme/shown", {})
    with subprocess.Popen(["timeout", "20", *command], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as watch:
        line = watch.stdout.readline()
        c.ask("n1", "cluster", "keys", "delete", "cli")
        assert re.fullmatch(r"\d+  ~ bridge acme/shown  \S+Z  the local operator \(uid 0 on n1\)\n", line), line
        equal((watch.wait(), "no longer valid" in watch.stderr.read()), (1, True))


def held_body(c):
    """a request whose body is held back until its key is deleted gets 401"""
    client = Client(c, key=make_key(c, "slow"))
    body = json.dumps({"name": "kept", "role": "operator"}).encode()
    client.link.putrequest("POST", "/v1/cluster/keys")
    for name, value in {**client.headers, "Content-Length": len(body), "Expect": "100-continue"}.items():
        client.link.putheader(name, value)
    client.link.endheaders()
    assert b"100 Continue" in client.link.sock.recv(100)
    c.ask("n1", "cluster", "keys", "delete", "slow")
    client.link.send(body)
    equal(client.link.getresponse().status, 401)


def lagging_node(c):
    """a node that has missed the deletion of a key makes no token with it"""
    name = next(node for node in ("n2", "n3") if node != c.leader())
    client = Client(c, name, key=make_key(c, "missed"))
    equal(client.status(), 200)
    c.processes[name].send_signal(signal.SIGSTOP)
    try:
        c.ask("n1", "cluster", "keys", "delete", "missed")
        client.link.request("POST", "/v1/cluster/tokens", "{}", client.headers)
    finally:
        c.processes[name].send_signal(signal.SIGCONT)
    equal(client.link.getresponse().status, 401)


def tenant_status(c):
    """a tenant learns nothing of nodes from the cluster's status, and his commands work"""
    text = Client(c, key=make_key(c, "acme", "tenant:acme")).ask("GET", "/v1/cluster")[1]
    assert not re.search(r'"n[123]"|127\.0\.0\.1|\d\.\d\.0', text), text
    options = key_file(c, "acme", "tenant:acme")
    c.run("cluster", "status", *options)
    c.run("cluster", "certs", *options)
    apply(c, "tenants: { acme: { bridges: { web: {} } } }", "--wait", *options)


# The log


def changes_logged(c):
    """keys and certificates that begin and end are logged"""
    make_key(c, "noted")
    c.ask("n1", "cluster", "keys", "delete", "noted")
    number = serial(issue(c, "noted", "viewer")).lower()
    logged(c, r"key noted \(operator\) was created by the local operator")
    logged(c, "key noted was deleted by the local operator")
    logged(c, f"with serial {number} was issued by the local operator")
    revoke(c, "noted")
    logged(c, f"with serial {number} was revoked by the local operator")


def refusals_logged(c):
    """401, 403 and failed handshakes are logged with caller, address and request, and without secrets"""
    key = make_key(c, "nosy", "tenant:acme")
    Client(c, key=key).ask("PUT", "/v1/bridges/beta/web", {})
    logged(c, r"refused 127\.0\.0\.1: key nosy: PUT /v1/bridges/beta/web: 403 .*tenant beta")
    Client(c, key=make_key(c, "looks", "viewer")).ask("POST", "/neutron/v2.0/networks", {"network": {}})
    logged(c, "key looks: POST /neutron/v2.0/networks: 403")
    Client(c, key=key + "00").ask("GET", f"/v1/ports?token={key}")
    logged(c, r"refused 127\.0\.0\.1: key nosy: GET /v1/ports: 401")
    with socket.create_connection(("127.0.0.1", c.ports["n1"][1])) as plain:
        plain.sendall(b"GET / HTTP/1.1\r\n\r\n")
        logged(c, r"refused 127\.0\.0\.1: the handshake failed")
    assert key.rpartition(".")[2] not in c.log("n1")


def text_stays_text(c):
    """a client can't write lines or control characters into the log"""
    client = Client(c, key=make_key(c, "nosy", "tenant:acme"))
    equal(client.status("GET", "/v1/bridges?tenant=x"), 403)
    client.ask("GET", "/v1/bridges/x%0Aforged%1B[2J/web")
    Client(c, key="selvage.\x9b" + "x" * 5000 + ".00").ask()
    logged(c, r"refused 127\.0\.0\.1: key \S*xxx\.\.\.: GET /v1/bridges: 401")
    lines = c.log("n1").split("\n")
    assert all(line.isascii() and line.isprintable() and not line.startswith("forged") for line in lines if "refused" in line or "forged" in line)


def bounded(c):
    """a flood of refusals is counted, but fills no log and hides no other address"""
    before = c.log("n3").count("API refused")
    client = Client(c, "n3")
    for _ in range(200):
        equal(client.status(), 401)
    with socket.create_connection(("127.0.0.1", c.ports["n3"][1]), source_address=("127.0.0.2", 0)) as other:
        other.sendall(b"GET / HTTP/1.1\r\n\r\n")
        logged(c, r"refused 127\.0\.0\.2", "n3")
    # The flood may fall into two minutes.
    assert c.log("n3").count("API refused") - before <= 41
    assert int(re.search(r"^selvage_api_refusals_total\S* (\d+)", c.get("n3", "/metrics")[1].decode(), re.MULTILINE)[1]) > 200


# Snapshots


def newer_snapshot(c):
    """the command saves a snapshot of a later version, but no damaged one"""
    content = b"SELVSNAP\x09 a layout of the future"
    whole = content + hashlib.sha256(content).digest()
    answers = [whole, whole[:-1]]

    class Later(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(answers[0]) + answers.pop(0))

    file = f"{c.directory}/later.snap"
    with socketserver.UnixStreamServer(c.socket("later"), Later) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            c.ask("later", "cluster", "snapshot", "save", file)
            assert "checksum" in fails(lambda: c.ask("later", "cluster", "snapshot", "save", file)).text
        finally:
            server.shutdown()
    with open(file, "rb") as saved:
        equal(saved.read(), whole)


# Removed nodes


def learner_removed(c):
    """a removed learner knew the passwords: the alarm stays until they are replaced"""
    apply(c, UPLINK % "first")
    c.join("n4", "n1", "--role", "learner")
    client = Client(c, "n1", f"{c.data('n4')}/node").watch()
    text = c.ask("n1", "cluster", "remove", "n4")
    c.kill("n4")
    assert "BGP passwords of edge/gw/isp" in text and "authority" not in text, text
    assert "userData of edge/guests" in text, text
    client.ends()
    wait_for(lambda: alarms(c, "n2", "edge/gw/isp"), AT_ONCE, "an alarm")
    equal(alarms(c, "n2", "authority"), [])
    apply(c, UPLINK % "second")
    wait_for(lambda: not alarms(c, "n2", "edge/gw/isp"), AT_ONCE, "the end of the alarm")


def voter_removed(c):
    """a former voter knew the authority's key: all nodes have an alarm, after a restart too"""
    c.ask("n1", "cluster", "demote", "n3")
    text = c.ask("n1", "cluster", "remove", "n3")
    c.kill("n3")
    assert "key of the certificate authority" in text and "certs --rotate --grace-days 0" in text, text
    c.kill("n2")
    c.start("n2")
    wait_for(lambda: alarms(c, "n1", "authority is known") and alarms(c, "n2", "(n3)"), 20, "alarms")
    wait_for(lambda: c.status("n1").get("leader") and c.status("n2").get("leader"), 20, "a leader")
    equal(fails(lambda: c.ask("n1", "cluster", "status")).code, 1)


def revocation_lasts(c):
    """a revocation outlasts a restart"""
    equal(Client(c, "n2", f"{c.directory}/leaked").status(), 401)


def authority_ended(c):
    """the end of an authority ends its certificates' open connections and watches at once"""
    old = issue(c, "old")
    client, watcher = Client(c, "n1", old), Client(c, "n1", old).watch()
    equal(client.status(), 200)
    c.ask("n1", "cluster", "certs", "--rotate", "--grace-days", "0")
    equal(client.status("POST", "/v1/cluster/keys", {"name": "back", "role": "operator"}), 401)
    watcher.ends()


def rotation_done(c):
    """the alarm and the records end with the authority, and the cluster goes on"""
    wait_for(lambda: len(c.get("n1", "/v1/cluster/authorities")[1]["authorities"]) == 1, 60, "the end of the rotation")
    wait_for(lambda: not alarms(c, "n1", "authority") and not alarms(c, "n2", "authority"), AT_ONCE, "no alarm")
    equal(c.get("n1", "/v1/cluster/clients"), (200, []))
    equal(Client(c, "n2", issue(c, "new")).status("PUT", "/v1/bridges/acme/after", {}), 201)


isolate()
BINARY = os.path.abspath(sys.argv[1])
cluster = Cluster(BINARY, tempfile.mkdtemp(prefix="selvage-credentials."))
try:
    cluster.found("n1")
    cluster.join("n2", "n1")
    cluster.join("n3", "n1")
    wait_for(lambda: list(cluster.roles("n3").values()) == ["voter"] * 3, 30, "three voters")
    for one in (event_author, key_author, listed, revoked_alone, revoked_watch, revoked_without_record,
                wrong_revocations, expired, key_watches, watch_command, held_body, lagging_node, tenant_status,
                changes_logged, refusals_logged, text_stays_text, bounded, newer_snapshot):
        run(one, cluster)
    for one in learner_removed, voter_removed, revocation_lasts, authority_ended, rotation_done:
        run(one, cluster)
finally:
    cluster.stop()
    shutil.rmtree(cluster.directory, ignore_errors=True)
print(f"{sum(results)} passed, {results.count(False)} failed")
sys.exit(0 if all(results) else 1)
