#!/usr/bin/python3
"""What commands and the API answer to everyday requests and slips.   commands.py BINARY"""
import glob
import http.client
import json
import os
import shutil
import ssl
import subprocess
import sys
import tempfile

import jsonschema
import yaml

from checks import check, finish, refused
from cluster import Refused, wait_for
from hosts import Hosts, isolate

ROOT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../..")
NETWORK = """
tenants:
  acme:
    securityGroups: { ssh: { in: [{ protocol: tcp, port: 22 }] } }
    addressGroups: { offices: [%s] }
    bridges:
      web: { subnet: 10.0.1.0/24, ports: { a: { address: 10.0.1.11/24, security: ssh, host: n2, interface: tap0 }, b: {} } }
    routers:
      gw:
        bgp: { as: 65001 }
        links: [{ bridge: web }, { router: provider/edge, address: 100.64.0.2/30, peer: 100.64.0.1/30 }]
        ports:
          up: { address: 100.64.1.2/30, host: n1, interface: none0, peers: [{ address: 100.64.1.1, as: 65100, password: s3cret }] }
  provider:
    chains: { guard: [{ action: accept }] }
    routers: { edge: {}, private: {} }
""" % ", ".join(f"198.51.100.{number}" for number in range(1, 200))


def saved(c, text, encoding="utf-8"):
    with open(f"{c.directory}/net.yaml", "w", encoding=encoding) as file:
        file.write(text)
    return file.name


def founding(c):
    os.mkdir(c.data("n1"), 0o755)
    c.found("n1")
    subprocess.run("ip address add 192.0.2.254/24 dev switch".split(), check=True)
    token = c.ask("n1", "cluster", "token")
    refused("a wrong address is refused", "eth0 has 192.0.2.2", 1,
            lambda: c.run("cluster", "join", token, *c.place("n2"), "--address", "192.0.2.222"))
    check("before the token is spent, which may be pasted with blanks", c.run("cluster", "join", f" {token}\n", *c.place("n2")))
    c.start("n2")
    c.join("n3", "n1")
    wait_for(lambda: list(c.roles("n1").values()) == ["voter"] * 3, 20, "three voters")
    check("a manifest in UTF-16 is applied", "created" in c.ask("n1", "apply", saved(c, NETWORK, "utf-16"), "--wait"))
    check("only the owner reads the databases", {os.stat(file).st_mode & 0o777 for file in glob.glob(f"{c.data('n1')}/*.db*")} == {0o600})


def printing(c):
    for command in ("get ports", "get node n1", "describe node n2", "describe bridge acme/web", "export", "topology", "status", "flows",
                    "tunnels", "datapath", "rules", "state", "state peers", "bgp status", "cluster list", "unbind acme/web/b"):
        values = [read(c.ask("n1", *command.split(), *how)) for read, *how in
                  ((json.loads, "--json"), (json.loads, "-o", "json"), (yaml.safe_load, "-o", "yaml"))]
        check(f"{command} prints JSON and YAML", len({(type(value), len(value)) for value in values}) == 1)
    check("YAML says what JSON says", yaml.safe_load(c.ask("n1", "get", "ports", "-o", "yaml")) == json.loads(c.ask("n1", "get", "ports", "--json")))
    check("an export in JSON is a manifest", "nothing to change" in c.ask("n1", "diff", saved(c, c.ask("n1", "export", "--json"))))
    check("answers stand under the host's name", list(json.loads(c.ask("n1", "tunnels", "--json"))) == ["n1"])
    check("all tenants are listed", c.ask("n1", "get", "tenants").split()[-2:] == ["acme", "provider"])
    status = c.ask("n3", "status")
    check("status has a verdict and the problems of all hosts", status.startswith("DEGRADED:") and "n2: acme/web/a is not bound" in status)
    c.places["n2"].run("ip", "link", "add", "tap0", "type", "veth")
    check("and marks an interface that is down", wait_for(lambda: "link down" in c.ask("n3", "status"), 10, "the mark"))
    check("bgp status names a missing interface", "none0" in c.ask("n1", "bgp", "status"))
    check("a list of one object has its name", "acme/ssh" in c.ask("n1", "get", "security-groups"))
    check("that object alone shows its rules", "port 22" in c.ask("n1", "get", "security-group", "acme/ssh"))
    check("zeros are shown on request", ["parking full" in c.ask("n1", "datapath", "-o", how) for how in ("table", "wide")] == [False, True])
    try:
        c.ask("n1", "diff", saved(c, NETWORK.replace("100.77,", "100.222,")))
        raise AssertionError("nothing would change")
    except Refused as plan:
        check("diff shows only the address that changes", "+ 198.51.100.222" in plan.text and "100.78" not in plan.text)
    check("a plan marks a port that is deleted while in use",
          "in use: tap0 on n2" in c.ask("n1", "apply", "--dry-run", saved(c, NETWORK.replace("{ a: {", "{ c: {"))))


