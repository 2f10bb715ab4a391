"""Named remotes, failover, and credentials by value."""

import base64
import contextlib
import http.server
import json
import signal
import ssl
import threading
from types import SimpleNamespace

from harness.cli import selvage
from harness.settings import BINARY
from harness.waiting import wait_until
from pytest import mark

pytestmark = mark.cluster


def test_one_token_connects_a_laptop_to_all_voters(cluster, work):
    cluster.up(3)
    token = cluster.ask("n1", "cluster", "keys", "create", "laptop", "--role", "operator", "--token")
    assert "another cluster" in selvage(cluster, "remote", "add", "prod", token.replace(token.split(".")[1], "0" * 64), status=1)
    assert not (work / "selvage").exists()
    selvage(cluster, "remote", "add", "prod", "-", stdin=token)
    assert "n3" in selvage(cluster, "get", "hosts")
    assert (work / "selvage/remotes/prod.json").stat().st_mode & 0o777 == 0o600
    assert json.loads(selvage(cluster, "use", "--json"))["accessKey"] == "(hidden)"
    selvage(cluster, "remote", "add", "prod", token, status=4)

    selvage(cluster, "use", "--local")
    cluster.ask("n1", "cluster", "transfer", "n2")
    cluster.processes["n1"].send_signal(signal.SIGSTOP)
    selvage(cluster, "apply", "-", "--remote", "prod", stdin="tenants: {shop: {bridges: {lan: {}}}}")
    cluster.kill("n1")
    wait_until(lambda: cluster.get("n3", "/v1/bridges/shop/lan?stale=true")[0] == 200, "the change on n3")
    cluster.kill("n2")
    assert "shop/lan" in selvage(cluster, "get", "bridges", "--stale", SELVAGE_REMOTE="prod")
    cluster.kill("n3")
    selvage(cluster, "use", "prod")
    assert "none of the 3 addresses" in selvage(cluster, "get", "hosts", status=5)
    selvage(cluster, "remote", "remove", "prod")
    assert json.loads(selvage(cluster, "use", "--json")) == {}
    selvage(cluster, "use", "prod", status=3)


@contextlib.contextmanager
def mock_node(certificate, writes, status=200, body=b""):
    """Serves GET with a fixed response. Records its address in `writes` for each POST, and closes without a response."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def do_POST(self):
            writes.append(address)

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{certificate}.crt", f"{certificate}.key")
    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        address = f"127.0.0.1:{server.server_port}"
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        try:
            yield address
        finally:
            server.shutdown()


def test_a_write_goes_once_to_a_ready_node(cluster, work):
    cluster.run("cluster", "init", *cluster.place("n1"))
    node, writes, local = work / "n1/node", [], SimpleNamespace(binary=BINARY, directory=work)
    with mock_node(node, writes, 503) as unready, mock_node(node, writes) as first, mock_node(node, writes) as second:
        selvage(local, "cluster", "token", "--server", f"{unready},{first},{second}", "--ca", work / "n1/authorities.pem", status=5)
    assert writes in ([first], [second])


def test_a_join_token_is_not_sent_to_a_server_with_a_client_certificate(cluster, work):
    cluster.up()
    cluster.ask("n1", "cluster", "certs", "--issue", "127.0.0.1", "--out", work)
    token = cluster.ask("n1", "cluster", "token").split("@")[0]
    writes, local = [], SimpleNamespace(binary=BINARY, directory=work)
    with mock_node(work / "127.0.0.1", writes, body=json.dumps(cluster.get("n1", "/v1/cluster/authorities")[1]).encode()) as address:
        error = selvage(local, "cluster", "join", f"{token}@{address}", *cluster.place("n2"), status=1)
    assert not writes and "not accepted" in error


def test_credentials_by_file_value_and_pipe(cluster, work):
    cluster.up()
    _, server, _, ca, _, key = cluster.remote_options("n1", "viewer")
    pem = (work / "n1/authorities.pem").read_text()
    assert "n1" in selvage(cluster, "get", "hosts", SELVAGE_SERVER=server, SELVAGE_CA=pem, SELVAGE_ACCESS_KEY=key.read_text())
    bundle = cluster.ask("n1", "cluster", "certs", "--issue", "alice", "--out", "-")
    selvage(cluster, "use", "--server", server, "--ca", "-", "--cert", "-", stdin=bundle)
    assert "n1" in selvage(cluster, "get", "hosts")
    selvage(cluster, "cluster", "certs", "--revoke", "-", "--socket", cluster.socket("n1"), stdin=bundle)
    assert "revoked" in selvage(cluster, "get", "hosts", status=1)
    # As version 0.4.0 writes it.
    (work / "selvage/server.json").write_text(json.dumps({"server": server, "ca": ca, "accessKey": str(key)}))
    assert "n1" in selvage(cluster, "get", "hosts")


def test_errors_hide_misplaced_secrets(cluster, work):
    cluster.up()
    connection = cluster.remote_options("n1", "operator")
    key, pem, token = connection[-1].read_text(), (work / "n1/node.key").read_text(), cluster.ask("n1", "cluster", "token")
    hosts, join = ["get", "hosts", *connection], ["cluster", "join", *cluster.place("n2")]
    for text, secret in (key, key[-48:]), (token, token.split(".")[2]), (pem, pem.splitlines()[2]):
        for status, command in [
            (64, [text]), (64, [*join, "x", text]), (64, [*join, *f"--token-file={text} x".split()]), (64, [*hosts, f"--timeout={text}"]),
            (1, [*join, f"--token-file={text}"]), (1, [*hosts, f"--ca={text}"]), (1, [*hosts, f"--cert={text}"]),
            (1, [*hosts, f"--access-key={text[:-3]}"]), (1, ["cluster", "snapshot", "inspect", "--", text]),
            (1, ["remote", "add", "--", "prod", text]),
        ]:
            assert secret[:20] not in selvage(cluster, *command, status=status), command
    for unrecognizable in key[-48:], base64.b64encode(pem.encode()).decode():
        assert unrecognizable[:20] not in selvage(cluster, *hosts, "--access-key", unrecognizable, status=1)
