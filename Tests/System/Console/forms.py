# SPDX-License-Identifier: Apache-2.0
"""Uses the console's forms and tables, and checks their effects with real connections.   forms.py BINARY [SCENE...]"""

import json
import re
import shlex
import subprocess
import sys

import tiers
from playwright.sync_api import expect
from stage import (
    FILTERS,
    Stage,
    apply,
    audit,
    click,
    fill,
    play,
    settle,
    shows,
    visit,
    wait_until,
)

DESK, KIOSK = "shop/lan/desk", "shop/lan/kiosk"
MARKUP = "<img/src=x/onerror=alert(1)><b>"
# The client, its target, a filter for the traffic view, and the rule that must be proposed.
DROPS = [
    (DESK, "TCP:10.0.9.9:80", "10.0.9.9", "shop/web in protocol=tcp port=8080 network=10.0.1.11"),
    (DESK, "TCP:[fd00:2::21]:8080", "fd00:2::21 8080", "shop/web in protocol=tcp port=8080 network=fd00:1::11"),
    (DESK, "10.0.2.21", "10.0.2.21 icmp", "shop/web in protocol=icmp icmp=8 network=10.0.1.11"),
    (DESK, "fd00:2::21", "fd00:2::21 icmpv6", "shop/web in protocol=icmpv6 icmp=128 network=fd00:1::11"),
    (KIOSK, "UDP:10.0.1.11:5353", "kiosk 5353", "shop/locked out protocol=udp port=5353 network=10.0.1.11"),
    (DESK, "UDP:10.0.2.22:5353", "10.0.2.22 5353", "source=10.0.1.11 destination=10.0.2.22 destinationPort=5353 action=accept --before 1"),
    ("h2", "TCP:192.0.2.1:81", "81", "shop/web in protocol=tcp port=8080 network=192.0.2.2"),
    ("h2", "TCP:192.0.2.1:82", "82", "source=192.0.2.2 destination=10.0.2.22 destinationPort=8080 action=accept --before 2"),
]


def replies(client, target):
    """Whether an echo server replies at an address of socat, or a bare address to a ping."""
    is_ping = not target.startswith(("TCP", "UDP"))
    command = ["ping", "-c1", "-W1", target] if is_ping else ["socat", "-", f"{target},connect-timeout=1"]
    done = subprocess.run(lab.at(client, *command), input=b"echo", capture_output=True, check=False)
    return done.returncode == 0 if is_ping else done.stdout == b"echo"


def apply_and_compare(page):
    """The commands that the dialog shows make the same change as its button."""
    expect(page.get_by_role("button", name="Apply")).to_be_visible()
    commands = page.locator("dialog .command").all_inner_texts()
    revision = apply(page)
    export = lab.ask("export")
    lab.ask("undo", revision)
    for command in commands:
        lab.ask(*shlex.split(command)[1:])
    assert lab.ask("export") == export


def start(route, **options):
    lab.ask("apply", "-", "--wait", text=ORIGINAL)
    page = lab.page(LOCAL, **options)
    visit(page, route)
    return page


def each_filter():
    page = start("traffic")
    for client, target, words, rule in DROPS:
        assert not replies(client, target), target
        visit(page, f"traffic?show=dropped&filter={words}")
        click(page, "Allow this")
        shows(page, rule, "dialog .command")
        shows(page, re.compile("Opens(?!Nothing).*ClosesNothing"), "dialog")
        apply_and_compare(page)
        shows(page, "Arrives at")
        wait_until(lambda client=client, target=target: replies(client, target), target)
        lab.ask("apply", "-", "--wait", text=ORIGINAL)


def two_filters():
    page = start("map?from=kiosk&to=10.0.2.21&service=8080")
    click(page, "Allow this")
    # The group `all` has no outbound rules, so one there would cut off its other members.
    expect(page.locator("dialog option")).to_have_text(["shop/locked"])
    shows(page, "rules are also added to shop/web", "dialog")
    audit(page)
    # A rule that misses the connection isn't offered.
    fill(page, {"Destination": "10.0.2.99"})
    shows(page, "the connection still fails", "dialog")
    expect(page.get_by_role("button", name="Apply")).to_have_count(0)
    fill(page, {"Destination": "10.0.2.21"})
    shows(page, re.compile("Opens.*tcp 8080"), "dialog")
    apply(page)
    wait_until(lambda: replies(KIOSK, "TCP:10.0.2.21:8080"), "both rules apply")
    assert not replies(DESK, "TCP:10.0.2.21:8080")


