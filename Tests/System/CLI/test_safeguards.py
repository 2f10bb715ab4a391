"""Changes never lose anything silently, and say when they have no effect."""

import json
import shlex
import signal
import subprocess

import pytest
from harness.settings import BINARY

pytestmark = pytest.mark.cluster
SHOP = """
tenants:
  shop:
    protected: PROTECTION
    expect: [vm cannot reach box tcp 22]
    securityGroups: { web: { in: [{ protocol: tcp, port: 8080 }] } }
    chains: { edge: [{ action: accept }] }
    addressGroups: { blocked: [192.0.2.99] }
    pools: { www: { members: [{ address: 10.0.1.11 }] } }
    bridges:
      lan:
        subnet: 10.0.1.0/24
        dhcp: true
        ports: { box: { security: web }, vm: { address: 10.0.1.11/24, security: web, host: n1, interface: tap0, userData: secret } }
    routers:
      gw: { links: lan, outside: hosts, publish: [{ port: 2200, to: lan/box, target: 8080 }] }
"""


class Shop:
    def __init__(self, cluster, work):
        self.cluster, self.work = cluster, work

    def __call__(self, line, status=0, **options):
        """Runs a command, and returns both of its outputs."""
        words = [BINARY, *shlex.split(line), *(() if line.startswith(("check", "cluster snapshot")) else ("--socket", self.cluster.socket("n1")))]
        options = {"stdout": subprocess.PIPE, "input": ""} | options
        done = subprocess.run(words, cwd=self.work, stderr=subprocess.PIPE, text=True, check=False, **options)
        text = (done.stdout or "") + done.stderr
        assert done.returncode == status, text
        return text

    def apply(self, protection):
        (self.work / "shop.yaml").write_text(SHOP.replace("PROTECTION", protection))
        self("apply shop.yaml")


@pytest.fixture
def shop(cluster, work):
    cluster.up()
    shop = Shop(cluster, work)
    shop.apply("true")
    return shop


def test_protection_warns_or_refuses_on_every_path(shop):
    shop("set tenant shop expect=")
    shop("remove router gw publish port=2200")
    commands = "delete port vm", "remove bridge lan ports vm", "delete bridge lan --cascade", "delete tenant shop --all"
    for command in commands:
        output = shop(command)
        assert "is protected" in output and "selvage undo" in output, command
        shop("undo")
    fragment = "tenants: { shop: { bridges: { lan: { ports: [vm, box] } } } }"
    assert "loses its protection" in shop("diff -", 1, input=fragment)

    shop("set tenant shop protected=strict")
    for command in commands:
        assert "is protected" in shop(command, 1), command
        shop(f"{command} --dry-run")
        shop(f"{command} --dry-run --enforce", 1)
    deletion = {"operations": [{"action": "delete", "kind": "port", "name": "shop/lan/vm"}]}
    assert shop.cluster.request("n1", "POST", "/v1/transactions", deletion)[0] == 409
    shop("set tenant shop protected=", 1)
    shop("apply -", input=fragment)
    assert "protected: strict" in shop("export")
    shop("delete port vm --allow-disconnect")
    shop("set tenant shop protected=false")
    assert "strict" not in shop("export")


def test_a_dry_run_can_have_the_real_exit_status(shop):
    change = "add security-group web in protocol=tcp port=22 --dry-run"
    assert "is broken" in shop(change)
    shop(f"{change} --enforce", 1)
    shop(f"{change} --enforce --force")


def test_incomplete_output_fails_the_command(shop):
    for command, status in ("export", 1), ("cluster keys create ci --renew", 1), ("get ports --json", 1), ("diff shop.yaml", 2):
        with open("/dev/full", "w") as full:
            assert "output is incomplete" in shop(command, status, stdout=full)


def test_changes_without_effect_warn(shop):
    assert "rule 2 never matches, because rule 1" in shop("add chain edge rules source=203.0.113.9 action=drop")
    assert "never matches" not in shop("remove chain edge rules action=accept")
    assert "web blocks port 444" in shop("add router gw publish port=444 to=vm")
    assert "shop/lan/vmm, which doesn't exist" in shop("add router gw publish port=445 to=lan/vmm")
    directory = shop.work / "manifests"
    directory.mkdir()
    (directory / "a.yaml").write_text(shop("export"))
    (directory / "b.yaml.txt").write_text("tenants: {}")
    (directory / "selvage.json").write_text(shop("check --schema"))
    assert "skipped manifests/b.yaml.txt" in shop("diff manifests")


