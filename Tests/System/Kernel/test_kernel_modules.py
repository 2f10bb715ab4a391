"""Hosts whose kernel lacks a module. Each test boots a guest without the module, and runs a test of `InGuest` there."""

import json
import os

from harness.processes import run
from harness.settings import ROOT, SYSTEM
from harness.waiting import wait_until
from pytest import mark, param

MISSING = os.environ.get("MISSING_MODULE")
MANIFEST = """
tunnel: %s
tenants:
  t:
    securityGroups: { web: { in: [{ protocol: tcp, port: 80 }] } }
    bridges: { b: { subnet: 10.0.1.0/24, security: web, ports: [client, server] } }
lab:
  hosts: [h1, h2]
  workloads:
    t/b/client: { host: h1, address: 10.0.1.11/24 }
    t/b/server: { host: h2, address: 10.0.1.12/24 }
  expect: [t/b/client reaches t/b/server tcp 80]
"""


def wait_for_alarm(lab, text):
    wait_until(lambda: text in lab.run("status"), f"the alarm '{text}'", pause=0.5)
    assert text in " ".join(lab.run("doctor", check=False).split())


class InGuest:
    __test__ = MISSING is not None

    def test_tracking(self, lab):
        lab.up(MANIFEST % "vxlan")
        wait_for_alarm(lab, f"the kernel can't load {MISSING}")
        assert f"this host's kernel lacks {MISSING}" in lab.run("trace", "t/b/client", "t/b/server", "tcp", "80")

    def test_fast_path(self, lab):
        lab.up(MANIFEST % "vxlan")
        assert "fast path" in lab.run("trace", "t/b/client", "t/b/server", "tcp", "80")
        assert MISSING not in lab.run("status")

    def test_tunnels(self, lab):
        def datapaths():
            return [json.loads(lab.run("status", "--host", host, "--json"))[0]["datapath"] for host in ("h1", "h2")]

        lab.up(MANIFEST % ("gre" if MISSING == "ip_gre" else "vxlan"), "--no-check")
        wait_until(lambda: datapaths() == ["userspace", "userspace"], "the fallback", pause=0.5)
        wait_until(lambda: lab.run("lab", "check"), "traffic between the hosts")
        wait_for_alarm(lab, f"the kernel can't load {MISSING}, so the node uses the slower userspace datapath")


@mark.kernel
@mark.heavy
@mark.needs("root", "linux.uml")
@mark.parametrize(("module", "test"), [
    ("nfnetlink_cttimeout", "test_fast_path"),
    ("vxlan", "test_tunnels"),
    param("nf_conntrack_netlink", "test_tracking", marks=mark.long),
    param("ip_gre", "test_tunnels", marks=mark.long),
    param("cls_flower", "test_tunnels", marks=mark.long),
])
def test_missing_module(module, test, logs):
    run(SYSTEM / "Kernel/uml", "-x", module, ROOT / ".ci/pytest", f"{__file__}::InGuest::{test}",
        MISSING_MODULE=module, SELVAGE_RESULTS=logs, SLOWNESS=2)