def stateful_chains():
    page = start("map?from=desk&to=10.0.2.22&service=udp+5353")
    arp, rest = {"etherType": "arp", "action": "accept"}, {"action": "drop"}
    chains = {
        "requests": [arp, {"protocol": "tcp", "state": ["new", "established"], "action": "accept"}, rest],
        "replies": [arp, {"state": "established", "action": "accept"}, rest],
    }
    lab.ask("apply", "--keep", "-", text=json.dumps({"tenants": {"shop": {"chains": chains}}}))
    lab.ask("set", "port", DESK, "inbound=requests", "outbound=replies")
    shows(page, "chain shop/requests", "aside .callout")
    click(page, "Allow this")
    shows(page, "rules are also added to shop/edge", "dialog")
    apply(page)
    wait_until(lambda: replies(DESK, "UDP:10.0.2.22:5353"), "the reply passes")


def no_rule_helps():
    page = start("map")
    # An address that nobody has, a forged source, and a port that isn't published.
    for query in "from=desk&to=10.0.1.99", "from=kiosk&to=desk&source=10.0.1.77", "from=outside&to=h1&service=99":
        visit(page, f"map?{query}")
        shows(page, "Dropped at", "aside")
        expect(page.get_by_role("button", name="Allow this")).to_have_count(0)
    assert not replies(DESK, "TCP:10.0.2.21:22")
    lab.ask("add", "security-group", "shop/web", "in", "protocol=tcp", "port=22", "--wait")
    visit(page, "traffic?show=dropped&filter=desk+22")
    click(page, "Allow this")
    shows(page, "doesn't drop a new connection", "dialog")


def tenant():
    start("map").close()
    page = lab.log_in(API, "team", "tenant:shop")
    assert not replies("h2", "TCP:192.0.2.1:81")
    visit(page, "traffic?show=dropped&filter=81")
    click(page, "Allow this")
    fill(page, {"Address of h1": "192.0.2.1"})
    apply(page)
    wait_until(lambda: replies("h2", "TCP:192.0.2.1:81"), "the published port")
    expect(page.locator(".toolbar button")).to_have_text(["New network", "Add rule"])


def network():
    page = start("map")
    for tenant, router in ("shop", "gw"), ("fresh", "A new router with Internet access"):
        click(page, "New network")
        fill(page, {"Tenant": tenant, "Name": "test", "Subnets": "10.0.7.0/24, fd00:7::/64", "Router": router})
        audit(page)
        apply_and_compare(page)
    wait_until(lambda: replies(DESK, "10.0.7.1"), "the router's address in the new network")
    assert "dhcp" in lab.ask("export", "--tenant", "fresh")
    shows(page, "test-gw", ".canvas")
    assert len({tenant.bounding_box()["y"] for tenant in page.locator(".tenant").all()}) == 1, "small tenants are side by side"


def rule_and_published_port():
    page = start("map", color_scheme="dark")
    page.set_viewport_size({"width": 420, "height": 800})
    expect(page.locator(".service")).to_contain_text([re.compile("tcp 81.*pool www1 of 1 up"), "dmz/open:8080", "10.0.9.9"])
    click(page, "Publish port")
    fill(page, {"Router": "shop/gw", "Host port": "83", "Workload": "dmz/www", "Target": "8080"})
    shows(page, "No client can connect yet", "dialog")
    audit(page)
    apply_and_compare(page)
    shows(page, "tcp 83", ".canvas")
    click(page, "Add rule")
    fill(page, {"Security group": "shop/web", "Direction": "out", "Ports": "8080, 8443"})
    shows(page, re.compile("first outbound rule.*Closes(?!Nothing)"), "dialog")
    fill(page, {"Direction": "in", "Source": "192.0.2.0/24"})
    shows(page, re.compile("Opens.*83.*ClosesNothing"), "dialog")
    audit(page)
    apply_and_compare(page)
    wait_until(lambda: replies("h2", "TCP:192.0.2.1:83"), "the new published port")
    click(page, "Add rule")
    fill(page, {"Security group": "shop/new", "Protocol": "Any", "Source": "web"})
    apply_and_compare(page)


