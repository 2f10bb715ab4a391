"""`domainNames` in ClusterNetworkPolicies, with CoreDNS. All names in example.org lead to the outside host."""
import itertools
import subprocess

from api import CNP
from checks import check
from cluster_policies import EVERYWHERE, admin, on_ports, pods_named, rule
from expectations import resolves
from probes import DROPPED, FAMILIES, PROTOCOLS, expect, probes
from pytest import mark, raises
from testbed import DNS, DNS_LABELS, until
from workloads import INTERNET, Service, both_protocols, pod_spec, selecting, unique

pytestmark = mark.modes("helm", "tenant")
NODE_LOCAL_DNS = "169.254.20.10"


def look_up(client, name, family, protocol, server):
    return resolves(client, name, family, INTERNET.addresses[family], protocol, server, "example.org")


def dns_proxy(k, pod):
    return k.testbed.selvage.objects("ports")[f"{k.testbed.tenant}/pods/{pod.name}.{pod.namespace}"].get("dnsProxy", [])


def start_coredns(k, place, *addresses):
    file = k.testbed.work / unique("Corefile")
    file.write_text(f".:53 {{\n bind {' '.join(addresses)}\n import {k.testbed.work}/example.zone\n}}\n")
    server = k.enter_context(subprocess.Popen(["nsenter", f"--net={place.netns}", "coredns", "-quiet", "-conf", file]))
    k.callback(server.kill)
    until(lambda: look_up(place, "ready", 4, "TCP", addresses[0]), "the start of CoreDNS", 30)


class AllowList:
    """A policy that lets pods reach only DNS servers, and port 80 of the names below one label."""

    def __init__(self, k, *pods):
        self.k, self.pods, self.name, self.label = k, pods, None, None
        k.install_crd()
        k.servers.add(INTERNET, 80, 81)

    def renew(self):
        """Takes a new label, because a port remembers its lookups for an hour."""
        self.label = unique("allowed")
        spec = admin(pods_named(*self.pods), egress=[
            rule("Accept", EVERYWHERE, protocols=on_ports(53)),
            rule("Accept", {"domainNames": [f"*.{self.label}.example.org"]}, protocols=on_ports(80), name="by-name"),
            rule("Deny", EVERYWHERE)])
        if self.name:
            self.k.api.replace_spec(CNP, self.name, spec)
        else:
            self.name = self.k.cluster_policy(spec)
        expect("before a lookup, the outside host is closed", probes(self.pods, [INTERNET], 80, DROPPED))

    def expect_lookups_open(self, server, protocol):
        """Only the first pod looks up an allowed name."""
        client, *others = self.pods
        self.renew()
        for pod, name, family in itertools.product(self.pods, ["other", self.label], FAMILIES):
            assert look_up(pod, name, family, protocol, server), f"{pod} got no IPv{family} address for {name}"
        expect("other names resolve, and open nothing", probes(self.pods, [INTERNET], 80, DROPPED), seconds=0)
        for family in FAMILIES:
            assert look_up(client, f"www.{self.label}", family, protocol, server)
            # Too short for a retransmitted SYN.
            client.connect(INTERNET.addresses[family], 80, seconds=0.9).close()
        expect(f"a lookup at {server} over {protocol} opens the rule's port, for that pod only", probes([client], [INTERNET], 80, [INTERNET])
               + probes([client], [INTERNET], 81, DROPPED) + probes(others, [INTERNET], 80, DROPPED), seconds=0)


def test_cluster_dns(k):
    c, d = k.pods("cd")
    b = k.pod(c.node)
    k.label(b, {"name": b.name})
    allowed = AllowList(k, b, c)
    for protocol in PROTOCOLS:
        allowed.expect_lookups_open(DNS, protocol)
    assert set(dns_proxy(k, b)) == set(dns_proxy(k, c)) == {NODE_LOCAL_DNS, DNS}
    check("only the selected pods have a DNS proxy", not dns_proxy(k, d))
    text = k.testbed.selvage.ask(b.node, "trace", f"pod:default/{b.name}", f"www.{allowed.label}.example.org", "tcp", "80")
    assert f"allowed by clusternetworkpolicy:{allowed.name}, rule by-name" in " ".join(text.split()), text
    k.label(c, {"name": "other"})
    until(lambda: not dns_proxy(k, c), "the removal of a relabeled pod's DNS proxy", 30)
    k.api.delete(CNP, allowed.name)
    until(lambda: not dns_proxy(k, b), "the removal of the DNS proxy with the policy", 30)


