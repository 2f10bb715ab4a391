"""Kubernetes as one tenant of an existing cluster, beside VMs."""
from checks import check, refused
from expectations import Application, expect_dns
from probes import BLOCKED, expect, probes
from pytest import mark
from testbed import until
from workloads import INTERNET, at, both_protocols, selecting

pytestmark = mark.modes("tenant")


def test_vms(k):
    a, b = k.pods("ab")
    manifest = k.testbed.manifest()
    manifest["bridges"]["vms"] = {"subnet": ["10.50.0.0/24", "fd00:50::/64"]}
    manifest["routers"]["gw"]["links"].append({"bridge": "vms"})
    k.testbed.apply(manifest)
    k.callback(k.testbed.apply)
    service, near, far = k.service([b]), k.vm("n3"), k.vm("n3", "vms")
    for vm, where in (near, "the pods' bridge"), (far, "another bridge"):
        expect(f"a VM on {where} and pods reach each other",
               probes([vm], [b], 80, [b], keeps_address=True) + probes([b], [vm], 80, [vm], keeps_address=True))
        expect("it uses a Service", probes([vm], [service], 8000, [b], keeps_address=True))
        expect_dns(vm, service.name, service)
        backed = k.service([], type="NodePort", selector=None)
        k.endpoints(backed, [vm])
        expect("it is an endpoint", probes([a, near, far, k.node("n1")], [backed], 8000, [vm])
               + probes([INTERNET], k.nodes(), backed.node_port, [vm]))
    blocks = [{"ipBlock": {"cidr": subnet}} for subnet in manifest["bridges"]["vms"]["subnet"]]
    k.policy(selecting(name="b"), ingress=[{"from": [selecting(), *blocks]}])
    expect("policies match VMs by ipBlock, never as pods", probes([a, far], [service], 8000, [b]) + probes([near], [service], 8000, BLOCKED))


def test_grants(k):
    [b] = k.pods("b")
    n2, foreign = k.node("n2"), at("203.0.113.200", "2001:db8:113::200")
    k.route(foreign, "n2")
    k.servers.add(n2, 8000)
    for target, wanted in (foreign, BLOCKED), (n2, [n2]):
        service = k.service([b], externalIPs=list(target.addresses.values()))
        check(f"an external IP without a grant gets an Event: {k.warning(service.name)}")
        expect("it isn't published", probes([INTERNET, k.node("n1")], [target], 8000, wanted), seconds=0)
    pod = k.create_pod("n2", container={"ports": both_protocols(containerPort=80, hostPort=8000)})
    check(f"a hostPort without a grant gets an Event: {k.warning(pod)}")
    expect("the host keeps its port", probes([INTERNET], [n2], 8000, [n2]), seconds=0)

    service = k.service([b], type="NodePort")
    expect("a granted NodePort works", probes([INTERNET], [n2], service.node_port, [b]))
    manifest = k.testbed.manifest()
    manifest["kubernetes"] |= {"hostPorts": [8080], "externalAddresses": ["203.0.113.0/24", "2001:db8:113::/64"]}
    k.callback(k.testbed.apply)
    k.testbed.apply(manifest)
    expect("changed grants apply to existing Services", probes([INTERNET], [n2], service.node_port, BLOCKED) + probes([INTERNET], [foreign], 8000, [b]))


def test_membership(k):
    a, b = k.pods("ab")
    testbed, roles = k.testbed, k.testbed.selvage.roles("n1")
    k.create("nodes", "stranger")
    k.callback(k.api.delete, "nodes", "stranger")
    testbed.power_off("n3")
    try:
        k.api.delete("nodes", "n3")
        # Kubernetes would collect these a minute later, in the middle of another scene.
        for pod in k.api.list("pods", fields="spec.nodeName=n3"):
            k.api.delete("pods", pod["metadata"]["name"], pod["metadata"]["namespace"], gracePeriodSeconds=0)
        until(lambda: all(node.get("gossip") == "dead" for node in testbed.selvage.status("n1")["nodes"] if node["name"] == "n3"), "the loss of n3")
        expect("the controller works on without a node", probes([a], [k.service([b])], 8000, [b]), seconds=120)
        check("creating and deleting Nodes changes no membership", testbed.selvage.roles("n1") == roles)
    finally:
        testbed.boot("n3")
        testbed.wait_ready()
    [d] = k.pods("d")
    expect("the host returns as the member that it was", probes([a, k.node("n3")], [k.service([d])], 8000, [d]), seconds=120)


def test_manifests(k):
    app = Application(k)
    before = app.revisions()
    k.testbed.apply()
    app.expect_working("`selvage apply` keeps the controller's objects", seconds=0)
    app.expect_untouched(before)
    without = {key: value for key, value in k.testbed.manifest().items() if key != "kubernetes"}
    refused("a manifest can't abandon the cluster", "retired: true", 1, lambda: k.testbed.apply(without))
    exported = k.testbed.selvage.ask("n1", "export")
    check("`selvage export` has the operator's objects only",
          "kubeconfig" in exported and app.service.name not in exported and "b.default" not in exported)
