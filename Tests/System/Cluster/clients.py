#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""What HTTP clients do, with the clients that do it: curl, OpenSSL, Python, ApacheBench's kind of HTTP/1.0, socat.   clients.py BINARY"""
import email.utils
import http.client
import json
import os
import re
import resource
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.parse

from checks import check, finish
from cluster import Cluster, wait_for


def curl(c, *arguments):
    """curl over the Unix socket: status, seconds, and what it printed."""
    done = subprocess.run(
        ["curl", "-sS", "--unix-socket", c.socket("n1"), "-w", "\n%{http_code} %{time_total}", *arguments[:-1],
         f"http://localhost{arguments[-1]}"], capture_output=True, text=True, timeout=30)
    assert done.returncode == 0 and not done.stderr, f"curl {arguments}: {done.returncode} {done.stderr}"
    text, _, last = done.stdout.rpartition("\n")
    status, seconds = last.split()
    return int(status), float(seconds), text


def talk(c, text, half=False):
    """Bytes as they are, until the node ends the connection."""
    with socket.socket(socket.AF_UNIX) as link:
        link.settimeout(20)
        link.connect(c.socket("n1"))
        link.sendall(text.encode())
        if half:
            link.shutdown(socket.SHUT_WR)
        answer = b""
        while part := link.recv(65536):
            answer += part
        return answer.decode()


def heads(c):
    status, _, text = curl(c, "-I", "/healthz")
    check("HEAD is answered like GET, without a body", status == 200 and "Content-Length: " in text and "{" not in text)
    status, _, text = curl(c, "-I", "/v1/watch?seconds=1")
    check("also where the answer has no end", status == 200 and "event: " not in text)
    status, _, text = curl(c, "-X", "PATCH", "/v1/bridges")
    check("other methods hear which there are", status == 405 and json.loads(text)["status"] == 405)
    text = talk(c, "GET /healthz HTTP/1.0\r\n\r\n")
    check("HTTP/1.0 gets an answer of known length, and the end", text.startswith("HTTP/1.0 200") and "chunked" not in text)
    text = talk(c, "GET /v1/watch?seconds=1 HTTP/1.0\r\n\r\n")
    check("and streams without chunks", "event: progress" in text and "chunked" not in text)
    check("an empty Host, which Docker sends, is no fault",
          talk(c, "GET /healthz HTTP/1.1\r\nHost: \r\nConnection: close\r\n\r\n").startswith("HTTP/1.1 200"))
    check("who ends its side behind the question is answered",
          talk(c, "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n", half=True).startswith("HTTP/1.1 200"))
    two = "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\nGET /v1/openapi.json HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
    check("two requests at once are answered in turn", talk(c, two).count("HTTP/1.1 200") == 2)
    check("an address behind http:// is found", talk(
        c, "GET http://localhost/healthz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").startswith("HTTP/1.1 200"))
    check("what isn't HTTP is told so", talk(c, "HELO example.org\r\n\r\n").startswith("HTTP/1.1 400"))
    check("too many header fields are refused",
          talk(c, "GET / HTTP/1.1\r\n" + "".join(f"X-{i}: 1\r\n" for i in range(200)) + "\r\n").startswith("HTTP/1.1 431"))


def in_turn(c):
    def get(path):
        return f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n"

    def statuses(text):
        return re.findall(r"HTTP/1.1 (\d+)", text)

    refused = "PUT /nowhere HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}"
    text = talk(c, get("/v1/watch?seconds=1") + refused + get("/healthz"), half=True)
    check("requests behind a stream wait for it, also if the client has ended its side",
          statuses(text) == ["200", "404", "200"] and "\r\n0\r\n\r\nHTTP/1.1 404" in text)
    date = email.utils.parsedate_to_datetime(re.search(r"Date: (.*GMT)\r", text)[1])
    check("answers have the date", abs(date.timestamp() - time.time()) < 60)
    check("nonsense behind a request is refused after its answer", statuses(talk(c, get("/v1/hosts") + "HELO\r\n\r\n")) == ["200", "400"])
    with socket.socket(socket.AF_UNIX) as link:
        link.connect(c.socket("n1"))
        link.settimeout(0.5)
        request, sent = get("/healthz").encode(), 0
        try:
            while sent < 200_000:
                link.sendall(request)
                sent += 1
        except TimeoutError:
            pass
        check("a client that reads no answers isn't read either", sent < 200_000)
        link.settimeout(20)
        link.shutdown(socket.SHUT_WR)
        check("and gets them all when it does", link.makefile("rb").read().count(b"HTTP/1.1 200") == sent)


