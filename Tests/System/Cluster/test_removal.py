"""A removed host keeps no access: by its tunnels, by the credentials that it has made, or by the CA's key."""

import json
import socket
import subprocess
from pathlib import Path

from cluster import SLOWNESS, Refused
from harness.impostor import Impostor, Unwelcome, identity
from harness.lan import answers, ask, host_address, sh
from harness.shop import VM, tenant
from harness.waiting import wait_until
from pytest import mark, raises

pytestmark = mark.cluster


def remote(lan, *arguments):
    return lan.router.run(lan.binary, *map(str, arguments), "--server", host_address(1), "--ca", f"{lan.data('n1')}/authorities.pem")


def tunnel_packets(lan, host):
    [counter] = [item["counter"] for item in json.loads(sh(lan.places[host], "nft --json list counters"))["nftables"] if item.get("counter", {}).get("name") == "arrived"]
    return counter["packets"]


def test_a_removed_host_gets_no_tunnel_packets(lan):
    lan.build(3)
    client, server = VM(lan, "client", "n1", 1, 11), VM(lan, "server", "n3", 1, 12)
    lan.apply({"tenants": {"shop": tenant([client, server])}})
    sh(lan.places["n3"], """nft 'add table ip test; add counter ip test arrived
        add chain ip test in { type filter hook prerouting priority -400; }; add rule ip test in udp dport 4789 counter name arrived'""")
    answers("server", client.place, server.addresses[4], 8080)
    assert tunnel_packets(lan, "n3") > 0

    lan.ask("n1", "cluster", "remove", "n3", "--yes")
    for name in "n1", "n2":
        wait_until(lambda name=name: "n3 is unreachable through its tunnel" in lan.log(name), f"the end of the tunnel from {name}")
    before = tunnel_packets(lan, "n3")
    # Two timeouts, in which probes would be due too. An unknown address makes the client flood.
    for address in server.addresses[4], "10.0.1.99":
        assert ask(client.place, address, 8080, socket.SOCK_DGRAM) is None
    assert tunnel_packets(lan, "n3") == before

    # The running node takes a new identity, and its workload is back.
    former = identity(lan, "n3")["node"]
    lan.places["n3"].run(lan.binary, "cluster", "join", "--rejoin", lan.ask("n1", "cluster", "token"), "--data", lan.data("n3"))
    wait_until(lambda: identity(lan, "n3")["node"] != former and lan.get("n3", "/readyz")[0] == 200, "the new identity of n3")
    answers("server", client.place, server.addresses[4], 8080)
    assert not list(Path(lan.data("n3"), "former").glob("authority-*"))


def test_the_credentials_of_a_removed_host_end(lan, work):
    lan.build(3)
    kept_token, kept_key = lan.ask("n1", "cluster", "token"), lan.ask("n1", "cluster", "keys", "create", "kept")
    token = lan.ask("n3", "cluster", "token", "--role", "voter")
    first = lan.ask("n3", "cluster", "keys", "create", "first", "--role", "operator")
    lan.ask("n3", "cluster", "certs", "create", "ann", "--out", str(work))
    # These never touch n3, and the key that made them is gone.
    second = remote(lan, "cluster", "keys", "create", "second", "--role", "operator", "--access-key", first)
    later_token = remote(lan, "cluster", "token", "--access-key", second)
    lan.ask("n1", "cluster", "keys", "delete", "first")
    with raises(Refused, match="remove or demote it first"):
        lan.ask("n1", "cluster", "revoke", "n3", "--yes")

    output = lan.ask("n1", "cluster", "remove", "n3", "--yes")
    for words in "access keys second", "client certificates ann", later_token.split(".")[1], "selvage cluster revoke n3", "certs --rotate":
        assert words in output
    with raises(Refused, match="doesn't belong to this cluster"):
        lan.run("cluster", "join", token, *lan.place("n4"))

    revoked = json.loads(lan.ask("n1", "cluster", "revoke", "n3", "--yes", "--json"))
    assert revoked == {"keys": ["second"], "certificates": ["ann"], "tokens": [later_token.split(".")[1]]}
    for credential in ["--access-key", second], ["--cert", work / "ann.crt", "--key", work / "ann.key"]:
        with raises(Refused, match="invalid|revoked"):
            remote(lan, "get", "hosts", *credential)
    assert "n1" in remote(lan, "get", "hosts", "--access-key", kept_key)
    lan.run("cluster", "join", kept_token, *lan.place("n4"))


