"""Kubernetes' names in trace, observe, reach and find. The objects get their origins by the API, without a Kubernetes."""

import json

import pytest
from cluster import Refused, UnixConnection
from harness.waiting import wait_until

pytestmark = [pytest.mark.cluster, pytest.mark.needs("namespaces", "ping", "socat")]

LAB = """
lab:
  hosts: [h1]
  machines:
    k8s/pods/client: { host: h1, address: 10.244.0.11/16 }
    k8s/pods/job: { host: h1, address: 10.244.0.12/16 }
    k8s/pods/web: { host: h1, address: 10.244.0.13/16 }
tenants:
  other: { bridges: { lan: { ports: [vm] } } }
  k8s:
    portGroups: [default, shop, db]
    chains:
      front: [{ id: ingress-0.0, ingressPortGroup: default, protocol: tcp, destinationPort: 8080, action: accept }]
      ingress:
        - { direction: return, action: accept }
        - { etherType: arp, action: accept }
        - { id: front_rules, outPortGroup: shop, action: jump front }
        - { id: deny-all, outPortGroup: shop, action: drop }
        - { id: front, outPortGroup: shop, action: drop }
        - { id: db, outPortGroup: db, action: drop }
      egress: [{ id: no-udp, ingressPortGroup: default, protocol: udp, action: drop }]
      spare: []
    pools: { web: { members: [{ address: 10.244.0.13, port: 8080 }] } }
    vips:
      web80: { router: gw, address: 10.96.0.10, port: 80, pool: web }
      node: { router: gw, address: 0.0.0.0, port: 30080, pool: web, publish: true }
      lb: { router: gw, address: 203.0.113.10, port: 80, pool: web, externalPool: web, publish: true }
    bridges:
      pods:
        subnet: 10.244.0.0/16
        ports:
          client: { address: 10.244.0.11/16, groups: default, egress: egress }
          job: { address: 10.244.0.12/16, egress: spare }
          web: { address: 10.244.0.13/16, groups: shop, outbound: ingress }
    routers: { gw: { links: [{ bridge: pods }], outside: hosts } }
"""
ORIGINS = {
    "ports/k8s/pods/client": "pod:default/client", "ports/k8s/pods/job": "pod:batch/job",
    "ports/k8s/pods/web": "pod:shop/web-0", "chains/k8s/front": "networkpolicy:shop/front",
    "chains/k8s/ingress": "namespace:shop", "chains/k8s/egress": "namespace:default",
    "ports/other/lan/vm": "pod:batch/job",
    **{f"vip-objects/k8s/{name}": "service:shop/web" for name in ("web80", "node", "lb")},
}
ISOLATING = ["networkpolicy:shop/deny-all", "networkpolicy:shop/front"]


def give_origins(directory):
    connection = UnixConnection(str(directory / "h1.sock"), 30)
    for path, origin in ORIGINS.items():
        body = json.dumps({"owner": "test", "origin": origin})
        connection.request("PATCH", f"/v1/{path}", body, {"Content-Type": "application/merge-patch+json"})
        reply = connection.getresponse()
        assert (text := reply.read()) and reply.status == 200, text
    connection.close()


def test_commands_take_and_show_origins(lab):
    def ask(line):
        return json.loads(lab.run(*line.split(), "-o", "json"))

    def senders(words):
        return {item["what"].get("fromOrigin") for item in ask(f"observe {words} tcp 80")["items"]}

    lab.up(LAB)
    give_origins(lab.directory)
    for kind, name in ("router", "gw"), ("pool", "web"), ("chain", "spare"):
        lab.run("rename", kind, f"k8s/{name}", "renamed")

    wait_until(lambda: lab.at("k8s/pods/web", "ping", "-c1", "-W1", "10.244.0.12"), "the server has sent a frame")
    wait_until(lambda: ask("trace default/client shop/web")["verdict"] == "forward", "the server's MAC is known")
    chosen = ["service", "service:shop/web tcp 80: endpoint pod:shop/web-0 at 10.244.0.13 port 8080"]
    for target in "service:shop/web tcp 80", "shop/web", "shop/web 80", "shop/web tcp", "tcp to k8s/svc:shop/web:80":
        assert ask(f"trace pod/default/client {target}")["summary"] == [
            chosen, ["ingress", "allowed by networkpolicy:shop/front, rule ingress-0.0"]]
    denial = ["ingress", f"denied: isolated by {', '.join(ISOLATING)}, and no rule allows it"]
    denied = ask("trace k8s/pod:batch/job svc:shop/web")
    assert denied["summary"] == [chosen, denial] and "denial" not in denied
    assert ask("trace pod:client shop/web-0 udp 53")["summary"] == [
        ["egress", "denied: isolated by networkpolicy:default/no-udp, and no rule allows it"]]
    wait_until(lambda: denial in ask("trace outside svc:shop/web tcp 30080").get("summary", []), "the NodePort")
    assert ask("trace outside svc:shop/web tcp 80")["summary"] == [chosen, denial]
    for line, reason in (
        ("trace pod:batch/job shop/web", "k8s/pod:batch/job or other/pod:batch/job"),
        ("trace default/client shop/web udp 80", "use tcp 30080 or tcp 80"),
        ("reach --to svc:shop/web --tenant other", "no such resource"),
        ("observe k8s/ns:shop --tenant other", "no such resource"),
    ):
        with pytest.raises(Refused, match=reason):
            ask(line)

    for pod in "client", "job":
        with pytest.raises(Refused):
            lab.at(f"k8s/pods/{pod}", "socat", "-u", "/dev/null", "TCP:10.96.0.10:80,connect-timeout=0.3")
    both = {"pod:default/client", "pod:batch/job"}
    wait_until(lambda: senders("service:shop/web") == both, "both connections are observed")
    assert senders("netpol:shop/front") == senders("pod:shop/web-0") == both
    assert senders("netpol:shop/deny-all") == senders("ns:batch") == {"pod:batch/job"}
    assert senders("netpol:shop/db") == senders("other/ns:batch") == set()

    assert "networkpolicy:shop/front, rule ingress-0.0" in lab.run("reach", "ns:default", "svc:shop/web")
    assert [row["origin"] for row in ask("find 10.96.0.10")] == ["service:shop/web"]
    assert [row["ports"] for row in ask("get published")] == ["80", "30080"]
    assert [len(row["members"]) for row in ask("get vips")] == [1, 1, 1]
    assert "vip web80  10.96.0.10 tcp 80  -> pool renamed" in lab.run("topology")
