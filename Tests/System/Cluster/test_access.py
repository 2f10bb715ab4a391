"""Every peer call and API operation, as a worker, as a removed host and with a revoked key. A new one fails until it is listed here."""

import contextlib
import http.client
import json
import re
import ssl
import subprocess
from collections import defaultdict

from harness.impostor import Impostor, Unwelcome, tls_context
from harness.lan import host_address
from harness.waiting import wait_until
from pytest import fixture, mark, raises

pytestmark = mark.cluster

CALLS_OF_WORKERS = {
    1: "awaitRevision", 2: "replicationStatus", 3: "signCertificate", 6: "report", 7: "digests", 8: "hasCAKey", 10: "compareState",
    11: "offerState", 12: "stateKey", 13: "hasStateKey", 20: "vitalInterfaces", 22: "exposure", 23: "hostBridgeRefusals", 31: "clock",
    40: "memberCheck", 50: "examine", 51: "listenForProbes", 60: "addresses", 70: "standing", 71: "vipClaims", 80: "streamState",
    90: "tunnelKey", 91: "encryptionObstacle", 120: "kubernetesTenants", 130: "logStanding", 140: "roster",
}
RESERVED_CALLS = {4: "caKey", 5: "transferLeadership", 9: "trustsCA", 21: "releaseInterface", 92: "tryEncryption", 100: "neutronCompared", 110: "logLevel"}
RESERVED_QUESTIONS = "frames", "endConnection"

# API operations, by their IDs.
OPEN_OPERATIONS = {"authorities", "join", "health", "ready", "openapi"}
# Those that change something, or might by their method, and that a node's certificate may call.
WRITES_WITH_NODE_CERTIFICATE = {"exchange-probes"}
# The same for root on a worker. They affect only its own host, or nothing.
WRITES_ON_WORKER = {"node-examination", "propose-rules", "release-interface", "upgrade"}
# These fail on a worker for another reason, which their error names.
OTHER_REFUSALS = {"end-connection": "isn't tracked", "exchange-probes": "for nodes", "join": "doesn't belong", "revoke-node-credentials": "neither a removed node"}
# All kinds of objects share their handlers, so bridges stand for the others.
OBJECT_OPERATION = re.compile(r"(create|put|patch|delete)-(?P<kind>.*)")
# A valid query and body for each operation that an empty request wouldn't bring to the check.
REQUESTS = {
    "apply": ("", "tenants: { new: { bridges: { b: {} } } }"),
    "connect-interface": ("", {"bridge": "t/x", "owner": "cni"}),
    "create-bridge": ("", {"name": "t/new"}),
    "create-key": ("", {"name": "new", "role": "operator"}),
    "edit": ("", {"edits": [{"action": "delete", "kind": "chain", "name": "t/x"}]}),
    "end-connection": ("?tenant=t&connection=tcp+10.0.0.1:1+>+10.0.0.2:2", None),
    "join": ("", {"token": "1", "secret": "11", "node": "1", "name": "new", "peerAddress": "192.0.2.9:1", "apiAddress": "192.0.2.9:2",
                  "version": "0.7.0", "certificateRequest": ""}),
    "node-release": ("?host=n1&interface=eth0", None),
    "propose-rules": ("", {"connection": {"from": "t/x/x", "protocol": "tcp", "source": "10.0.0.5", "destination": "10.0.0.6", "port": 80}}),
    "put-rule": ("", {"action": "accept"}),
    "recover": ("", {"lost": ["n1"]}),
    "remove-node": ("?force=true", None),
    "revoke-client": ("", {"serial": "11" * 16}),
    "set-node-log-level": ("?host=n1", {"level": "debug"}),
    "sign-client": ("", {"name": "new", "role": "operator", "certificateRequest": ""}),
    "transact": ("", {"operations": [{"action": "delete", "kind": "chain", "name": "t/x"}]}),
    "transfer": ("?to=n2", None),
}

MANIFEST = """
restrictWorkers: true
tenants:
  t:
    chains: { x: [{ id: x, action: drop }] }
    securityGroups: { x: {} }
    addressGroups: { x: [192.0.2.77] }
    pools: { x: { members: [] } }
    bridges: { x: { subnet: 10.0.0.0/24, ports: { x: {}, y: { address: 10.0.0.6/24, security: x } } } }
"""


@fixture
def site(lan):
    """n1 is the voter, and n2 a worker."""
    lan.build(1)
    subprocess.run(["ip", "address", "add", "192.0.2.200/24", "dev", "switch"], check=True)
    lan.join("n2", "n1", "--role", "learner")
    wait_until(lambda: lan.get("n2", "/readyz")[0] == 200, "readiness of n2")
    lan.apply(MANIFEST)
    return lan