def test_isolated_dns_pod(k):
    """The DNS pod accepts only pods, but relayed queries come from the client's node."""
    b, c = k.pods("bc")
    name, labels = unique("dns"), {"role": "dns"}
    k.create("pods", name, "kube-system", labels, spec=pod_spec(nodeName="n3"))
    server = k.running(name, "kube-system")
    start_coredns(k, server, *server.addresses.values())
    k.create("networkpolicies", name, "kube-system", spec=selecting(**labels) | {"ingress": [{"from": [{"namespaceSelector": {}}]}]})
    expect("the DNS pod is isolated", probes([b], [server], 80, [server]) + probes([k.node(b.node)], [server], 80, DROPPED))
    allowed = AllowList(k, b, c)
    allowed.renew()
    service = Service(k.create("services", name, "kube-system", DNS_LABELS,
                               spec={"selector": labels, "ipFamilyPolicy": "RequireDualStack", "ports": both_protocols(port=53)}))
    until(lambda: set(service.addresses.values()) <= set(dns_proxy(k, b)), "the DNS proxy for a new Service", 30)
    for address, protocol in itertools.product(service.addresses.values(), PROTOCOLS):
        until(lambda query=(protocol, address): look_up(b, "ready", 4, *query), f"a reply from {address} over {protocol}", 30)
        allowed.expect_lookups_open(address, protocol)
    allowed.renew()
    for family in FAMILIES:
        assert look_up(b, f"www.{allowed.label}", family, "UDP", server.addresses[family])
    expect("a server that isn't listed replies, and opens nothing", probes([b], [INTERNET], 80, DROPPED), seconds=0)


def test_node_local_dns(k):
    b, c = k.pods("bc")
    testbed, node = k.testbed, k.node(b.node)
    if testbed.mode == "tenant":
        manifest = testbed.manifest()
        manifest["kubernetes"]["dedicatedHosts"] = True
        del manifest["routers"]["gw"]["reach"]
        k.callback(testbed.apply)
        testbed.apply(manifest)
    # The address and the rules that NodeLocal DNSCache adds to its node.
    testbed.on(node.name, "ip", "address", "add", f"{NODE_LOCAL_DNS}/32", "dev", "lo")
    k.callback(testbed.on, node.name, "ip", "address", "delete", f"{NODE_LOCAL_DNS}/32", "dev", "lo")
    testbed.on(node.name, "nft", f"""table ip cache {{
        chain i {{ type filter hook prerouting priority raw; ip daddr {NODE_LOCAL_DNS} th dport 53 notrack; }}
        chain o {{ type filter hook output priority raw; ip daddr {NODE_LOCAL_DNS} th dport 53 notrack; ip saddr {NODE_LOCAL_DNS} th sport 53 notrack; }}; }}""")
    k.callback(testbed.on, node.name, "nft", "delete table ip cache")
    start_coredns(k, node, NODE_LOCAL_DNS)
    until(lambda: look_up(b, "ready", 4, "UDP", NODE_LOCAL_DNS), "a reply from the node's cache", 30)
    allowed = AllowList(k, b, c)
    for protocol in PROTOCOLS:
        allowed.expect_lookups_open(NODE_LOCAL_DNS, protocol)


def test_the_proxy_obeys_policies(k):
    [b] = k.pods("b")
    k.install_crd()
    k.servers.add(INTERNET, 80)
    k.cluster_policy(admin(pods_named(b), egress=[rule("Accept", {"domainNames": [f"{unique('unused')}.example.org"]}), rule("Deny", EVERYWHERE)]))
    expect("a policy that doesn't allow DNS is in force", probes([b], [INTERNET], 80, DROPPED))
    assert DNS in dns_proxy(k, b)
    for protocol in PROTOCOLS:
        with raises(OSError, match="timed out"):
            look_up(b, "www", 4, protocol, DNS)


@mark.parametrize("action", ["Deny", "Pass"])
def test_names_outside_accept_fail_closed(k, action):
    a, b, d = k.pods("abd")
    k.install_crd()
    expect("without the policy, b reaches a", probes([b], [a], 80, [a]))
    name = k.cluster_policy(admin(pods_named(b), egress=[rule("Accept", pods_named(d)), rule(action, {"domainNames": ["www.example.org"]})]))
    check(f"the policy gets an Event: {k.warning(name, 'only with Accept')}")
    expect("the rule denies all egress that earlier rules don't accept",
           probes([b], [a], 80, DROPPED) + probes([b], [d], 80, [d]) + probes([a], [b], 80, [b]))
    check("the pod has no DNS proxy", not dns_proxy(k, b))