def test_previews_are_true(shop):
    assert "opens" not in shop("remove router gw publish to=box --dry-run")
    assert "as any free address" not in shop("add security-group web in protocol=udp port=53 --dry-run")
    assert "8 bytes" not in shop("set port box userData=hello-world --dry-run")


@pytest.mark.long
def test_a_write_that_times_out_may_still_apply(shop):
    node = shop.cluster.processes["n1"]
    node.send_signal(signal.SIGSTOP)
    try:
        assert "may still take effect: check selvage history" in shop("set port vm labels.app=web --timeout 1", 5)
        assert "may still" not in shop("get ports --timeout 1", 5)
    finally:
        node.send_signal(signal.SIGCONT)


def test_block_lists_load_as_they_are_published(shop):
    def members():
        return json.loads(shop("get address-group shop/blocked --json"))["addresses"]

    text = "; Last-Modified: today\r\n198.51.100.0/24 ; SBL1\r\n# ranges\r\n203.0.113.1 - 203.0.113.4\r\n2001:db8::/32\r\n"
    (shop.work / "drop.txt").write_bytes(text.encode("utf-16"))
    expected = ["198.51.100.0/24", "203.0.113.1/32", "203.0.113.2/31", "203.0.113.4/32", "2001:db8::/32"]
    for command in "set address-group blocked addresses=@drop.txt", f"set address-group blocked {shlex.quote('addresses=' + text)}":
        shop("set address-group blocked addresses=[]")
        shop(command)
        assert members() == expected
    shop("remove address-group blocked -", input=text)
    assert "standard input:2:" in shop("add address-group blocked -", 1, input="10.0.0.1\n<html>\n")
    shop("set address-group blocked addresses=@-", 1, input="# nothing\n")
    shop("set address-group blocked addresses=@-", input="1.2.3.0 255.255.255.0\n")
    assert members() == ["1.2.3.0/24"]
    assert "write 1.2.4.0-1.2.4.255" in shop("add address-group blocked -", 1, input="1.2.4.0,1.2.4.255\n")
    shop("set address-group blocked addresses=[]")
    many = [f"10.{number >> 8}.{number & 255}.0/24" for number in range(3000)]
    assert len(shop(f"add address-group blocked {' '.join(many)}").splitlines()) < 60
    assert members() == many
    assert "cannot be read" in shop("set port vm userData=@missing", 1)


def test_oversized_files_are_refused_by_their_header_or_size(shop):
    with (shop.work / "zeros").open("wb") as file:
        file.truncate(3 << 30)
    assert "isn't a Selvage snapshot" in shop("cluster snapshot inspect zeros", 1)
    assert "too large for a certificate" in shop("cluster certs delete zeros", 1)


def test_credentials_have_one_grammar(shop):
    shop("cluster token create")
    [token] = [token for token in json.loads(shop("cluster token list --json")) if not token.get("usedBy")]
    shop(f"cluster token delete {token['id']}")
    assert token["id"] not in shop("cluster token list")
    assert "did you mean shop?" in shop("cluster certs create alice --role tenant:shpo")
    assert "alice" in shop("cluster certs list") and "is revoked" in shop("cluster certs delete alice")
    assert "did you mean shop?" in shop("cluster keys create ci --role tenant:shpo --days 30")
    for option, days in ("", 30), ("--permanent", None):
        shop(f"cluster keys create ci --renew --role viewer {option}")
        assert json.loads(shop("cluster keys list --json"))[0].get("days") == days


def test_commands_are_even(shop):
    shop("create vip shop/pub router=gw address=10.0.9.1 port=80 pool=www")
    assert "10.0.9.1" in shop("get vip shop/pub")
    shop("delete vip pub")
    shop("add security-group web in protocol=tcp destinationPort=443 source=198.51.100.0/24 description=office")
    shop("add security-group web in destination=198.51.100.0/24", 1)
    shop("add chain edge rules protocol=tcp port=25 source=203.0.113.0/24 action=drop description=spam --before 1")
    export = shop("export")
    assert "- { protocol: tcp, port: 443, network: \"198.51.100.0/24\", description: office }" in export
    assert "destinationPort: 25, action: drop, description: spam" in export
    shop("diff -", input=export)
    assert shop("describe bridge lan").startswith("name: shop/lan")
    for text, name in ("198.51.100.7", "shop/web"), ("203.0.113.9", "shop/edge"), ("192.0.2.99", "shop/blocked"), ("2200", "shop/gw"):
        assert name in shop(f"find {text}")
    assert shop.cluster.get("n1", "/v1/export?format=json")[1]["tenants"]["shop"]["protected"] is True
    assert "application/json" in shop.cluster.get("n1", "/v1/openapi.json")[1]["paths"]["/v1/apply"]["post"]["requestBody"]["content"]
