# SPDX-License-Identifier: Apache-2.0
"""Uses the console in Chromium against a lab.   console.py BINARY [SCENE...]"""

import http.client
import os
import re
import shlex
import subprocess
import sys
import time
from pathlib import Path
from urllib.parse import quote, urlsplit

from playwright.sync_api import expect
from stage import (
    EMPTY,
    SHOP,
    Stage,
    apply,
    audit,
    click,
    play,
    rewrite,
    settle,
    shows,
    visit,
    wait_until,
)

PEERS = "- { id: peers, group: [db] }"
OFFICE = PEERS + "\n          - { id: office, protocol: tcp, port: 5432, network: 10.0.3.0/24 }"
MARKUP = "<img src=x onerror=alert(1)><b id=injected>"
SQL1 = "map?kind=port&name=acme/db/sql1"
POOL = "map?kind=pool&name=acme/www"
TRACE = "map?from=acme/office/desk&to=sql1&service=5432"
OBJECTS = [SQL1, POOL, "map?kind=bridge&name=acme/db", "map?kind=router&name=acme/gw", "map?kind=security-group&name=acme/db"]


def change(old, new):
    lab.ask("apply", "-", text=lab.ask("export", "--tenant", "acme").replace(old, new, 1))


def connects():
    command = lab.at("acme/office/desk", "socat", "-u", "/dev/null", "TCP:10.0.2.21:5432,connect-timeout=0.5")
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def tour(page):
    """Stops at each view, and at each tab of each kind of object."""
    for route in "overview", "workloads", "services", "groups", "traffic", "traffic?show=top", "history", "edit", TRACE:
        visit(page, route)
        yield
    for route in OBJECTS:
        visit(page, route)
        for tab in page.locator("aside .tabs a").all_inner_texts():
            visit(page, f"{route}&tab={tab}")
            yield


def find_drop(page):
    page.keyboard.press("/")
    page.keyboard.type("10.0.2.21")
    shows(page, "acme/db/sql1", ".found")
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    shows(page, "h3, interface", "aside")
    click(page, "Trace to", "link")
    page.get_by_label("From").fill("desk")
    page.get_by_label("Service").fill("tcp 5432")
    page.keyboard.press("Enter")
    shows(page, "group acme/db, rule rest", "aside")
    expect(page.locator(".tile.lit strong")).to_have_text(["gw", "db", "sql1", "office", "desk"])
    shows(page, "sql1", ".tile.stop")


def mend_and_undo(page, look):
    assert not connects()
    click(page, "Edit the rules", "link")
    with lab.refusals("422"):
        rewrite(page, PEERS, OFFICE.replace("network", "netwrk"))
        shows(page, "Line 8")
        expect(page.locator(".mark")).to_have_count(1)
        look(page)
    rewrite(page, "netwrk", "network")
    shows(page, re.compile("Opens.*tcp 5432.*acme/office/desk.*Closes"))
    look(page)
    click(page, "Apply")
    shows(page, "Applied", ".notice")
    wait_until(connects, "the connection passes")
    page.go_back()
    shows(page, "Arrives at acme/db/sql1")
    visit(page, "traffic?filter=desk+5432")
    shows(page, "rule office")
    click(page, "History", "link")
    expect(page.locator(".changes").first).to_be_hidden()
    page.locator("summary").first.click()
    expect(page.locator(".changes").first).to_be_visible()
    expect(page.locator(".changes").first.locator("li")).to_have_text([re.compile("security-group acme/db")])
    click(page, "Undo…")
    shows(page, re.compile("Closes.*tcp 5432"))
    look(page)
    click(page, "Undo revision")
    shows(page, "was undone", ".notice")
    wait_until(lambda: not connects(), "the connection is dropped again")


def operator():
    page = lab.log_in(API, "ops", "operator")
    shows(page, "No problems")
    shows(page, "2 up, not encrypted")
    shows(page, "2 of 2 up")
    audit(page)
    find_drop(page)
    audit(page)
    mend_and_undo(page, audit)
    visit(page, "traffic?show=dropped&filter=desk+5432")
    audit(page)
    click(page, "Why?", "link")
    shows(page, "Dropped at acme/db/sql1")
    visit(page, SQL1 + "&tab=Rules")
    shows(page, re.compile("rule sqlEditDelete[1-9].*rule rest[1-9].*key ops"), "aside")
    visit(page, "map?from=wan&to=203.0.113.10&service=80")
    shows(page, "Arrives at acme/web/www")
    visit(page, "map?from=desk&to=globex/build/runner1")
    shows(page, "That isn't globex/build/runner1")


