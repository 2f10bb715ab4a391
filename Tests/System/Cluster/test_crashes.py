"""A crash leaves evidence, and a shutdown ends in time."""

import json
import os
import re
import signal
from pathlib import Path

from harness import crashes
from harness.processes import run
from harness.settings import BINARY
from harness.waiting import wait_until
from pytest import mark

pytestmark = mark.cluster


@mark.userspace
@mark.needs("addr2line")
def test_a_trap_in_a_packet_thread_resolves_to_its_source_line(cluster, work):
    binary = work / "stripped"
    run("strip", "-o", binary, BINARY)
    planted_at = crashes.plant_trap(binary, BINARY)
    cluster.use_binary(binary)
    report = crashes.run_into_trap(cluster)
    assert (report["level"], report["thread"]) == ("error", "sel-packets-0")
    assert report["signal"] in ("SIGILL", "SIGTRAP")
    assert f"Build ID: {report['build']}\n" in run("readelf", "--notes", BINARY)
    lines = crashes.source_lines(BINARY, report["stack"].split())
    assert lines[0] == planted_at
    assert any(line.startswith("NamedThread.swift:") for line in lines), "the stack ends before the thread's start"


def test_crashes_are_counted_in_status_and_metrics(cluster):
    def crash_alarms():
        return [alarm for alarm in cluster.get("n1", "/v1/node/status")[1]["alarms"] if alarm["kind"] == "crash"]

    cluster.up()
    cluster.kill("n1")
    cluster.start("n1")
    assert cluster.get("n1", "/v1/node/status")[1]["crashes"] == 0
    for number in signal.SIGSEGV, signal.SIGABRT:
        node = cluster.processes.pop("n1")
        node.send_signal(number)
        assert node.wait(60) == -number
        pattern = rf'^\d{{4}}-\d\d-\d\dT[\d:.]{{12}}Z error node: the node crashed build=[0-9a-f]{{16,}} signal={number.name} stack=".+" thread='
        assert re.search(pattern, cluster.log("n1"), re.MULTILINE)
        cluster.start("n1")
    assert json.loads(cluster.ask("n1", "status", "--json"))[0]["crashes"] == 2
    assert b"\nselvage_node_crashes_total 2\n" in cluster.get("n1", "/metrics")[1]
    wait_until(crash_alarms, "the alarm")
    assert "has crashed 2 times" in cluster.ask("n1", "status")
    Path(cluster.data("n1"), "crashes").unlink()
    wait_until(lambda: not crash_alarms(), "the end of the alarm")


def has_thread_in_open(process):
    return any(path.read_text() in ("wait_for_partner", "fifo_open") for path in Path(f"/proc/{process.pid}/task").glob("*/wchan"))


def test_a_blocked_kubeconfig_does_not_prevent_shutdown(cluster, work):
    """A FIFO without a writer stands in for a hung mount."""
    os.mkfifo(work / "kubeconfig")
    cluster.up()
    (work / "net.yaml").write_text(f"""tenants:
      k8s:
        bridges: {{ pods: {{ subnet: 10.244.0.0/16 }} }}
        routers: {{ gw: {{ links: pods, outside: hosts }} }}
        kubernetes: {{ kubeconfig: {work}/kubeconfig, serviceNetworks: 10.96.0.0/16 }}""")
    cluster.ask("n1", "apply", work / "net.yaml")
    wait_until(lambda: has_thread_in_open(cluster.processes["n1"]), "the read of the kubeconfig")
    cluster.restart("n1")
    assert "a controller is still blocked" in cluster.log("n1")
