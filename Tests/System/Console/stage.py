# SPDX-License-Identifier: Apache-2.0
"""A lab, its consoles, and Chromium."""

import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect, sync_playwright

sys.path[1:1] = [str(Path(__file__).resolve().parents[1] / directory) for directory in (".", "Cluster")]
from harness.waiting import wait_until
from logs import keep_logs, lab_directory

BINARY = os.path.abspath(sys.argv[1])
SHOP = Path(__file__).with_name("shop.yaml").read_text()
FILTERS = Path(__file__).with_name("filters.yaml").read_text()
EMPTY = "{ tenants: {}, lab: { hosts: 1 } }"
PATIENCE = 30
# The browser reaches nothing but loopback.
FLAGS = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
expect.set_options(timeout=PATIENCE * 1000)


def largest():
    """A tenant with 20,000 ports in 200 bridges."""
    bridges = {
        f"net{number:03}": {
            "subnet": f"10.1.{number}.0/24",
            "ports": {f"vm{port}": {"address": f"10.1.{number}.{port + 10}/24", "security": "web"} for port in range(100)},
        }
        for number in range(200)
    }
    routers = {"core": {"links": [{"bridge": name} for name in bridges]}}
    groups = {"web": {"in": [{"protocol": "tcp", "port": 80}]}}
    return json.dumps({"tenants": {"big": {"securityGroups": groups, "bridges": bridges, "routers": routers}}})


class Stage(contextlib.ExitStack):
    def __init__(self, name):
        super().__init__()
        self.name, self.errors = name, []
        self.work = Path(self.enter_context(tempfile.TemporaryDirectory()))
        chromium = self.enter_context(sync_playwright()).chromium
        self.browser = self.enter_context(chromium.launch(executable_path="/usr/bin/chromium", args=FLAGS))

    def up(self, manifest):
        (self.work / "lab.yaml").write_text(manifest)
        self.callback(self.ask, "lab", "down")
        self.callback(keep_logs, lab_directory(self.name))
        return self.ask("lab", "up", self.work / "lab.yaml")

    def ask(self, *arguments, text=""):
        done = subprocess.run([BINARY, *arguments, "--lab", self.name], input=text, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{arguments}: {done.stdout}{done.stderr}"
        return done.stdout.strip()

    def at(self, place, *command):
        return [BINARY, "lab", "exec", "--lab", self.name, place, "--", *command]

    def start(self, command, **options):
        process = self.enter_context(subprocess.Popen(command, stdin=subprocess.DEVNULL, text=True, start_new_session=True, **options))
        self.callback(lambda: process.poll() is None and os.killpg(process.pid, signal.SIGTERM))
        return process

    def console(self, *options, browser="true"):
        """Runs `selvage console`, and returns the address that it prints."""
        command = [BINARY, "console", *(options or ["--lab", self.name])]
        process = self.start(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, env={**os.environ, "BROWSER": browser})
        return process.stdout.readline().strip()

    def api(self, host):
        """An address on loopback that leads to port 7421 of a host."""
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        path = self.work / f"{host}.sock"
        self.start(self.at(host, "socat", f"UNIX-LISTEN:{path},fork,backlog=128", "TCP:127.0.0.1:7421,nodelay"), stderr=subprocess.DEVNULL)
        self.start(["socat", f"TCP-LISTEN:{port},bind=127.0.0.1,fork,reuseaddr,nodelay,backlog=128", f"UNIX:{path}"], stderr=subprocess.DEVNULL)
        probe = ["curl", "--noproxy", "*", "-ksfo", "/dev/null", f"https://127.0.0.1:{port}/healthz"]
        wait_until(lambda: subprocess.run(probe, check=False).returncode == 0, "the API's port")
        return f"https://127.0.0.1:{port}/"

    def page(self, address, **options):
        """A page in a new profile. Its errors go to `errors`."""
        context = self.browser.new_context(ignore_https_errors=True, viewport={"width": 1440, "height": 900}, **options)
        page = context.new_page()
        page.on("console", lambda line: line.type in ("error", "warning") and self.errors.append(f"{line.text} {line.location['url']}"))
        page.on("pageerror", lambda error: self.errors.append(error.stack))
        page.goto(address)
        return page

    def log_in(self, address, name, role):
        page = self.page(address)
        page.get_by_label("Key").fill(self.ask("cluster", "keys", "create", name, "--role", role))
        page.keyboard.press("Enter")
        shows(page, f"key {name}", "header")
        return page

    @contextlib.contextmanager
    def refusals(self, *causes):
        """Chromium logs every request that fails. These causes are expected meanwhile."""
        assert not self.errors, self.errors
        yield
        self.errors[:] = [line for line in self.errors if not (line.startswith("Failed to load") and any(f" {cause}" in line for cause in causes))]


def settle(page):
    page.evaluate("new Promise(done => setTimeout(() => requestAnimationFrame(() => requestAnimationFrame(done))))")
    expect(page.locator(".loading")).to_have_count(0)


def visit(page, route):
    page.evaluate("route => location.hash = '/' + route", route)
    settle(page)


def audit(page):
    """No serious finding of axe-core, and nothing beyond the window's edge."""
    settle(page)
    found = [one for one in Axe().run(page).response["violations"] if one["impact"] in ("serious", "critical")]
    assert not found, [(page.url, one["id"], one["nodes"][0]["html"], one["nodes"][0]["failureSummary"]) for one in found]
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), f"{page.url} is too wide"


def click(page, name, role="button"):
    page.get_by_role(role, name=name, exact=True).first.click()


def shows(page, text, where="main"):
    expect(page.locator(where)).to_contain_text(text)


def fill(page, values):
    """Sets the fields of the dialog, by the start of their labels."""
    for label, value in values.items():
        field = page.locator("dialog").get_by_label(re.compile(f"^{label}"))
        if field.evaluate("element => element.tagName") == "SELECT":
            field.select_option(value)
        else:
            field.fill(value)
    settle(page)


def apply(page, label="Apply"):
    """Applies the dialog's plan, and returns the new revision."""
    click(page, label)
    shows(page, "Applied", ".notice")
    return re.search(r"revision (\d+)", page.locator(".notice").inner_text())[1]


def rewrite(page, old, new):
    area = page.get_by_label("Manifest")
    expect(area).to_have_value(re.compile(re.escape(old)))
    area.fill(area.input_value().replace(old, new, 1))


def play(lab, *scenes):
    for scene in scenes:
        if sys.argv[2:] and scene.__name__ not in sys.argv[2:]:
            continue
        began = time.monotonic()
        try:
            scene()
        finally:
            assert not lab.errors, lab.errors
        for context in lab.browser.contexts:
            context.close()
        print(f"ok      console: {scene.__name__} ({time.monotonic() - began:.0f} s)", flush=True)