def allow_this():
    page = lab.page(LOCAL)
    assert not connects()
    visit(page, "traffic?show=dropped&filter=desk+5432")
    click(page, "Allow this")
    # The rule also opens the group's other member.
    shows(page, re.compile("Opens.*tcp 5432.*acme/office/desk.*sql2.*ClosesNothing"), "dialog")
    revision = apply(page)
    shows(page, "Arrives at acme/db/sql1")
    wait_until(connects, "the connection passes")
    visit(page, "groups?filter=10.0.3.31")
    click(page, "2 workloads", "link")
    expect(page.locator("td:first-child")).to_have_text(["acme/db/sql1", "acme/db/sql2"])
    lab.ask("undo", revision)
    wait_until(lambda: not connects(), "the connection is dropped again")


def tenant():
    page = lab.log_in(API, "team", "tenant:acme")
    shows(page, "No problems")
    find_drop(page)
    mend_and_undo(page, settle)
    commands = set()
    for _ in tour(page):
        assert "globex" not in page.content(), page.url
        commands.update(page.locator(".command").all_inner_texts())
    assert len(commands) > 20
    for command in commands:
        lab.ask(*shlex.split(command)[1:])
    for path in "overview", "session", "map", "search", "traffic?of=globex", "traffic?of=/globex", "traffic?of=", "traffic?of=/":
        answer = page.request.get(f"{API}v1/{path}", headers={"Authorization": "Bearer " + page.evaluate("sessionStorage.getItem('key')")})
        assert answer.status == (403 if "?" in path else 200) and "globex" not in answer.text(), path


def viewer():
    page = lab.log_in(API, "guest", "viewer")
    find_drop(page)
    for _ in tour(page):
        assert set(page.locator("main button").all_inner_texts()) <= {"Show", "Pause", "Trace"}, page.url
        assert not page.locator("a[href^='#/edit'], textarea").count(), page.url
    shared = page.context.new_page()
    shared.goto(f"{API}#/{SQL1}")
    shows(shared, "10.0.2.21/24")
    shared.close()
    assert not page.context.cookies()
    with lab.refusals("401"):
        lab.ask("cluster", "keys", "delete", "guest")
        # A view's own request can fail with this text before the session check shows the login page.
        shows(page, "the key is invalid or has expired", "main.login")
        assert "acme" not in page.content()
        audit(page)


def controls():
    page = lab.page(LOCAL, color_scheme="dark")
    page.set_viewport_size({"width": 420, "height": 800})
    audit(page)
    visit(page, POOL)
    click(page, "Drain")
    shows(page, "draining")
    assert "drain" in lab.ask("member", "acme/www")
    click(page, "Enable")
    wait_until(lambda: "drain" not in lab.ask("export", "--tenant", "acme"), "the member is used again")
    visit(page, SQL1)
    click(page, "Disable")
    shows(page, "sql1disabled", ".canvas")
    audit(page)
    click(page, "Enable")
    lab.start(lab.at("acme/db/sql2", "ping", "-qi", "0.2", "10.0.2.21"), stdout=subprocess.DEVNULL)
    with page.expect_download() as download:
        click(page, "Capture 5 s")
    frames = subprocess.run(["tcpdump", "-nr", "-"], input=Path(download.value.path()).read_bytes(), capture_output=True, check=True)
    assert b"10.0.2.22 > 10.0.2.21: ICMP echo request" in frames.stdout


def rival():
    page = lab.page(LOCAL)
    visit(page, "edit?tenant=acme")
    rewrite(page, "spare: {}", "mine: {}")
    shows(page, "acme/office/mine")
    # The page doesn't learn of the other change in time, so the node has to refuse.
    session = page.request.get(LOCAL.split("#")[0] + "v1/session", headers={"Authorization": "Bearer " + LOCAL.split("=")[1]}).json()
    page.route("**/v1/session", lambda route: route.fulfill(json=session))
    page.wait_for_event("request", lambda request: request.url.endswith("/session"))
    change("443", "8443")
    with lab.refusals("409"):
        click(page, "Apply")
        shows(page, "was changed since the export", ".notice")
    page.unroute_all(behavior="wait")
    shows(page, "8443", "ins")
    click(page, "Merge into my text")
    click(page, "Apply")
    shows(page, "Applied", ".notice")
    assert re.search("8443.*mine", lab.ask("export", "--tenant", "acme"), re.DOTALL)


