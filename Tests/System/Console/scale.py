# SPDX-License-Identifier: Apache-2.0
"""Measures the console with a service map of 1,000 workloads, with 20,000 ports, with ten pages, and under a flood.

   scale.py BINARY [MINUTES | map]"""

import http.client
import os
import ssl
import statistics
import subprocess
import sys
import time
from urllib.parse import urlsplit

import tiers
from stage import EMPTY, SHOP, Stage, largest, visit

# Each SYN opens a connection. One in ten goes to a closed port.
FLOOD = """
import itertools, socket, time
began = time.monotonic()
for count in itertools.count():
    with socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as end:
        end.connect_ex(("10.0.1.11", 80 if count % 10 else 1000 + count % 50021))
    if count % 100 == 0:
        time.sleep(max(0, began + count / 10000 - time.monotonic()))
    if count % 10000 == 9999:
        print(round(count / (time.monotonic() - began)), flush=True)
"""
APPEARANCE = """selector => new Promise(done => {
    const look = () => requestAnimationFrame(() => document.querySelector(selector) ? setTimeout(done) : look());
    look();
})"""


def report(name, seconds):
    print(f"{name}: median {statistics.median(seconds) * 1000:.0f} ms, most {max(seconds) * 1000:.0f} ms, of {len(seconds)}", flush=True)


def timed(*steps):
    began = time.monotonic()
    for step in steps:
        step()
    return time.monotonic() - began


def size(page):
    for view, selector in ("overview", "main .hint a"), ("map", ".crowd"):
        visit(page, view)
        report(f"first {view}", [timed(page.reload, lambda selector=selector: page.evaluate(APPEARANCE, selector)) for _ in range(5)])
    taken = []
    for number in range(9):
        time.sleep(1)
        lab.ask("apply", "--keep", "-", text=f"tenants: {{ big: {{ bridges: {{ new{number}: {{}} }} }} }}")
        taken.append(timed(lambda number=number: page.evaluate(APPEARANCE, f"[href$='new{number}']")))
    report("a change on the map", taken)


def health():
    address, key = lab.api("h1"), lab.ask("cluster", "keys", "create", "wall", "--role", "viewer")
    pages = [lab.page(address) for _ in range(9)]
    for page, view in zip(pages, ("overview", "map", "traffic") * 3):
        page.get_by_label("Key").fill(key)
        page.keyboard.press("Enter")
        page.wait_for_selector("header")
        visit(page, view)
    connection = http.client.HTTPSConnection(urlsplit(address).netloc, context=ssl._create_unverified_context())
    taken = []
    for _ in range(400):
        taken.append(timed(lambda: connection.request("GET", "/healthz"), lambda: connection.getresponse().read()))
        time.sleep(0.05)
    report("/healthz beside ten consoles", taken)
    for page in pages:
        page.context.close()


def flood(page, minutes):
    with (lab.work / "rates").open("w") as rates:
        lab.start(lab.at("acme/office/desk", "/usr/bin/python3", "-c", FLOOD), stdout=rates, stderr=subprocess.STDOUT)
    visit(page, "traffic")
    tools = page.context.new_cdp_session(page)
    for minute in range(1, minutes + 1):
        frames, end = [], time.monotonic() + 60
        while time.monotonic() < end:
            frames.append(timed(lambda: page.evaluate(APPEARANCE, "td")))
            time.sleep(0.25)
        tools.send("HeapProfiler.collectGarbage")
        memory = f"{tools.send('Runtime.getHeapUsage')['usedSize'] / 1e6:.2f} MB, {tools.send('Memory.getDOMCounters')['nodes']} nodes"
        report(f"minute {minute}, {(lab.work / 'rates').read_text().split()[-1]} connections/s, {memory}; the next frame", frames)


def service_map():
    """Forty groups of 25 workloads. All of them have sent or received when the measurement begins."""
    tiers.start(lab, tiers.many_shops(5), 25)
    time.sleep(40)
    page = lab.page(lab.console())
    visit(page, "servicemap")
    report("first service map", [timed(page.reload, lambda: page.evaluate(APPEARANCE, ".graph .node")) for _ in range(5)])
    page.screenshot(path=os.environ.get("SCREENSHOT", lab.work / "map.png"), full_page=True)


with Stage("bench-service-map") as lab:
    lab.up(EMPTY)
    service_map()
if sys.argv[2:] == ["map"]:
    sys.exit()
with Stage("bench-console") as lab:
    lab.up(SHOP)
    lab.ask("apply", "-", "--wait", text=largest())
    console = lab.console()
    first = lab.page(console)
    size(first)
    health()
    flood(first, int(sys.argv[2]) if sys.argv[2:] else 10)
    assert not lab.errors, lab.errors
