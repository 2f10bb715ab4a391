"""The Namespace annotation `selvage/port-group`, and an egress IP for that group."""
import contextlib
import json
import select

from api import is_ready
from checks import check
from probes import FAMILIES, Place, expect, probes, repeating
from pytest import mark
from testbed import NODES, until
from workloads import INTERNET, LAN, at, pod_spec, unique

pytestmark = mark.modes("helm", "tenant")
ANNOTATION = "selvage/port-group"
EGRESS_IP = at("192.0.2.50", "2001:db8::50")
SINK_PORT = 90


def apply(k, text, *options):
    file = k.testbed.work / "groups.yaml"
    file.write_text(text)
    k.testbed.selvage.ask("n1", "apply", str(file), "--wait", "--wait-seconds=50", *options)


def merge(k, **sections):
    apply(k, json.dumps({"tenants": {k.testbed.tenant: sections}}), "--merge")


def annotated_namespace(k, group):
    """When the test ends, the namespace is deleted, and the tenant's own objects are restored."""
    name, selvage = unique("grouped"), k.testbed.selvage

    def remove():
        for pod in k.api.list("pods", name):
            k.api.delete("pods", pod["metadata"]["name"], name)
        until(lambda: not any(port.endswith(f".{name}") for port in selvage.objects("ports")), f"the deletion of the ports in {name}")
        k.api.delete("namespaces", name)

    k.callback(apply, k, selvage.ask("n1", "export"))
    k.create("namespaces", name, annotations={ANNOTATION: group})
    k.callback(remove)
    k.api.ensure("serviceaccounts", {"metadata": {"name": "default"}}, name)
    return name


def groups(k, pod):
    return k.testbed.selvage.objects("ports")[f"{k.testbed.tenant}/pods/{pod.name}.{pod.namespace}"].get("groups", [])


def test_pods_wait_for_their_group(k):
    namespace, name = annotated_namespace(k, "billing"), unique("pod")
    k.create("pods", name, namespace, spec=pod_spec(nodeName="n3"))
    check(f"the pod gets an Event: {k.warning(name, ANNOTATION)}")
    bystander = k.pod("n3")
    check("it waits, while a pod of another namespace starts", not is_ready(k.api.get("pods", name, namespace)))
    merge(k, portGroups=["billing"])
    pod = k.running(name, namespace)
    check("it starts as a member of the group", "billing" in groups(k, pod) and "billing" not in groups(k, bystander))
    k.api.patch("namespaces", namespace, {"metadata": {"annotations": {ANNOTATION: None}}})
    until(lambda: "billing" not in groups(k, pod), "the end of the membership with the annotation", 30)


def test_egress_ip(k):
    [a] = k.pods("a")
    namespace, name = annotated_namespace(k, "billing"), unique("pod")
    addresses = [f"{EGRESS_IP.addresses[4]}/24", f"{EGRESS_IP.addresses[6]}/64"]
    merge(k, portGroups=["billing"], egressIPs={"billing": {"address": addresses, "via": list(LAN.addresses.values()), "nic": "eth0", "hosts": NODES[:2]}})
    k.servers.add(INTERNET, 80)
    sinks = [k.enter_context(INTERNET.listen(address, SINK_PORT, "UDP")) for address in INTERNET.addresses.values()]
    directory = k.testbed.file("n3", "/run/netns")
    known, sources = set(directory.iterdir()), set()

    def exchange():
        """Sends from a sandbox from the moment that its namespace exists, which is before CNI ADD."""
        for netns in set(directory.iterdir()) - known:
            for family in FAMILIES:
                # This fails until the plugin has configured the interface.
                with contextlib.suppress(OSError), Place("new", netns, {}).socket(family, "UDP") as sender:
                    sender.sendto(b"?", (INTERNET.addresses[family], SINK_PORT))
        while ready := select.select(sinks, [], [], 0)[0]:
            sources.update(sink.recvfrom(1)[1][0] for sink in ready)

    with repeating(exchange, 0.005):
        k.create("pods", name, namespace, spec=pod_spec(nodeName="n3"))
        pod = k.running(name, namespace)
        until(lambda: len(sources) >= len(FAMILIES), "the arrival of the new pod's datagrams", 60)
    assert sources == set(EGRESS_IP.addresses.values()), "a new pod's packets had other source addresses"
    expect("members connect from the egress IP, and other pods from their node",
           probes([pod], [INTERNET], 80, [INTERNET], seen=EGRESS_IP) + probes([a], [INTERNET], 80, [INTERNET], seen=k.node(a.node)))
    n2 = k.node("n2")
    k.servers.add(n2, 80)
    expect("members still reach pods, Services and nodes",
           probes([pod], [a], 80, [a], keeps_address=True) + probes([pod], [k.service([a])], 8000, [a]) + probes([pod], [n2], 80, [n2]))
    service = k.service([pod], namespace, type="NodePort")
    expect("a member replies through the NodePort of each node", probes([INTERNET, LAN], k.nodes(), service.node_port, [pod]))
    local = k.service([pod], namespace, type="NodePort", externalTrafficPolicy="Local")
    expect("also if it sees the client's address", probes([INTERNET, LAN], [k.node(pod.node)], local.node_port, [pod], keeps_address=True))
