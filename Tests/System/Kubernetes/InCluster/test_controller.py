"""The controller under failures, bad objects and other writers."""
import json

from checks import check, refused
from expectations import Application, expect_open, hold
from harness.waiting import wait_until
from probes import BLOCKED, expect, probes
from pytest import mark
from testbed import NODES, until
from workloads import at, selecting, unique


def change_leader(k):
    selvage = k.testbed.selvage
    former = until(lambda: selvage.status("n1").get("leader"), "the election of a leader")
    voters = [node for node, role in selvage.roles("n1").items() if role == "voter" and node != former]
    assert voters, "this scene needs several voters: pass --control-planes 3"
    selvage.ask(former, "cluster", "transfer", voters[0])
    until(lambda: selvage.status("n1").get("leader") not in (None, former), "the change of the leader")


@mark.modes("helm", "tenant")
def test_absent_api_server(k):
    app, selvage = Application(k), k.testbed.selvage
    before, connections = app.revisions(), hold(k, app.a, app.service)

    def alarms():
        return [alarm for alarm in selvage.get(selvage.status("n1").get("leader") or "n1", "/v1/node/status")[1]["alarms"]
                if alarm["kind"] == "kubernetes"]

    k.testbed.stop_api_server()
    try:
        # The new leader has never seen a complete list.
        change_leader(k)
        check(f"the leader reports the absent API server: {until(alarms, 'an alarm about Kubernetes')[0]['cause']}")
        app.expect_working("Services and policies work without it", seconds=0)
    finally:
        k.testbed.start_api_server()
    app.expect_progress("the controller resumes when it is back")
    until(lambda: not alarms(), "the end of the alarm")
    expect_open("connections have survived", connections, app.b)
    app.expect_untouched(before)


@mark.modes("helm", "tenant")
def test_leader_change(k):
    app = Application(k)
    before, connections = app.revisions(), hold(k, app.a, app.service)
    change_leader(k)
    app.expect_progress("a new leader translates Services")
    pod = k.pod("n3")
    expect("and pods", probes([app.a], [pod], 80, [pod]) + probes([pod], [app.b], 80, BLOCKED))
    expect_open("connections have survived", connections, app.b)
    app.expect_untouched(before)


@mark.modes("tenant")
def test_missed_changes(k):
    app = Application(k)
    for node in NODES:
        k.testbed.stop(node, "selvage")
    try:
        k.api.delete("services", app.service.name)
        service = k.service([app.b])
        k.label(app.d, {"name": "a"})
    finally:
        for node in NODES:
            k.testbed.start_network(node)
    expect("the controller catches up with what changed while no node ran",
           probes([app.a, app.d], [service], 8000, [app.b]) + probes([app.a], [app.service], 8000, BLOCKED), seconds=120)


@mark.modes("helm", "tenant")
def test_events(k):
    a, b, d = k.pods("abd")
    inside = k.service([b], externalIPs=[d.addresses[4]], ports=[{"port": 80}])
    check(f"an external IP in the pod network gets an Event: {k.warning(inside.name)}")

    # Creation times have whole seconds, so the names are in the same order.
    external = at("203.0.113.3")
    owner = k.service([b], name=unique("first"), externalIPs=[external.addresses[4]])
    expect("it holds up no other Service", probes([a], [external], 8000, [b]))
    expect("it captures no traffic", probes([a, k.node("n1")], [d], 80, [d]), seconds=0)
    rival = k.service([d], name=unique("second"), externalIPs=[external.addresses[4]])
    check(f"a taken external IP gets an Event: {k.warning(rival.name)}")
    expect("the first Service keeps it", probes([a], [external], 8000, [b]), times=4, seconds=0)
    k.api.delete("services", owner.name)
    expect("the second gets it once it is free", probes([a], [external], 8000, [d]))

    rules = [{"from": [{"ipBlock": {"cidr": f"172.16.{n // 256}.{n % 256}/32"}}], "ports": [{"port": 1000 + 2 * n}]} for n in range(4100)]
    policy = k.policy(selecting(name="b"), ingress=rules)
    check(f"an oversized policy gets an Event: {k.warning(policy)}")
    expect("it fails closed, for its own pods only", probes([a, d], [b], 80, BLOCKED) + probes([a], [k.service([d])], 8000, [d]))
    k.api.patch("networkpolicies", policy, {"spec": {"ingress": [{"from": [selecting(name="a")]}]}})
    expect("it works once it is corrected", probes([a], [b], 80, [b]) + probes([d], [b], 80, BLOCKED))


@mark.modes("helm", "tenant")
def test_drift(k):
    app, selvage = Application(k), k.testbed.selvage
    names = dict(app.revisions().keys())
    assert "outbound" in selvage.objects("ports")[names["ports"]], "the port of b has no chain to remove"
    for kind, method, body in ("vip-objects", "DELETE", None), ("pools", "PATCH", {"members": []}), ("ports", "PATCH", {"outbound": None}):
        status, reply = selvage.request("n1", method, f"/v1/{kind}/{names[kind]}?wait=true", body)[:2]
        assert status in (200, 204), reply
        app.expect_working(f"the controller repairs {method} {names[kind]}")
    for command in ["delete", "port"], ["unbind"]:
        refused(f"`selvage {' '.join(command)}` spares a running pod", "delete the pod with kubectl", 1,
                lambda command=command: selvage.ask("n1", *command, names["ports"]))


@mark.modes("helm", "tenant")
def test_history(k):
    """The history keeps 1000 changes of a caller. Pods on a node without a kubelet cause that many at little cost."""
    selvage, marker = k.testbed.selvage, unique("marker")
    selvage.ask("n1", "create", "tenant", marker)
    k.callback(selvage.ask, "n1", "delete", "tenant", marker)
    vm = k.vm("n1")

    def entries(*options):
        return json.loads(selvage.ask("n1", "history", "--json", *options))

    def has_port(name):
        return selvage.get("n1", f"/v1/ports/{k.testbed.tenant}/pods/{name}.default")[0] == 200

    [port] = [name for name, item in selvage.objects("ports").items() if vm.name in str(item)]
    manual, automatic = entries(), entries("port", port)
    assert marker in str(manual) and automatic, f"the history lacks {marker} or {port}"
    k.testbed.stop("n3", "kubelet")
    try:
        for _ in range(510):
            name = k.create_pod("n3")
            wait_until(lambda name=name: has_port(name), f"the creation of the port of {name}", 60)
            k.api.delete("pods", name, gracePeriodSeconds=0)
            wait_until(lambda name=name: not has_port(name), f"the deletion of the port of {name}", 60)
    finally:
        k.testbed.start_kubelet("n3")
        k.testbed.wait_ready()
    now = entries()
    assert now == manual, f"operators' changes differ: {[entry for entry in now + manual if (entry in now) != (entry in manual)]}"
    check("pod churn doesn't show among operators' changes")
    check("it pushes no other automatic change out of the history", automatic[0] in entries("port", port))
