"""What commands print for people: status, tables, short names, completion and help."""

import contextlib
import json
import os
import pty
import shlex
import socket
import subprocess
import termios

import pytest
from cluster import Refused
from harness.settings import BINARY
from harness.waiting import wait_until

pytestmark = pytest.mark.cluster

SHOP = """
tenants:
  shop:
    securityGroups:
      web: { in: [{ protocol: tcp, port: 8080 }] }
      db: { in: [{ protocol: tcp, port: 5432, group: web }] }
    chains: { ban: [{ source: 198.51.100.10, action: drop }] }
    pools: { www: { members: [{ address: 10.0.1.11, port: 8080 }] } }
    bridges:
      lan:
        subnet: 10.0.1.0/24
        ports: { box: {}, vm: { address: 10.0.1.11/24, security: web }, vm2: { address: 10.0.1.12/24, security: web } }
      data: { subnet: 10.0.2.0/24, security: db, ports: { sql: { address: 10.0.2.11/24, mac: "52:54:00:00:00:01" } } }
    routers:
      gw: { links: [{ bridge: lan }, { bridge: data }], outside: hosts, inbound: ban, publish: [{ port: 80, pool: www }] }
    expect: [lan/box cannot reach data]
  blog: { bridges: { lan: { ports: [vm2, vm3] } } }
"""

LAB = """
lab:
  hosts: [h1, h2, h3]
  machines: { shop/lan/vm: { host: h3, address: 10.0.1.11/24 }, shop/lan/box: { host: h1, address: 10.0.1.12/24 } }
tenants:
  shop:
    securityGroups: { web: { in: [{ id: ping, protocol: icmp }, { id: http, protocol: tcp, port: 80 }] } }
    pools: { www: { members: [{ address: 10.0.1.11 }] } }
    bridges:
      lan:
        subnet: 10.0.1.0/24
        ports: { vm: { address: 10.0.1.11/24, security: web }, box: { address: 10.0.1.12/24 } }
    routers: { gw: { links: [{ bridge: lan }], vips: [{ address: 10.9.0.1, port: 80, pool: www }] } }
    expect: [lan/box reaches lan/vm]
"""


def rows(text):
    return [" ".join(line.split()) for line in text.splitlines()]


def on_terminal(columns, *arguments):
    """The lines that a command prints on a terminal of this width."""
    screen, device = pty.openpty()
    termios.tcsetwinsize(device, (24, columns))
    text = b""
    with subprocess.Popen([BINARY, *arguments], stdout=device), contextlib.suppress(OSError):
        os.close(device)
        while chunk := os.read(screen, 4096):
            text += chunk
    os.close(screen)
    return text.decode().splitlines()


def complete(*words):
    """What bash offers for the last word."""
    line = shlex.join([str(BINARY), *words])
    script = f"""
        compopt() {{ :; }}
        source <("$0" --generate-completion-script bash)
        COMP_WORDS=({line}) COMP_CWORD={len(words)} COMP_LINE="${{COMP_WORDS[*]}}"
        COMP_POINT=${{#COMP_LINE}}
        _selvage "$0" "${{COMP_WORDS[-1]}}" "${{COMP_WORDS[-2]}}"
        echo "${{COMPREPLY[@]}}"
    """
    done = subprocess.run(["bash", "-c", script, BINARY], capture_output=True, text=True, check=True, timeout=25)
    assert not done.stderr
    return done.stdout.split()


@pytest.fixture
def shop(cluster, work):
    """Runs a command against one node that has the SHOP manifest."""
    cluster.up()
    (work / "shop.yaml").write_text(SHOP)
    cluster.ask("n1", "apply", work / "shop.yaml", "--wait")
    return lambda command: cluster.ask("n1", *command.split())


def test_tables_show_what_is_in_effect(shop):
    assert rows(shop("get workloads --device data"))[1:] == ["shop/data/sql unbound 10.0.2.11 db"]
    macs = [item.get("mac") for item in json.loads(shop("get workloads --tenant shop --json"))]
    assert macs == ["52:54:00:00:00:01", None, None, None]
    assert json.loads(shop("get port shop/lan/box --json"))["mac"] not in shop("get ports")
    assert "52:54:00:00:00:01" in shop("get ports")
    assert "security: db (default of the bridge)" in shop("describe port sql")
    assert {"in 1 allow tcp 5432 group web 0 0", "members: 1"} <= set(rows(shop("describe security-group db")))