def markup():
    change("      office:\n", f'      office:\n        userData: "{MARKUP}"\n')
    page = lab.page(LOCAL)
    text = quote(MARKUP.replace(" ", "/"))
    with lab.refusals("400", "404", "422"):
        visit(page, "map?kind=bridge&name=acme/office&tab=JSON")
        shows(page, MARKUP)
        for route in f"map?from={text}&to={text}", f"map?from=desk&to={text}", f"traffic?filter={text}", f"edit?tenant={text}":
            visit(page, route)
            shows(page, "<img")
        for route in "map", "workloads", "traffic", "map?kind=bridge&name=acme/db", "edit?tenant=acme":
            visit(page, route)
            for field in page.locator("input, textarea").all():
                field.fill(MARKUP + ": 1")
                field.press("Enter")
            settle(page)
            assert not page.locator("img, b").count(), route
        shows(page, MARKUP, "main .callout >> nth=0")
        assert "TrustedHTML" in page.evaluate("try { document.body.innerHTML = '<b>' } catch (error) { error.message }")
        page.close()
    lab.errors[:] = [line for line in lab.errors if "TrustedHTML" not in line]


def strangers():
    def status(path, **headers):
        connection = http.client.HTTPConnection(urlsplit(LOCAL).netloc)
        connection.request("GET", path, headers=headers)
        return connection.getresponse().status

    assert [status("/"), status("/v1/export"), status("/v1/export", Authorization="Bearer 00"), status("/metrics")] == [200, 401, 401, 404]
    lab.ask("cluster", "certs", "--issue", "person", "--role", "viewer", "--out", lab.work)
    files = ["--cert", lab.work / "person.crt", "--key", lab.work / "person.key"]
    for site, word in ("same-origin", "certificate person"), ("cross-site", "cross-site requests"), ("same-site", "cross-site requests"):
        assert word in subprocess.check_output(["curl", "--noproxy", "*", "-ks", *files, "-H", f"Sec-Fetch-Site: {site}", API + "v1/session"], text=True)
    # This browser only copies the file that it is told to open.
    lab.console("--server", urlsplit(API).netloc, "--ca", lab.work / "authorities.pem", *files, browser=f"cp -pt {lab.work}")
    file = wait_until(lambda: next((one for one in lab.work.glob("*.html") if one.stat().st_size), None), "the browser")
    assert file.stat().st_mode & 0o077 == 0
    page = lab.page(file.as_uri())
    shows(page, "certificate person, viewer", "header")
    assert "secret" not in page.url
    assert 0 < page.evaluate("performance.getEntries().reduce((sum, entry) => sum + (entry.decodedBodySize ?? 0), 0)") < 300_000


def properties():
    seed = int(os.environ.get("SELVAGE_SEED", time.time())) % 2**31
    page = lab.page(LOCAL)
    page.route("**/properties.js", lambda route: route.fulfill(path=Path(__file__).with_name("properties.js")))
    page.evaluate("async seed => (await import('/properties.js')).search(seed)", seed)


def outage():
    page, local = lab.log_in(API, "night", "operator"), lab.page(LOCAL)
    visit(page, "map")
    with lab.refusals("net::", "502", "503"):
        lab.ask("lab", "kill", "h1")
        shows(page, "No response from the node", ".banner")
        shows(page, "sql1")
        shows(local, re.compile("the node on h1 isn't responding.*selvage doctor"))
        audit(local)
        visit(local, "map?from=sql1&to=sql2")
        shows(local, "the node on its host isn't responding", "aside")
        lab.ask("lab", "kill", "h3")
        shows(local, "has no leader", ".banner")
        for host in "h1", "h3":
            lab.ask("lab", "start", host)
        for one in page, local:
            expect(one.locator(".banner")).to_be_empty()
        lab.ask("apply", "-", text="tenants: { late: { bridges: { newcomer: {} } } }")
        shows(page, "newcomer")
        for one in page, local:
            one.close()


def first_network():
    page = lab.page(lab.console())
    click(page, "Write a manifest", "link")
    click(page, "Apply")
    expect(page.locator(".tile strong")).to_have_text(["gw", "web"])


assert set(sys.argv[2:]) <= set(globals()), "no such scene"
with Stage("test-console") as lab:
    assert "selvage console" in lab.up(SHOP)
    API, LOCAL = lab.api("h1"), lab.console()
    lab.start(lab.at("acme/db/sql1", "socat", "-u", "TCP-LISTEN:5432,fork,reuseaddr", "/dev/null"))
    play(lab, operator, allow_this, tenant, viewer, controls, rival, markup, strangers, properties, outage)
with Stage("test-console-empty") as lab:
    lab.up(EMPTY)
    play(lab, first_network)