def queries(c):
    c.ask("n1", "apply", manifest(c, "tenants: { acme: { bridges: { web: { ports: { a: { address: 10.0.1.9/24 } } } } } }"))
    query = urllib.parse.urlencode({"port": "acme/web/a", "packet": "icmp to 10.0.1.1"})
    status, _, text = curl(c, f"/v1/node/trace?{query}")
    check("a space may be written as +", "+" in query and "acme/web/a" in text and "kind of packet" not in text)
    status, _, text = curl(c, "/v1/ports?tenant=%61cme")
    check("a letter may be written as %61", status == 200 and "acme/web/a" in text)


def manifest(c, text):
    path = f"{c.directory}/network.yaml"
    with open(path, "w") as file:
        file.write(text + "\n")
    return path


def watching(c):
    def events(*arguments):
        """Name, id and data of each event, and the names of the objects that they are about."""
        status, _, text = curl(c, *arguments)
        assert status == 200, text
        found = [dict(line.split(": ", 1) for line in event.splitlines()) for event in text.split("\n\n") if event.strip()]
        return found, [json.loads(event["data"])["name"] for event in found if event["event"] == "put"]

    watch = "/v1/watch?seconds=0&kind=bridge&tenant=seen"
    start = events(watch)[0][-1]["id"]
    c.ask("n1", "apply", manifest(
        c, "tenants: { seen: { bridges: { a: { subnet: 10.0.1.0/24 }, b: { subnet: 10.0.2.0/24 }, c: { subnet: 10.0.3.0/24 } } } }"))
    watch += f"&revision={start}"
    told, names = events(watch)
    changes = [event for event in told if event["event"] == "put"]
    check("changes after a revision are told", sorted(names) == ["seen/a", "seen/b", "seen/c"])
    check("each with its revision", len({json.loads(event["data"])["revision"] for event in changes}) == 1)
    check("who is cut off amid a transaction, and comes back by Last-Event-ID, misses nothing of it",
          events("-H", f"Last-Event-ID: {changes[1]['id']}", watch)[1] == names)
    check("the id is the revision: behind it nothing is told twice",
          events(watch.replace(f"revision={start}", f"revision={changes[2]['id']}"))[1] == [])
    check("a revision that the cluster doesn't have, as after a restore, means to read everything again",
          [(event["event"], event["id"]) for event in events("/v1/watch?seconds=0&revision=99999")[0]] == [("compacted", changes[2]["id"])])
    check("an id that is none is refused", curl(c, "-H", "Last-Event-ID: x", watch)[0] == 400)


def bodies(c):
    large = f"{c.directory}/large.yaml"
    with open(large, "w") as file:
        file.write("tenants: { big: {} }\n" + "# a comment\n" * 130_000)
    # By default curl gives up waiting after a second, which a busy machine takes, too.
    patient = ("--expect100-timeout", "20")
    status, seconds, _ = curl(c, *patient, "-T", large, "-X", "POST", "-H", "Content-Type: application/yaml", "/v1/apply?dryRun=true&keep=true")
    check("1.5 MB come at once: Expect is answered", status == 200 and seconds < 20)
    with open(large, "a") as file:
        file.write("# a comment\n" * 700_000)
    status, seconds, text = curl(c, *patient, "-T", large, "-X", "POST", "-H", "Content-Type: application/yaml", "/v1/apply")
    check("what is too large is refused before it is sent", status == 413 and "4194304" in text and seconds < 20)
    status, _, _ = curl(c, "-T", large, "-X", "POST", "-H", "Expect:", "/v1/apply")
    check("also where nobody waits to be told", status == 413)
    status, _, _ = curl(c, "-T", large, "-X", "POST", "-H", "Expect:", "-H", "Transfer-Encoding: chunked", "/v1/apply")
    check("and where its length isn't told", status == 413)
    status, _, _ = curl(c, "-X", "PUT", "-d", '{"subnets":["10.0.1.0/24"]}', "-H", "Content-Type: text/plain", "/v1/bridges/t/web")
    check("another type is refused", status == 415)