def counting(c):
    sender = c.machine("n3", "tap3", "52:54:00:00:00:03", "10.0.1.13/24")
    c.ask("n1", "bind", "acme/web/b", "n3", "tap3", "--wait")
    sender.run("ip", "neighbor", "add", "10.0.1.11", "dev", "eth0", "lladdr", c.get("n1", "/v1/ports/acme/web/a")[1]["mac"])
    sender.run("bash", "-c", "echo >/dev/udp/10.0.1.11/9")
    check("rules counts what other hosts dropped", wait_for(lambda: "acme/ssh" in c.ask("n1", "rules", "drop"), 20, "the count"))
    check("in JSON on request", [len(json.loads(c.ask("n1", "rules", "--json", *more))) for more in ((), ("--all",))] == [1, 3])
    c.ask("n1", "unbind", "acme/web/b")
    del c.places["machine tap3"]
    sender.end()


def slips(c):
    for command, text, code in [
        ("stauts", "did you mean status?", 64), ("cluster lits", "did you mean list?", 64),
        ("get node n9", "the nodes are n1, n2, n3", 3), ("export --tenant amce", "did you mean acme?", 3),
        ("get ports --tenant amce", "no such tenant", 3), ("get ports --host n9", "no such host", 3),
        ("get ports --device web", "write tenant/device", 1), ("get bridge müller/web", "a-z", 64),
        ("diff /nowhere.yaml", "No such file", 2), ("diff /dev/null", "/dev/null: the file is empty", 2),
        (f"diff {tempfile.mkdtemp(dir=c.directory)}", "has no manifests", 2),
        ("delete host n2", "still used by acme/web/a", 1), ("delete port acme/web/gw", "is linked to acme/gw/web\n    --cascade", 1),
        ("delete bridge acme/web", "--cascade", 1), ("delete security-group acme/ssh", "still used by acme/web/a", 1),
        ("delete tenant acme", "selvage delete tenant acme --all", 3), ("cluster token --ttl 1s", "--ttl 1s: use 1m to 7d", 1),
        ("cluster certs --issue bob+smith", '"bob+smith": isn\'t a valid name', 1),
    ]:
        refused(f"{command} names the way out", text, code, lambda: c.ask("n1", *command.split()))


def checking(c):
    files = glob.glob(f"{ROOT}/cluster-examples/*.yaml") + [f"{ROOT}/Tests/Compatibility/Fixtures/objects.yaml"]
    files.append(saved(c, c.ask("n1", "export", "--tenant", "acme")))
    check("check needs no cluster", c.run("check", *files).count("no errors") == len(files))
    for peer, status, words in ("192.0.2.1", 0, "no errors"), ("x", 1, "underlay peer 1"):
        underlay = f"loopback: 198.51.100.1\nas: 65001\npeers: [{{ address: {peer}, as: 65000 }}]"
        done = subprocess.run([sys.argv[1], "check", "-"], input=underlay, capture_output=True, text=True)
        check(f"check reads an underlay file: {words}", done.returncode == status and words in done.stdout + done.stderr)
    schema = jsonschema.Draft7Validator(json.loads(c.run("check", "--schema")))
    for file in files:
        schema.validate(json.loads(json.dumps(yaml.safe_load(open(file)))))
    wrong = NETWORK.replace("password", "pasword")
    check("the schema fits all examples, and no unknown key", not schema.is_valid(yaml.safe_load(wrong)))
    def fits(text):
        return schema.is_valid(yaml.safe_load(text if text.startswith("encrypt") else "tenants: { t: { %s } }" % text))

    check("nor a wrong value", not any(map(fits, [
        "encrypt: ture", "routers: { r: { outside: host } }", "routers: { r: { outside: true } }", "bridges: { b: { dhcp: ture } }",
        "securityGroups: { g: { in: [{ protocol: upd }] } }", "securityGroups: { g: { in: { port: 70000 } } }",
        "bridges: { b: { subnet: 10.0.1.0/33 } }", "bridges: { b: { ports: { p: { vlan: 5000 } } } }"])))
    check("but natural spellings", all(map(fits, [
        "bridges: { b: { ports: vm, dhcp: { lease: 2h } } }", "bridges: { b: { ports: { vm: { address: 10.0.1.5, trunk: all } } } }",
        "routers: { r: { links: b, publish: { protocol: TCP, port: [80, 443], to: vm } } }", "chains: { c: { action: DROP } }"])))
    done = subprocess.run(["bash", "-c", f"{c.binary} check <(cat)"], input=wrong, capture_output=True, text=True, timeout=20)
    check("check reads pipes, and finds mistakes", done.returncode == 1 and "did you mean password?" in done.stderr)