def forge(lan, thief, name, uri, serial=1):
    """Signs a certificate with the CA's key from a node's directory."""
    [authority_key] = Path(lan.data(thief)).glob("authority-*.key")
    certificate, key = f"{lan.directory}/{name}.crt", f"{lan.directory}/{name}.key"
    subprocess.run([
        "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}", "-keyout", key,
        "-out", certificate, "-CA", f"{lan.data(thief)}/authorities.pem", "-CAkey", authority_key, "-set_serial", str(serial),
        "-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName=URI:{uri}"], check=True, capture_output=True)
    return certificate, key


def test_a_former_voters_ca_key_signs_nothing_that_nodes_accept(lan, work):
    lan.build(3)
    lan.join("n4", "n1", "--role", "learner")
    lan.ask("n1", "cluster", "certs", "create", "ann", "--role", "operator", "--out", str(work))
    [issued] = lan.get("n1", "/v1/cluster/clients")[1]
    wait_until(lambda: list(Path(lan.data("n3")).glob("authority-*.key")), "the CA's key on n3")
    base = f"selvage://{identity(lan, 'n1')['cluster']}"
    operator = forge(lan, "n3", "operator", f"{base}/client/ann/operator", int(issued["serial"], 16))
    node = forge(lan, "n3", "node", f"{base}/node/{identity(lan, 'n4')['node']}")
    lan.kill("n4")

    def hosts(credential):
        return remote(lan, "get", "hosts", "--cert", credential[0], "--key", credential[1])

    assert "n1" in hosts(operator) and "n1" in hosts(node)
    lan.ask("n1", "cluster", "remove", "n3", "--yes")
    for credential in operator, node:
        with raises(Refused, match="no record of the certificate"):
            hosts(credential)
    with Impostor(lan, "n4", "n1", node) as impostor, raises(Unwelcome, match="no record"):
        impostor.connect()

    assert "n1" in hosts((work / "ann.crt", work / "ann.key"))
    lan.start("n4")
    wait_until(lambda: lan.get("n4", "/readyz")[0] == 200, "readiness of n4")


def test_certificates_renew_while_the_ca_is_exposed(cluster):
    cluster.up(3, ["--certificate-seconds", "9"])
    cluster.join("n4", "n1", "--role", "learner")
    cluster.wait_until_ready("n4")
    cluster.ask("n1", "cluster", "remove", "n3", "--yes")
    wait_until(lambda: "n3" not in cluster.roles("n4"), "the removal on n4")
    cluster.restart("n4")
    cluster.kill("n4")
    renewals = cluster.log("n2").count("renewed the node's certificate")
    wait_until(lambda: cluster.log("n2").count("renewed the node's certificate") > renewals, "a renewal", 30 * SLOWNESS)
    cluster.restart("n2")
    cluster.ask("n1", "cluster", "transfer", "n2")
    cluster.start("n4")
    cluster.wait_until_ready("n4")

    cluster.ask("n1", "cluster", "certs", "--rotate", "--grace-days", "0")
    wait_until(lambda: not any("certificate authority" in alarm for alarm in cluster.status("n4")["alarms"]), "the end of the rotation")
    assert [ca["requiresRecords"] for ca in cluster.get("n4", "/v1/cluster/authorities")[1]["authorities"]] == [True]


def test_a_survivor_rejoins_a_cluster_that_was_founded_anew(cluster):
    cluster.up(1)
    for name in "n2", "n3":
        cluster.join(name, "n1", "--role", "learner")
        cluster.wait_until_ready(name)
    former = cluster.status("n1")["cluster"]
    rejoin = "cluster", "join", "--rejoin", "--data", cluster.data("n3")
    for options, words in ([], "still a member"), (["--name", "other"], "omit --name"):
        with raises(Refused, match=words):
            cluster.run(*rejoin, cluster.ask("n1", "cluster", "token"), *options)
    cluster.kill("n1")
    cluster.restart("n2")
    cluster.kill("n2")
    cluster.run("cluster", "recover", "--cluster", former, "--data", cluster.data("n2"))
    cluster.start("n2")
    cluster.wait_until_ready("n2")
    cluster.run(*rejoin, cluster.ask("n2", "cluster", "token"))
    wait_until(lambda: cluster.roles("n3") == {"n2": "voter", "n3": "voter"}, "the new membership of n3")
    assert json.loads(Path(cluster.data("n3"), "former/node.json").read_text())["cluster"] == former