def test_peer_calls(site):
    site.kill("n2")
    before = site.status("n1")
    with Impostor(site, "n2", "n1") as worker:
        worker.listen()
        worker.connect()
        failures = {number: worker.call(number) or "" for number in range(256)}
        known = {number for number, failure in failures.items() if "doesn't know request" not in failure}
        refused = {number for number in known if "only voters" in failures[number]}
        assert (known - refused, refused) == (set(CALLS_OF_WORKERS), set(RESERVED_CALLS))
        assert worker.call(6, b'{"status": {}}') is None
        for question in RESERVED_QUESTIONS:
            assert "only voters" in worker.call(6, json.dumps({question: {}}).encode())

        worker.claim_leadership(before["term"] + 1)
        # The reply shows that the node has read the message before it.
        assert worker.call(13) is None
        after = site.status("n1")
        assert (after["leader"], after["term"]) == ("n1", before["term"])

    site.ask("n1", "cluster", "remove", "n2", "--yes")
    with Impostor(site, "n2", "n1") as removed, raises(Unwelcome, match="was removed"):
        removed.connect()


def operations(site):
    """Yields the ID, method and path of each operation. Paths name objects that exist, where the site has one."""
    revision = site.status("n1")["revision"]
    for path, methods in site.get("n1", "/v1/openapi.json")[1]["paths"].items():
        name = "n1" if "/nodes/" in path or "/hosts/" in path else "default" if re.search("zones|-defaults|-settings", path) else "x"
        filled = path.format_map(defaultdict(lambda: "x", tenant="t", name=name, role="learner", revision=revision))
        for method, operation in methods.items():
            yield operation["operationId"], method.upper(), filled


def statuses(site, context, key=None):
    """The status of each operation at the API port of n1."""
    found = {}
    for name, method, path in operations(site):
        with contextlib.closing(http.client.HTTPSConnection(host_address(1), 7421, context=context, timeout=30)) as connection:
            headers = {"Authorization": f"Bearer {key}"} if key else {}
            body = "{}" if method in ("PUT", "POST", "PATCH") else None
            connection.request(method, path, body, headers | {"Content-Type": "application/json"})
            found[name] = method, connection.getresponse().status
    return found


def state(site):
    cluster = site.status("n1")
    lists = [site.get("n1", f"/v1/cluster/{kind}")[1] for kind in ("keys", "tokens", "clients", "authorities")]
    return cluster["revision"], cluster["term"], site.roles("n1"), lists


def test_api_operations(site):
    site.ask("n1", "cluster", "keys", "create", "x")
    assert site.request("n1", "POST", "/v1/apply?confirm=600", "tenants: { trial: { bridges: { b: {} } } }")[0] == 200
    revoked = site.ask("n1", "cluster", "keys", "create", "admin", "--role", "operator")
    site.ask("n1", "cluster", "keys", "delete", "admin")
    anonymous = ssl.create_default_context(cafile=f"{site.data('n1')}/authorities.pem")
    as_node = tls_context(ssl.PROTOCOL_TLS_CLIENT, f"{site.data('n2')}/node.crt", f"{site.data('n2')}/node.key")
    before = state(site)

    assert {name for name, (_, status) in statuses(site, anonymous, revoked).items() if status != 401} == OPEN_OPERATIONS
    writes = {name for name, (method, status) in statuses(site, as_node).items() if method != "GET" and status < 400}
    assert writes == WRITES_WITH_NODE_CERTIFICATE

    kinds = {match["kind"] for name, _, _ in operations(site) if name.startswith("patch-") and (match := OBJECT_OPERATION.fullmatch(name))}
    succeeded, unexplained = set(), {}
    for name, method, path in operations(site):
        if method == "GET":
            continue
        query, body = REQUESTS.get(name, ("", None if method == "DELETE" else {}))
        status, reply = site.request("n2", method, path + query, body)
        is_of_other_kind = (match := OBJECT_OPERATION.fullmatch(name)) and match["kind"] in kinds - {"bridge"}
        if status < 400:
            succeeded.add(name)
        elif OTHER_REFUSALS.get(name, "voter") not in reply["detail"] and not is_of_other_kind:
            unexplained[name] = reply["detail"]
    assert (succeeded, unexplained) == (WRITES_ON_WORKER, {})
    assert state(site) == before

    site.ask("n1", "cluster", "remove", "n2", "--yes")
    assert {name for name, (_, status) in statuses(site, as_node).items() if status != 401} == OPEN_OPERATIONS