def tenants(c):
    key, authorities = c.ask("n1", "cluster", "keys", "create", "ci", "--role", "tenant:acme"), f"{c.data('n1')}/authorities.pem"
    with open(f"{c.directory}/key", "w") as file:
        file.write(key)
    tenant = lambda *command: c.run(*command, "--server", "192.0.2.1", "--ca", authorities, "--access-key", file.name)
    plain = tenant("export")
    check("a tenant sees its topology", "bridge web" in tenant("topology"))
    check("a tenant sees no password", "100.64.1.1" in plain and "s3cret" not in plain + tenant("get", "ports", "--json"))
    check("it applies its own export", "nothing to change" in tenant("apply", saved(c, plain)))
    c.request("n1", "PATCH", "/v1/ports/provider/edge/acme-gw", {"inbound": "guard"})
    for text in tenant("export"), plain:
        check("also when the provider filters its end of the link", "nothing to change" in tenant("apply", saved(c, text)))
    check("and changes it", "1 changed" in tenant("apply", saved(c, plain.replace("10.0.1.11", "10.0.1.12"))))
    check("password and filter stay", all(word in c.ask("n1", "export") for word in ("s3cret", "inbound: guard")))
    refused("it doesn't change the provider's end", "may not change", 1, lambda: tenant("apply", saved(c, plain.replace("100.64.0.", "100.64.9."))))
    refused("nor find other routers", "does not exist", 1, lambda: tenant("apply", saved(c, plain.replace("provider/edge", "provider/private"))))
    refused("nor try out what others have", "may not change", 2,
            lambda: tenant("diff", "--keep", saved(c, "tenants: { provider: { routers: { private: {} } } }")))
    refused("a hidden password is never stored", "password is hidden", 1, lambda: c.ask("n1", "apply", saved(c, plain.replace("65100", "65101"))))
    refused("a provider's manifest cuts no tenant off", "--cascade", 1, lambda: c.ask("n1", "apply", saved(c, "tenants: { provider: {} }")))
    check("a cascade tells what went with it", "also deleted: port acme/gw/" in c.ask("n1", "delete", "router", "provider/edge", "--cascade"))
    context = ssl.create_default_context(cafile=authorities)
    links = [http.client.HTTPSConnection("192.0.2.1", 7421, context=context, timeout=20) for _ in range(260)]
    for link in links:
        link.request("GET", "/v1/pools?stale=true", headers={"Authorization": f"Bearer {key}"})
    statuses = [link.getresponse().status for link in links]
    check("one key gets 256 connections", (statuses.count(200), statuses.count(429)) == (256, 4))
    again = json.loads(c.ask("n1", "cluster", "keys", "create", "ci", "--json"))
    check("replacing a key is reported, and keeps its role", again["replaced"] and again["role"] == "tenant:acme")


def patching(c):
    path = "/v1/ports/acme/web/a"
    before = c.get("n1", path)[1]
    status, after = c.request("n3", "PATCH", path, {"enabled": False, "security": None})
    del before["security"]
    check("PATCH changes only what it names", status == 200 and after == {**before, "enabled": False, "revision": after["revision"]})
    check("a MAC too", c.request("n1", "PATCH", path, {"mac": "02:00:00:00:00:07"})[1]["macSource"] == "configured")
    check("but no unknown key", c.request("n1", "PATCH", path, {"secuirty": None})[0] == 422)
    check("and no missing object", c.request("n1", "PATCH", path + "x", {})[0] == 404)
    check("a key that comes twice is refused", c.request("n1", "PUT", path, '{"enabled":true,"enabled":false}')[0] == 400)
    events = c.get("n1", f"/v1/watch?revision={after['revision'] - 1}&seconds=0")[1].decode()
    check("events have the revision of the creation", f'"created":{before["created"]},' in events)
    check("a refusal stays short", len(str(c.request("n1", "POST", "/v1/bridges", {"name": "x" * 1_000_000})[1])) < 30_000)


def leaving(c):
    c.ask("n1", "cluster", "snapshot", "save", f"{c.directory}/backup")
    c.places["r1"], c.places["n4"], c.places["n5"] = c.places["n1"], c.places["n3"], c.places["n2"]
    refused("a restore at another host's address names that host", "--name n1", 1,
            lambda: c.run("cluster", "snapshot", "restore", f"{c.directory}/backup", *c.place("r1")))
    c.ask("n1", "cluster", "remove", "n3")
    wait_for(lambda: "was removed" in c.ask("n3", "status", "--host", "n3"), 20, "n3 knows why it has no leader")
    c.processes["n3"].terminate()
    check("a removed node says so, and stops quietly", c.processes.pop("n3").wait(20) == 0 and "ERROR" not in c.log("n3"))
    check("its address is free again", c.join("n4", "n1") is None and "n3" not in c.ask("n1", "get", "hosts"))
    wait_for(lambda: c.roles("n1").get("n4") == "voter", 20, "n4 votes")
    c.kill("n2")
    wait_for(lambda: c.ask("n1", "cluster", "remove", "n2"), 20, "n2 is removed")
    check("status names ports without a node", "n2: has bound ports but no node" in c.ask("n1", "status"))
    refused("unless ports are left there", "--name n2", 1, lambda: c.join("n5", "n1"))


isolate()
cluster = Hosts(os.path.abspath(sys.argv[1]), tempfile.mkdtemp(prefix="selvage-commands-"))
try:
    for part in founding, printing, counting, slips, checking, tenants, patching, leaving:
        part(cluster)
finally:
    cluster.stop()
    shutil.rmtree(cluster.directory)
finish()
