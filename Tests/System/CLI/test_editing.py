"""The commands that change one object, and the guards of `apply`."""

import json
import os
import pty
import re
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from cluster import Refused
from harness.scripts import case, scripts
from harness.settings import ROOT

pytestmark = [pytest.mark.cluster]
SHOP = """
tenants:
  shop:
    protected: true
    securityGroups: { web: { in: [{ protocol: tcp, port: 80 }] } }
    bridges:
      lan:
        subnet: 10.0.1.0/24
        dhcp: true
        ports: { vm: { address: 10.0.1.11, security: web, host: n1, interface: tap0 }, box: { address: 10.0.1.12 } }
"""


@pytest.fixture
def selvage(cluster, work, monkeypatch):
    cluster.up()
    monkeypatch.chdir(work)
    monkeypatch.setenv("TMPDIR", str(work))
    (work / "shop.yaml").write_text(SHOP)
    return lambda line: cluster.ask("n1", *shlex.split(line, comments=True))


def refusal(selvage, line, status=1):
    with pytest.raises(Refused) as error:
        selvage(line)
    assert error.value.code == status, error.value.text
    return error.value.text


@pytest.mark.needs("namespaces", "busybox")
@scripts(case("Cluster/renames.py"))
def test_with_traffic(script):
    script.run()


def test_the_manuals_commands_work_and_are_undone_in_turn(selvage, monkeypatch):
    monkeypatch.setenv("VISUAL", "true")
    exports = [selvage("export")]
    for line in re.findall(r"^selvage (.*)", (ROOT / "docs/how-to/changes.md").read_text().partition("## Manifests")[0], re.MULTILINE):
        if not line.startswith("find"):
            selvage("{} --dry-run {}".format(*line.split(maxsplit=1)))
            assert selvage("export") == exports[-1], line
        if "done:" in selvage(line):
            exports.append(selvage("export"))
    assert len(exports) > 10
    for export in reversed(exports[:-1]):
        selvage("undo")
        assert selvage("export") == export


def test_changes_show_their_effect_and_honor_expectations(selvage):
    selvage("apply shop.yaml")
    selvage("add tenant shop expect 'box cannot reach vm TCP 22'")
    assert re.search(r"opens .*box.*vm.*tcp 443", selvage("add security-group web in protocol=tcp port=443"))
    assert re.search(r"closes .*tcp 443", selvage("remove security-group web in port=443"))
    assert "would break" in refusal(selvage, "add security-group web in protocol=tcp port=22")
    assert "would allow all traffic" in refusal(selvage, "add security-group web in protocol=udp port=")
    assert "does not exist" in refusal(selvage, "set port vm security=wbe --dry-run")
    assert "did you mean subnet" in refusal(selvage, "set bridge lan subnte=10.0.2.0/24")
    assert "exists already" in refusal(selvage, "create bridge shop/lan", 4)
    assert "would disconnect: shop/lan/vm" in selvage("delete port shop/lan/vm --dry-run")
    assert "120 s" in selvage("set port vm labels.app=shop --confirm 2m")
    assert "is confirmed" in selvage("confirm")
    for text in "10.0.1.11", "tap0", "app=shop":
        assert [row["name"] for row in json.loads(selvage(f"find {text} --json"))] == ["shop/lan/vm"]
    refusal(selvage, "find 10.0.1.1", 3)


def test_concurrent_additions_all_count(selvage):
    selvage("apply shop.yaml")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(selvage, [f"add security-group web in protocol=udp port={port}" for port in range(1, 17)]))
    assert len(json.loads(selvage("get security-group shop/web --json"))["in"]) == 17


def test_a_fragment_is_refused_merged_or_reported(selvage, work):
    selvage("apply shop.yaml")
    before = selvage("export")
    (work / "new.yaml").write_text("tenants: { shop: { bridges: { lan: { ports: new } } } }")
    assert "would disconnect lan/vm" in refusal(selvage, "apply new.yaml")
    assert "is protected" in refusal(selvage, "diff new.yaml")
    last = selvage("apply new.yaml --allow-disconnect").splitlines()[-2:]
    assert last[0] == "disconnected: shop/lan/vm"
    selvage(last[1].partition("selvage ")[2])
    assert selvage("export") == before
    selvage("apply --merge new.yaml")
    assert [line for line in selvage("export").splitlines() if "new: {}" not in line] == before.splitlines()
    assert "nothing to change" in selvage("diff --merge -f new.yaml")