def test_reach_is_brief_and_fits_the_terminal(shop, cluster):
    assert rows(shop("reach --to sql"))[1].startswith("group shop/web shop/data/sql tcp 5432")
    assert "group shop/web " not in shop("reach --from vm --to sql")
    assert rows(shop("reach --from outside --to vm"))[1].startswith("outside except 198.51.100.10 shop/lan/vm tcp 80")
    assert "all of blog/lan " in shop("reach --tenant blog")
    assert "shop/lan/box as any free address" in shop("reach --from box")
    reach = ["reach", "--socket", cluster.socket("n1")]
    assert max(map(len, on_terminal(70, *reach))) <= 70 < max(map(len, shop("reach").splitlines()))
    assert on_terminal(70, *reach, "-o", "wide") == shop("reach -o wide").splitlines()


def test_short_names_work_if_they_are_unique(shop, cluster):
    for name in "vm", "lan/vm":
        assert on_terminal(200, "get", "port", name, "--socket", cluster.socket("n1")) == shop("get port shop/lan/vm").splitlines()
    assert "blog/lan/vm2" in shop("get port vm2 --tenant blog")
    assert "10.0.1.11:8080" in shop("member www")
    assert "shop/lan/vm is bound to tap0" in shop("bind vm n1 tap0")
    with pytest.raises(Refused, match="blog/lan/vm2 or shop/lan/vm2"):
        shop("bind vm2 n1 tap1")
    with pytest.raises(Refused, match="not the name of a port"):
        shop("get port m --tenant shop")


@pytest.mark.usefixtures("shop")
def test_bash_completes_kinds_and_names(cluster, work):
    node = ["--socket", cluster.socket("n1")]
    assert complete("get", "w") == ["workloads"]
    assert complete("describe", *node, "security-group", "") == ["shop/db", "shop/web"]
    assert complete("bind", *node, "shop/lan/v") == ["shop/lan/vm", "shop/lan/vm2"]
    assert complete("bind", *node, "sq") == ["sql"]
    assert complete("get", *node, "ports", "--tenant", "") == ["blog", "shop"]
    assert complete("bind", "--socket", f"{work}/absent", "") == []


@pytest.mark.long
def test_completion_gives_up_on_a_node_that_hangs(work):
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"{work}/mute")
        listener.listen()
        assert complete("bind", "--socket", f"{work}/mute", "") == []


def test_status_shows_a_pending_change_and_the_port_that_breaks_an_expectation(shop, work):
    (work / "open.yaml").write_text(SHOP.replace("security: db, ", ""))
    shop(f"apply {work}/open.yaml --force --confirm 600")
    wait_until(lambda: "shop/data/sql has no security group" in shop("status"), "the advice")
    pending = shop("status").splitlines()[1]
    assert pending.startswith("pending:")
    shop(pending.split("selvage ")[1])
    assert "pending" not in shop("status")


@pytest.mark.needs("ping")
def test_a_dead_host_is_one_problem(lab):
    def report(command):
        with pytest.raises(Refused) as refusal:
            lab.run(command)
        return str(refusal.value)

    lab.up(LAB, "--no-check")
    wait_until(lambda: lab.run("status").startswith("OK: 3 of 3 hosts up, 2 of 2 ports up"), "a healthy cluster")
    wait_until(lambda: lab.at("shop/lan/box", "ping", "-c", "1", "-W", "1", "10.0.1.11"), "a reply")
    wait_until(lambda: "in ping allow icmp any 0 0" not in rows(lab.run("describe", "security-group", "web")), "a hit")
    assert "shop/lan/vm h3 up 10.0.1.11 web" in rows(lab.run("get", "workloads"))
    lab.run("lab", "kill", "h3")
    # The voters' reserve, the tunnel, the expectation and the pool.
    wait_until(lambda: report("status").count("effect:") == 4, "all effects")
    wait_until(lambda: "DEGRADED: 1 problem, 2 of 3 hosts up" in report("status"), "one problem")
    assert "affects: shop/lan/vm\n" in report("status")
    assert report("doctor").count("effect:") == 4
    assert [row.split()[2] for row in rows(lab.run("get", "workloads"))[1:]] == ["up", "unknown"]


def test_each_command_has_an_example_and_its_own_options_first():
    def faults(command, name):
        below = [each for each in command.get("subcommands", []) if each["shouldDisplay"] and each["commandName"] != "help"]
        if not below and f"\n    {name}" not in "\n" + command.get("discussion", ""):
            yield f"{name}: no example"
        options = [each for each in command["arguments"] if each["kind"] != "positional"]
        names = [each["valueName"] for each in options]
        # The help prints groups with a title before all other options.
        if "access-key" in names and options[names.index("access-key")].get("sectionTitle"):
            yield f"{name}: give the connection options no title"
        if "access-key" in names and set(names[names.index("timeout") + 1:]) - {"help", "version"}:
            yield f"{name}: declare the connection options last"
        for each in below:
            yield from faults(each, f"{name} {each['commandName']}")

    root = json.loads(subprocess.check_output([BINARY, "--experimental-dump-help"]))["command"]
    found = list(faults(root, "selvage"))
    assert not found, "\n".join(found)