def bad_input():
    page = start("map?tenant=shop")
    with lab.refusals("400", "404", "422"):
        for form in "New network", "Add rule", "Publish port":
            click(page, form)
            settle(page)
            for field in page.locator("dialog input").all():
                field.fill(MARKUP)
            shows(page, "<img", "dialog .callout.bad")
            assert not page.locator("img, b, dialog .primary").count(), form
            page.keyboard.press("Escape")
            expect(page.get_by_role("button", name=form)).to_be_focused()
        # An empty list would mean all ports.
        click(page, "Add rule")
        fill(page, {"Security group": "web", "Ports": ","})
        shows(page, "port", "dialog .callout.bad")
        page.close()


def credentials():
    page = start("overview")
    click(page, "New join token")
    click(page, "Create")
    shows(page, re.compile(r"selvage cluster join \S{40}"), ".secret")
    click(page, "Close")
    click(page, "New API key")
    fill(page, {"Name": "wall"})
    click(page, "Create")
    key = page.locator(".secret").inner_text()
    audit(page)
    click(page, "Close")
    click(page, "New API key")
    fill(page, {"Name": "wall"})
    click(page, "Create")
    shows(page, "already exists", "dialog")
    assert key not in page.content()
    assert page.request.get(API + "v1/session", headers={"Authorization": f"Bearer {key}"}).json()["role"] == "viewer"


def protected():
    lab.ask("apply", "-", text="tenants: { vault: { protected: true, bridges: { lan: { ports: [one, two] } } } }")
    lab.ask("bind", "vault/lan/one", "h1", "tap1")
    page = start("edit?tenant=vault")
    page.get_by_label("Manifest").fill("tenants: { vault: { protected: true } }")
    shows(page, "Disconnects 1 workload of a protected tenantvault/lan/one")
    audit(page)
    # The button doesn't cover a workload that appears after the plan was shown.
    page.route("**/v1/apply?*dryRun*", lambda route: route.fulfill(json={"disconnects": ["vault/lan/one", "vault/lan/two"]}), times=1)
    with lab.refusals("409"):
        click(page, "Disconnect and apply")
        shows(page, "protected", ".notice")
    apply(page, "Disconnect and apply")
    assert "lan" not in lab.ask("export", "--tenant", "vault")


def tables():
    ports = {f"vm{number}": {"security": f"g{number % 60}"} for number in range(100)}
    big = {"securityGroups": {f"g{number}": {} for number in range(60)}, "bridges": {f"net{number}": {"ports": ports} for number in range(30)}}
    lab.ask("apply", "-", text=json.dumps({"tenants": {"big": big}}))
    page = start("workloads")
    names = page.locator("td:first-child")
    shows(page, "3,004 workloads")
    expect(names).to_have_count(50)
    click(page, "Next", "link")
    expect(names.first).to_have_text("big/net0/vm50")
    page.get_by_label("Filter").press_sequentially("host=h2 10.0.2")
    expect(names).to_have_text(["shop/dmz/open", "shop/dmz/www"])
    click(page, "Addresses", "link")
    page.reload()
    expect(names).to_have_text(["shop/dmz/www", "shop/dmz/open"])
    audit(page)
    visit(page, "groups?filter=big/g1")
    audit(page)
    click(page, "60 workloads", "link")
    shows(page, "60 of 3,000 workloads")
    page.get_by_label("Tenant").select_option(label="All tenants")
    shows(page, "3,004 workloads")


def stored(kind, name):
    return json.loads(lab.ask("get", kind, name, "--json"))


