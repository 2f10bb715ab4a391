"""Every text that users give is UTF-8, or UTF-16 with a byte order mark. Any other encoding gets one clear error."""

import json
import subprocess

import pytest
from harness.settings import BINARY

pytestmark = pytest.mark.cluster
MANIFEST = "# Büro\r\ntenants: { shop: { addressGroups: { blocked: [] }, bridges: { lan: { ports: [vm] } } } }\r\n"
REMEDY = "save it as UTF-8"


def readable(text: str) -> list[bytes]:
    return [text.encode(), *(("\ufeff" + text).encode(encoding) for encoding in ("utf-8", "utf-16-le", "utf-16-be"))]


def unreadable(text: str) -> list[bytes]:
    encodings = "latin-1", "utf-16-le", "utf-16-be", "utf-32"
    return [*((text + "# ü").encode(encoding) for encoding in encodings), text.encode("utf-16-le"), text.encode() + b"\x1a", b"\0\0\0\xfe"]


def run(*words: object, stdin: bytes = b"") -> tuple[int, str]:
    done = subprocess.run(list(map(str, words)), input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False, timeout=60)
    return done.returncode, done.stdout.decode()


def test_files_pipes_and_request_bodies_follow_one_rule(cluster, work):
    cluster.up()
    file, socket = work / "input", cluster.socket("n1")

    def request(method, path, content_type):
        return ["curl", "-sS", "--fail-with-body", "--unix-socket", socket, "-X", method, "-H", f"Content-Type: {content_type}",
                "--data-binary", f"@{file}", f"http://localhost/v1/{path}"]

    def command(*words):
        return [BINARY, *words, "--socket", socket]

    cases = [
        (MANIFEST, command("apply", file)),
        (MANIFEST, command("apply", "-")),
        (MANIFEST, request("POST", "apply", "application/yaml")),
        ("192.0.2.0/24\r\n", command("set", "address-group", "shop/blocked", f"addresses=@{file}")),
        ("192.0.2.0/24\r\n", command("add", "address-group", "shop/blocked", "-")),
        ("Grüße", command("set", "port", "shop/lan/vm", f"userData=@{file}")),
        ('{"description": "Büro"}', request("PATCH", "bridges/shop/lan", "application/json")),
    ]
    for text, words in cases:
        for content in readable(text):
            file.write_bytes(content)
            status, output = run(*words, stdin=content)
            assert status == 0, (words, content, output)
        for content in unreadable(text):
            file.write_bytes(content)
            status, output = run(*words, stdin=content)
            assert status != 0 and REMEDY in output, (words, content, output)
    assert json.loads(cluster.ask("n1", "get", "bridge", "shop/lan", "--json"))["description"] == "Büro"
    assert json.loads(cluster.ask("n1", "get", "address-group", "shop/blocked", "--json"))["addresses"] == ["192.0.2.0/24"]


def test_credential_files_follow_it_too(cluster, work):
    cluster.up()
    file = work / "input"
    cluster.ask("n1", "cluster", "certs", "create", "alice", "--out", work)
    certificate, token = (work / "alice.crt").read_text(), cluster.ask("n1", "cluster", "token")
    revoke = [BINARY, "cluster", "certs", "delete", file, "--socket", cluster.socket("n1")]
    join = [BINARY, "cluster", "join", "--token-file", file, *cluster.place("n2")]
    for text, words in (certificate, revoke), (token, join):
        file.write_bytes(text.encode("utf-16-le"))
        status, output = run(*words)
        assert status != 0 and REMEDY in output, output
    file.write_bytes(certificate.encode("utf-16"))
    assert "is revoked" in run(*revoke)[1]
