#!/usr/bin/python3
"""Types the command blocks of README and of "first cluster" on three servers with systemd.   manual.py BINARY"""
import os
import re
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

from checks import check, finish, refused
from cluster import wait_for
from servers import Server, blocks, isolate, page, reaches


def play(name):
    """Runs each line with a prompt on its server, and blocks without prompts on all. Other lines are output."""
    token = ""
    for language, text in blocks(page(name)):
        # Integrations/firstday.py runs the blocks that need Docker, and Docs/test_docs.py the README's lab.
        if language in ("sh", "text", "console"):
            continue
        if language:
            for server in servers.values():
                server.run("cat >" + {"yaml": "network.yaml", "ini": "/etc/selvage/node.env"}[language], text)
            continue
        lines = re.findall(r"^(\w*)\$ (.*)", text, re.MULTILINE)
        if not lines:
            # The servers share the package's directory.
            build, everywhere = text.split("\n", 1) if text.startswith("make deb") else ("", text)
            servers["n1"].run(build)
            with ThreadPoolExecutor() as pool:
                list(pool.map(lambda server: server.run("rm -f /var/lib/man-db/auto-update; " + everywhere.replace("sudo ", "")), servers.values()))
        for host, line in lines:
            output = servers[host or "n1"].run(line.replace("TOKEN", token))
            token = output if "cluster token" in line else token
        check(f"{name}: {text.splitlines()[0].split('#')[0].strip()} ...")


isolate()
packages = [f"--bind={tempfile.mkdtemp(dir=os.environ['SELVAGE_ISOLATED'])}:/opt/clone/.build/deb"]
with ThreadPoolExecutor() as pool:
    servers = dict(zip(["n1", "n2", "n3"], pool.map(lambda number: Server(os.path.abspath(sys.argv[1]), f"192.0.2.{number}", options=packages), [1, 2, 3])))
n1 = servers["n1"]
play("README.md")
exposure = re.search(r"level for \S+ ([\d.]+)", n1.run("systemd-analyze security --offline=true /usr/lib/systemd/system/selvage.service"))[1]
check(f"the service is hardened: exposure {exposure}", float(exposure) < 5)
n1.run("selvage lab up cluster-examples/hello.yaml --no-check; systemctl stop selvage")
for command in "unbind acme/web/vm1", "status", "flows":
    refused(f"while the node is stopped, {command} doesn't go to a lab", "no node answers", 5, lambda: n1.run(f"selvage {command}"))
warnings = wait_for(lambda: servers["n2"].run("journalctl -q -u selvage -p warning -o cat | grep n1"), 20, "a warning about n1")
check("the journal has levels", "connected to" not in warnings)
for server in servers.values():
    server.run("selvage lab down; systemctl disable --now selvage; rm -r /var/lib/selvage")
refused("without a node the service fails", "failed", 1, lambda: n1.run("systemctl start selvage"))
check("and says why", wait_for(lambda: "cluster init" in n1.run("systemctl status selvage || true"), 10, "the reason"))
for server in servers.values():
    server.run("dpkg --purge selvage")

machine = n1.machine("10.0.1.11")
servers["n2"].machine("10.0.1.12")
play("docs/tutorials/first-cluster.md")
check("the machines reach each other", reaches(machine, "10.0.1.12"))
n1.run("systemctl restart selvage")
check("also with the options of the page", reaches(machine, "10.0.1.12") and "--threads 2" in n1.run("pgrep -a selvage"))
check("make uninstall leaves nothing below /usr", not n1.run("make uninstall >/dev/null; find /usr/local /usr/lib -maxdepth 4 -name '*selvage*'"))
finish()