def editing():
    """What the forms create, they also change and delete."""
    lab.ask("apply", "-", text="""tenants: { edit: { securityGroups: { a: { in: [{ protocol: tcp, port: 22 }, { protocol: tcp, port: 80 }] }, b: {} },
        chains: { c: [{ protocol: tcp, port: 25, action: drop }] },
        bridges: { lan: { subnet: 10.7.0.0/24, ports: { vm: { address: 10.7.0.5, labels: { app: crm } } } } },
        routers: { gw: { links: lan, outside: hosts, publish: [{ port: 7000, to: lan/vm }] } } } }""")
    page = lab.page(LOCAL)

    def change(kind, name, button, values=None):
        visit(page, f"map?tenant=edit&kind={kind}&name=edit/{name}")
        (page.locator("aside").get_by_role("button", name="Delete", exact=True).last.click if button == "Delete all" else lambda: click(page, button))()
        fill(page, values or {})
        audit(page)
        apply(page)

    change("security-group", "a", "Edit", {"Ports": "2222, 2223", "Source group": "b", "Description": MARKUP})
    assert stored("security-group", "edit/a")["in"][0] == {
        "id": "1", "description": MARKUP, "match": {"protocol": ["tcp"], "port": ["2222", "2223"], "group": ["b"]}}
    shows(page, MARKUP)
    change("security-group", "a", "Delete")
    assert [rule["match"]["port"] for rule in stored("security-group", "edit/a")["in"]] == [["80"]]
    change("chain", "c", "Edit", {"Action": "reject"})
    assert stored("chain", "edit/c")["rules"][0]["action"] == "reject"
    change("chain", "c", "Delete")
    assert stored("chain", "edit/c")["rules"] == []
    change("port", "lan/vm", "Set groups", {"Security groups": "a"})
    assert stored("port", "edit/lan/vm")["security"] == ["a"]
    shows(page, "app=crm")
    change("router", "gw", "Edit", {"Target port": "80"})
    assert stored("router", "edit/gw")["publish"][0]["target"] == 80
    change("router", "gw", "Delete")
    assert "publish" not in stored("router", "edit/gw")
    change("bridge", "lan", "Edit", {"Description": "office"})
    shows(page, "office")
    with lab.refusals("404"):
        for kind, name in ("router", "gw"), ("bridge", "lan"), ("security-group", "b"):
            change(kind, name, "Delete all")
            assert f"edit/{name}" not in lab.ask("get", f"{kind}s")
    lab.ask("delete", "tenant", "edit", "--all")


def maintenance():
    page = lab.page(LOCAL)
    lab.ask("cluster", "keys", "create", "leaked")
    click(page, "Credentials")
    page.get_by_role("row").filter(has_text="leaked").get_by_role("button").click()
    audit(page)
    click(page, "Revoke leaked for good")
    wait_until(lambda: "leaked" not in lab.ask("cluster", "keys", "list"), "the key's end")
    click(page, "Close")
    page.get_by_role("row").filter(has_text="h2").get_by_role("button", name="Drain").click()
    shows(page, "still on this host", "dialog")
    click(page, "Drain host")
    wait_until(lambda: stored("host", "h2").get("drained"), "the drain")
    click(page, "Return to service")
    wait_until(lambda: not stored("host", "h2").get("drained"), "the drain's end")


def service_map():
    sender = tiers.start(lab, tiers.SHOP, 1, tiers.FORBIDDEN)
    page = lab.page(LOCAL)
    visit(page, "servicemap?tenant=store")
    expect(page.locator(".graph .node")).to_have_count(8)
    expect(page.locator(".graph path.dropped")).to_have_count(2)
    for width in 420, 1440:
        page.set_viewport_size({"width": width, "height": 900})
        audit(page)
    page.locator(".graph .row").filter(has_text="tcp 22").click()
    click(page, "Allow this")
    fill(page, {"Source": "web"})
    apply(page)
    assert {"protocol": ["tcp"], "port": ["22"], "group": ["web"]} in [rule["match"] for rule in stored("security-group", "store/db")["in"]]
    visit(page, "servicemap?tenant=store&node=group:store/cache")
    click(page, "Suggest a security group")
    fill(page, {"Watch for": "10"})
    click(page, "Watch")
    # Nothing answers these SYNs.
    shows(page, "cache-observed leaves out unanswered attempts: tcp 6379", "dialog")
    audit(page)
    sender.terminate()
    lab.ask("delete", "tenant", "store", "--all")


assert set(sys.argv[2:]) <= set(globals()), "no such scene"
with Stage("test-console-forms") as lab:
    lab.up(FILTERS)
    API, LOCAL, ORIGINAL = lab.api("h1"), lab.console(), lab.ask("export", "--tenant", "shop")
    for server in DESK, "shop/dmz/www", "shop/dmz/open":
        for listener in "TCP6-LISTEN:8080", "UDP4-RECVFROM:5353":
            lab.start(lab.at(server, "socat", f"{listener},fork,reuseaddr", "PIPE"), stderr=subprocess.DEVNULL)
    play(lab, each_filter, two_filters, stateful_chains, no_rule_helps, tenant, network, rule_and_published_port)
    play(lab, bad_input, credentials, editing, maintenance, service_map, protected, tables)