def large(c):
    ports = ", ".join(f"p{i}: {{ address: 10.1.{i // 250}.{i % 250 + 1}/16 }}" for i in range(10000))
    c.ask("n1", "apply", manifest(c, f"tenants: {{ big: {{ bridges: {{ web: {{ ports: {{ {ports} }} }} }} }} }}"))
    with socket.socket(socket.AF_UNIX) as link:
        link.connect(c.socket("n1"))
        link.sendall(b"GET /v1/export HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        # The node has written, and closed, before anything is read.
        time.sleep(0.5)
        answer = b""
        while part := link.recv(65536):
            answer += part
    head, _, body = answer.partition(b"\r\n\r\n")
    check(f"{len(body) >> 10} KiB come whole to a slow reader", f"Content-Length: {len(body)}\r".encode() in head and len(body) > 250_000)


def half_closed(context, port, request):
    """The answer to a client that sends its question and the end of its side in one piece."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    link = context.wrap_bio(incoming, outgoing)
    with socket.create_connection(("127.0.0.1", port), 10) as wire:
        def until_done(step):
            while True:
                try:
                    return step()
                except ssl.SSLWantReadError:
                    wire.sendall(outgoing.read())
                    incoming.write(wire.recv(65536))

        until_done(link.do_handshake)
        link.write(request.encode())
        try:
            link.unwrap()
        except ssl.SSLWantReadError:
            wire.sendall(outgoing.read())
        return until_done(lambda: link.read(65536))


def encrypted(c):
    context = ssl.create_default_context(cafile=f"{c.data('n1')}/authorities.pem")
    context.check_hostname = False
    context.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF
    request = "GET /healthz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
    with socket.create_connection(("127.0.0.1", c.ports["n1"][1]), 10) as plain:
        # Python reports an end without close_notify as an error.
        with context.wrap_socket(plain, suppress_ragged_eofs=False) as link:
            link.sendall(request.encode())
            answer = b""
            while part := link.recv(65536):
                answer += part
    with socket.create_connection(("127.0.0.1", c.ports["n1"][1]), 3) as plain:
        plain.shutdown(socket.SHUT_WR)
        check("a connection that ends before the handshake is closed at once", plain.recv(100) == b"")
    check("TLS ends with a word", answer.startswith(b"HTTP/1.1 200"))
    check("who ends TLS behind the question is answered", half_closed(context, c.ports["n1"][1], request).startswith(b"HTTP/1.1 200"))
    done = subprocess.run(
        ["openssl", "s_client", "-quiet", "-connect", f"127.0.0.1:{c.ports['n1'][1]}",
         "-CAfile", f"{c.data('n1')}/authorities.pem"], input=request, capture_output=True, text=True, timeout=20)
    check("OpenSSL sees no unexpected end", "200 OK" in done.stdout and "unexpected eof" not in done.stderr)


def changes(c):
    def put(path, body="{}", field=""):
        return f"PUT /v1/{path} HTTP/1.1\r\nHost: x\r\n{field}Content-Length: {len(body)}\r\n\r\n{body}"

    def answers(tenant, query):
        mac = '{"mac":"02:00:00:00:00:01"}'
        requests = [("bridges/T/b",), ("ports/T/b/p",), ("ports/T/b/p", mac), ("ports/T/b/p", mac), ("ports/T/b/q", mac),
                    ("ports/T/b/p", "{}", "If-Match: 1\r\n"), ("ports/T/b/p", "{"), ("ports/T/none/p",)]
        text = talk(c, "".join(put(path.replace("T", tenant) + query, *rest) for path, *rest in requests), half=True)
        return re.findall(r"HTTP/1.1 (\d+)", text), re.sub(rf"Date: .*|\d+|{tenant}|\"mac\":\"[^\"]*", "", text)

    # A leader answers a change without query parameters by a shorter path.
    plain, asked = answers("plain", ""), answers("asked", "?wait=false")
    check("changes in one piece are answered in turn", plain[0] == ["201", "201", "200", "200", "422", "412", "400", "422"])
    check("and alike with and without a query", plain == asked)


def old_export(c):
    def note(address):
        return c.request("n1", "POST", "/v1/apply?keep=true", f"hosts: {{ n1: {{ address: {address} }} }}\ntenants: {{ seen: {{ bridges: {{ a: {{}} }} }} }}")[1].get("note", "")

    note("127.0.0.1")
    check("a manifest that moves a node's tunnels says so", note("127.0.0.1") == "" and "tunnels of n1 to 127.0.0.2" in note("127.0.0.2"))


def keys(c):
    context = ssl.create_default_context(cafile=f"{c.data('n1')}/authorities.pem")
    context.check_hostname = False
    link = http.client.HTTPSConnection("127.0.0.1", c.ports["n1"][1], context=context, timeout=10)
    link.connect()
    link.auto_open = False

    def status(key):
        link.request("PUT", "/v1/routers/t/keyed", "{}", {"Authorization": f"Bearer {key}"} if key else {})
        answer = link.getresponse()
        answer.read()
        return answer.status

    writer, reader = (c.ask("n1", "cluster", "keys", "create", role, "--role", role) for role in ("operator", "viewer"))
    wrong = writer[:-1] + ("1" if writer.endswith("0") else "0")
    check("each request of a connection counts by its own key",
          [status(key) for key in (writer, None, writer, reader, writer, wrong, writer)] == [201, 401, 200, 403, 200, 401, 200])
    c.ask("n1", "cluster", "keys", "delete", "operator")
    check("a deleted key is refused on an open connection too", status(writer) == 401)
    link.close()


def many(c):
    resource.setrlimit(resource.RLIMIT_NOFILE, (2048, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    links = [socket.socket(socket.AF_UNIX) for _ in range(1100)]
    for link in links:
        link.connect(c.socket("n1"))
    late = links[-1]
    late.settimeout(0.5)
    late.sendall(b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
    try:
        late.recv(100)
        raise AssertionError("1,100 connections are served at once")
    except TimeoutError:
        check("connections beyond the limit wait")
    for link in links[:200]:
        link.close()
    late.settimeout(10)
    check("and get their turn", late.recv(100).startswith(b"HTTP/1.1 200"))
    for link in links:
        link.close()


def ending(c):
    with socket.socket(socket.AF_UNIX) as link:
        link.settimeout(10)
        link.connect(c.socket("n1"))
        link.sendall(b"GET /v1/watch HTTP/1.1\r\nHost: x\r\n\r\n")
        text = b""
        while b"event: progress" not in text:
            text += link.recv(65536)
        start = time.monotonic()
        process = c.processes.pop("n1")
        process.terminate()
        while part := link.recv(65536):
            text += part
        assert process.wait(20) == 0, "the node ends in order"
    check("a stream ends whole when the node stops", text.endswith(b"0\r\n\r\n") and time.monotonic() - start < 5)


directory = tempfile.mkdtemp(prefix="selvage-clients.")
cluster = Cluster(os.path.abspath(sys.argv[1]), directory, 17700)
try:
    cluster.found("n1")
    wait_for(lambda: cluster.leader() == "n1", 20, "a leader")
    for part in (heads, in_turn, queries, watching, bodies, large, encrypted, changes, old_export, keys, many, ending):
        part(cluster)
    finish()
finally:
    cluster.stop()
    shutil.rmtree(directory, ignore_errors=True)