def test_files_and_directories_form_one_manifest(selvage, cluster, work):
    (work / "net/more").mkdir(parents=True)
    (work / "net/a.yaml").write_text("tenants: { shop: { bridges: { lan: { security: web } } } }")
    (work / "net/more/b.yml").write_text("%YAML 1.1\n---\ntenants: { shop: { securityGroups: { web: {} } } }\n...\n", encoding="utf-16")
    (work / "net/README").write_text("[")
    for files in "net", "net/a.yaml net/more/b.yml", "-f net/more -f net/a.yaml":
        assert "no errors" in cluster.run("check", *files.split())
        assert "2 to create" in selvage(f"apply --dry-run {files}")
    (work / "net/z.yaml").write_text("tenants:\n  shop:\n    routers: { gw: { outside: host } }\n")
    assert "net/z.yaml:3:" in refusal(selvage, "apply net")


def test_edit_loses_neither_text_nor_a_concurrent_change(selvage, cluster, work, monkeypatch):
    def editor(script):
        (work / "editor").write_text(script)
        monkeypatch.setenv("VISUAL", f"sh -e {work}/editor")

    def bridge():
        return json.loads(selvage("get bridge shop/lan --json"))

    selvage("apply shop.yaml")
    meanwhile = f"{cluster.binary} set bridge lan --socket {cluster.socket('n1')}"
    editor("printf 'description: mine\\ndns: ture\\n' >>$1")
    resume = refusal(selvage, "edit bridge lan").rpartition("selvage ")[2]
    editor(f"sed -i s/ture/true/ $1; {meanwhile} multicast=true")
    selvage(resume)
    assert bridge()["description"] == "mine" and {"dns", "multicast"} <= bridge().keys()
    editor(f"sed -i s/mine/again/ $1; {meanwhile} description=theirs")
    assert "changed meanwhile" in refusal(selvage, "edit bridge lan", 4)
    assert bridge()["description"] == "theirs"

    editor("if grep -q '#: .*did you mean enabled' $1; then sed -i s/enbaled/enabled/ $1; else echo 'enbaled: false' >>$1; fi")
    terminal = pty.openpty()
    subprocess.run([cluster.binary, "edit", "bridge", "lan", "--socket", cluster.socket("n1")], stdin=terminal[1], check=True, timeout=60)
    for end in terminal:
        os.close(end)
    assert not bridge()["enabled"]


def test_plans_of_egress_publishing_and_deletion(selvage):
    selvage("create bridge shop/lan subnet=10.0.1.0/24")
    selvage("create port shop/lan/vm address=10.0.1.11")
    selvage("create router shop/gw links=lan")
    assert selvage("set router gw outside=hosts").count("-> outside") == 1
    plan = selvage("add router gw publish port=443 to=vm")
    assert "tcp 443" in plan
    assert "closes" not in plan
    assert "--cascade" in refusal(selvage, "delete bridge shop/lan --dry-run")


def test_terms_of_other_products_lead_to_ours(selvage):
    assert "selvage undo" in refusal(selvage, "rollback", 64)
    assert "use security-group or chain" in refusal(selvage, "get acls", 64)


def test_a_viewer_is_told_that_it_is_read_only(selvage, cluster):
    with pytest.raises(Refused) as error:
        cluster.run("create", "bridge", "shop/lan", *map(str, cluster.remote_options("n1", "viewer")))
    assert "is read-only (role viewer)" in error.value.text


def test_an_alias_needs_the_permission_of_its_key(selvage, cluster):
    selvage("apply shop.yaml")
    before, options = selvage("export"), [*map(str, cluster.remote_options("n1", "tenant:shop"))]
    for line in "set tenant shop timeouts.udp=9", "set tenant shop limits.natMappings=9", "set port box host=n1 nic=eth7":
        with pytest.raises(Refused) as error:
            cluster.run(*line.split(), *options)
        assert re.search("operator|may not", error.value.text), error.value.text
    assert selvage("export") == before
