"""ClusterNetworkPolicy. `test_conformance` has a case for each scenario of the API's conformance suite at v0.2.0."""
import itertools
import json
import socket
import struct

from api import CNP, CRDS
from checks import check
from cluster_policies import (
    CRD,
    EVERYWHERE,
    admin,
    baseline,
    namespace_named,
    on_ports,
    pods_named,
    rule,
)
from probes import DROPPED, FAMILIES, PROTOCOLS, expect, probes
from pytest import mark, param
from testbed import until
from workloads import INTERNET, selecting, unique

pytestmark = mark.modes("helm", "tenant")
# The conformance suite's limit for a change to take effect.
SECONDS = 10
INGRESS, EGRESS, BOTH = ("ingress",), ("egress",), ("ingress", "egress")
ALL_PROTOCOLS = ("TCP", "UDP", "SCTP")
# The ports that each step probes, and so the value for a peer without restrictions.
OPEN = (80, 81)


def trace(k, client, *packet):
    return json.loads(k.testbed.selvage.ask(client.node, "trace", f"pod:{client.namespace}/{client.name}", *packet, "--json"))


def sctp_frame(macs, client, server, family, port):
    """An INIT chunk. Many kernels lack SCTP, so the tests trace it."""
    sctp = struct.pack("!HHII", 40000, port, 0, 0) + struct.pack("!BBHIIHHI", 1, 0, 20, 1, 65535, 1, 1, 1)
    addresses = b"".join(socket.inet_pton(FAMILIES[family], place.addresses[family]) for place in (client, server))
    if family == 4:
        header = struct.pack("!BBHIBB", 0x45, 0, 20 + len(sctp), 0, 64, socket.IPPROTO_SCTP)
        checksum = -sum(struct.unpack("!9H", header + addresses)) % 0xffff
        header = b"\x08\x00" + header + struct.pack("!H", checksum)
    else:
        header = b"\x86\xdd" + struct.pack("!IHBB", 6 << 28, len(sctp), socket.IPPROTO_SCTP, 64)
    return (macs[server] + macs[client]).replace(":", "") + (header + addresses + sctp).hex()


class Scene:
    """The subject is the pod e, alone in the namespace red. Its peers are a on its node, d on another, and f in the namespace blue."""

    def __init__(self, k, tier, directions, protocols):
        self.k, self.tier, self.directions, self.protocols = k, tier, directions, protocols
        self.subject, self.a, self.d, self.f = k.pods("eadf")
        self.names = set()
        k.install_crd()
        self.expect("without policies, all is open", dict.fromkeys([self.a, self.d, self.f], OPEN))

    def put(self, *rules, name="main", tier=None, priority=10):
        """Creates or changes a policy that has these rules in all of the scene's directions."""
        spec = (tier or self.tier)(namespace_named("red"), priority, **dict.fromkeys(self.directions, rules))
        if name in self.names:
            self.k.api.replace_spec(CNP, name, spec)
        else:
            self.names.add(self.k.cluster_policy(spec, name))

    def expect(self, what, open_ports, protocols=None):
        """`open_ports` has the ports of each peer that must be open. The others must drop packets silently."""
        batch, traced = [], []
        for (peer, ports), direction, port in itertools.product(open_ports.items(), self.directions, OPEN):
            client, server = (peer, self.subject) if direction == "ingress" else (self.subject, peer)
            for protocol in protocols or self.protocols:
                if protocol == "SCTP":
                    traced += [(client, server, family, port, port in ports) for family in FAMILIES]
                else:
                    batch += probes([client], [server], port, [server] if port in ports else DROPPED, protocols=[protocol])
        if batch:
            expect(what, batch, seconds=SECONDS)
        if traced:
            self.expect_traces(f"{what} (SCTP)", traced)

    def expect_traces(self, what, cases):
        ports = self.k.testbed.selvage.objects("ports")

        def mac(place):
            origin = f"pod:{place.namespace}/{place.name}" if hasattr(place, "namespace") else None
            return next(port["mac"] for port in ports.values() if (port.get("origin") == origin if origin else port["name"].endswith("/gw/pods")))

        def is_right(client, server, family, port, is_open):
            answer = trace(self.k, client, "frame", sctp_frame({place: mac(place) for place in (client, server)}, client, server, family, port))
            return answer["verdict"] == "forward" if is_open else answer["verdict"].startswith("drop") and "denied by" in str(answer.get("summary"))

        for case in cases:
            until(lambda case=case: is_right(*case), f"{what}: the verdict for {' '.join(map(str, case))}", SECONDS)
        check(what)


def rule_order(s):
    """Of three rules for all traffic of d, the first decides. The rules for a and f are about one port."""
    def only(port):
        return {"protocols": on_ports(port, s.protocols)}

    d, a, f = pods_named(s.d), pods_named(s.a), namespace_named("blue")
    for_f = [rule("Accept", f, **only(81)), rule("Deny", f)]
    steps = [("Accept Deny", "Deny", OPEN, [81]), ("Deny Accept", "Deny", [], [81]),
             ("Pass Deny Accept", "Deny Pass", OPEN, [81]), ("Deny Pass Accept", "Pass Deny", [], OPEN)]
    for of_d, of_a, open_for_d, open_for_a in steps:
        s.put(*(rule(action, d) for action in of_d.split()), *(rule(action, a, **only(80)) for action in of_a.split()), *for_f)
        s.expect(f"the rules {of_d} for d, and {of_a} for a", {s.d: open_for_d, s.a: open_for_a, s.f: [81]})
    if others := [protocol for protocol in PROTOCOLS if protocol not in s.protocols]:
        s.expect("a rule for one protocol matches no other", {s.f: []}, others)


def networks(s):
    s.k.servers.add(INTERNET, *OPEN)

    def label_blue(value):
        s.k.api.patch("namespaces", "blue", {"metadata": {"labels": {"trusted": value}}})

    s.k.callback(label_blue, None)
    label_blue("yes")
    rules = [rule("Accept", {"namespaces": {"matchLabels": {"trusted": "yes"}}}), rule("Deny", EVERYWHERE)]
    s.put(*rules)
    s.expect("networks match pods and outside hosts", {s.f: OPEN, s.a: [], s.d: [], INTERNET: []})
    label_blue("no")
    s.expect("a relabeled namespace loses its exception", {s.f: []})
    label_blue("yes")
    s.expect("and regains it", {s.f: OPEN})
    hosts = [f"{address}/{32 if family == 4 else 128}" for place in (s.d, INTERNET) for family, address in place.addresses.items()]
    s.put(rule("Accept", {"networks": hosts}), *rules)
    s.expect("an earlier rule accepts single addresses", {s.f: OPEN, s.a: [], s.d: OPEN, INTERNET: OPEN})


def priorities(s):
    f = namespace_named("blue")
    s.put(rule("Accept", f), name="floor", tier=baseline)
    s.put(rule("Pass", f), name="passing", priority=30)
    s.put(rule("Deny", f), name="denying", priority=20)
    s.expect("the lower number wins", {s.f: [], s.d: OPEN})
    s.put(rule("Pass", f), name="passing", priority=3)
    s.expect("a new priority reorders the policies", {s.f: OPEN, s.d: OPEN})


def three_tiers(s):
    f, peers = namespace_named("blue"), [{"namespaceSelector": namespace_named("blue")["namespaces"]}]
    s.k.create("networkpolicies", "middle", "red", spec=selecting() | {"ingress": [{"from": peers}], "egress": [{"to": peers}]})
    s.put(rule("Deny", f), name="floor", tier=baseline)
    s.put(rule("Deny", f))
    s.expect("the Admin tier overrides a NetworkPolicy", {s.f: [], s.d: []})
    s.put(rule("Pass", f))
    s.expect("after Pass, the NetworkPolicy overrides the Baseline tier", {s.f: OPEN, s.d: []})
    s.k.api.delete("networkpolicies", "middle", "red")
    s.expect("without the NetworkPolicy, the Baseline tier decides", {s.f: [], s.d: OPEN})


def named_ports(s):
    """The name web-tcp means TCP port 80 on a and f, and 81 on d. The subject has it at port 82, so d stands in for ingress."""
    peers = [s.a, s.f]
    if s.directions == INGRESS:
        s.subject, wanted = s.d, dict.fromkeys(peers, (81,))
    else:
        wanted = dict.fromkeys(peers, (80,)) | {s.d: (81,)}
    rules = [rule("Accept", {"namespaces": {}}, protocols=[{"destinationNamedPort": "web-tcp"}]), rule("Deny", {"namespaces": {}})]
    s.k.cluster_policy(s.tier(pods_named(s.subject), **{s.directions[0]: rules}))
    s.expect("a name means the receiver's port", wanted, ["TCP"])
    s.expect("and the receiver's protocol", dict.fromkeys(wanted, ()), ["UDP"])


def nodes(s):
    own, other, unselected = s.k.nodes()
    for node in own, other, unselected:
        s.k.servers.add(node, *OPEN)
    selected = {"nodes": {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [own.name, other.name]}]}}
    s.put(rule("Accept", selected, protocols=[{"tcp": {"destinationPort": {"range": {"start": 79, "end": 80}}}}]),
          rule("Pass", selected, protocols=on_ports(81, ["UDP"])), rule("Deny", selected, pods_named(s.f)))
    for protocol, ports in ("TCP", [80]), ("UDP", [81]), ("SCTP", []):
        s.expect(f"{protocol} to the selected nodes", {own: ports, other: ports, unselected: OPEN, s.a: OPEN, s.f: []}, [protocol])


def scenario(play, tier, directions, protocols=tuple(PROTOCOLS)):
    words = [tier.__name__, play.__name__, *directions, *(protocols if len(protocols) == 1 else ())]
    return param(play, tier, directions, protocols, id="-".join(words).lower())


TIERS = admin, baseline
STANDARD = [
    *(scenario(rule_order, tier, directions, [protocol]) for tier in TIERS for directions in (INGRESS, EGRESS) for protocol in ALL_PROTOCOLS),
    *(scenario(rule_order, tier, BOTH, ALL_PROTOCOLS) for tier in TIERS),
    *(scenario(networks, tier, EGRESS) for tier in TIERS),
    scenario(priorities, admin, BOTH), scenario(three_tiers, admin, BOTH)]
EXPERIMENTAL = [scenario(play, tier, directions) for tier in TIERS for play, directions in ((named_ports, INGRESS), (named_ports, EGRESS), (nodes, EGRESS))]


@mark.parametrize(("play", "tier", "directions", "protocols"), STANDARD + EXPERIMENTAL)
def test_conformance(k, play, tier, directions, protocols):
    play(Scene(k, tier, directions, protocols))


@mark.parametrize("peer", [{"serviceAccounts": {}}, {}], ids=["unknown", "pruned"])
def test_unknown_peers_fail_closed(k, peer):
    a, b, d = k.pods("abd")
    n2 = k.node("n2")
    k.install_crd()
    name = k.cluster_policy(admin(pods_named(b), ingress=[rule("Accept", peer, name="odd"), rule("Deny", pods_named(a))]))
    check(f"the policy gets an Event: {k.warning(name, 'rule odd allows nothing')}")
    expect("Accept matches nothing", probes([a], [b], 80, DROPPED) + probes([d], [b], 80, [b]))
    for action in "Deny", "Pass":
        k.api.delete(CNP, name)
        expect("without the policy, b is open", probes([a, d], [b], 80, [b]))
        name = k.cluster_policy(admin(pods_named(b), ingress=[rule(action, peer, name="odd", protocols=on_ports(81))]))
        check(f"the policy gets an Event: {k.warning(name, 'rule odd denies all ingress')}")
        expect(f"{action} denies all, for the subject only, and not for its node",
               probes([a, d], [b], 80, DROPPED) + probes([n2], [b], 80, [b]) + probes([a, b], [d], 80, [d]))


def test_crd_comes_and_goes(k):
    a, b = k.pods("ab")

    def remove_crd():
        k.api.delete(CRDS, CRD["metadata"]["name"])
        until(lambda: not k.api.list(CRDS, fields=f"metadata.name={CRD['metadata']['name']}"), "the deletion of the CRD")

    for _ in range(2):
        remove_crd()
        pod = k.pod("n3")
        expect("without the CRD, pods start and nothing is denied", probes([a, pod], [b], 80, [b]))
        check("there is no alarm", not alarms(k))
        k.install_crd()
        k.cluster_policy(admin(pods_named(b), ingress=[rule("Deny", pods_named(a))]))
        expect("policies apply once the CRD exists", probes([a], [b], 80, DROPPED) + probes([pod], [b], 80, [b]), seconds=SECONDS)


def alarms(k):
    selvage = k.testbed.selvage
    status = selvage.get(selvage.status("n1").get("leader") or "n1", "/v1/node/status")[1]
    return [alarm["cause"] for alarm in status["alarms"] if alarm["kind"] == "kubernetes"]


def test_missing_permission(k):
    a, b, d = k.pods("abd")
    k.install_crd()
    name = k.cluster_policy(admin(pods_named(b), ingress=[rule("Deny", pods_named(a))]))
    known = probes([a], [b], 80, DROPPED) + probes([d], [b], 80, [b])
    expect("a policy is in force", known)
    [role] = [role for role in k.api.list("clusterroles") if CNP in str(role.get("rules"))]

    def grant(rules):
        k.api.patch("clusterroles", role["metadata"]["name"], {"rules": rules})

    grant([entry for entry in role["rules"] if CNP not in entry.get("resources", [])])
    try:
        # The API server checks the permission when the next watch starts.
        alarm = until(lambda: next(cause for cause in alarms(k) if "ClusterNetworkPolicies" in cause), "an alarm about the permission", 60)
        check(f"the leader raises an alarm: {alarm}")
        pod = k.pod("n3")
        expect("pods start, and the known policy stays", probes([pod], [b], 80, [b]) + known)
        k.api.delete(CNP, name)
    finally:
        grant(role["rules"])
    expect("with the permission, the controller catches up", probes([a], [b], 80, [b]))
    until(lambda: not alarms(k), "the end of the alarm", 30)


def ingress_summary(k, client, protocol="tcp"):
    return [text for direction, text in trace(k, client, "pod:default/b", protocol, "80").get("summary", []) if direction == "ingress"]


def observe(k, *words):
    return k.testbed.selvage.ask("n1", "observe", *words)


def senders(k, policy):
    return {item["what"].get("fromOrigin") for item in json.loads(observe(k, f"cnp:{policy}", "--json"))["items"]}


def test_trace_and_observe(k):
    a, b, d = k.pods("abd")
    k.install_crd()
    accepting, passing, denying = map(unique, ("accepting", "passing", "denying"))
    first = k.cluster_policy(admin(pods_named(b), ingress=[rule("Accept", pods_named(d), name=accepting), rule("Pass", pods_named(a), name=passing)]))
    second = k.cluster_policy(baseline(pods_named(b), ingress=[rule("Deny", pods_named(a), name=denying)]))
    batch = probes([a], [b], 80, DROPPED) + probes([d], [b], 80, [b])
    expect("both policies are in force", batch)
    one, two = (f"clusternetworkpolicy:{name}" for name in (first, second))
    assert until(lambda: ingress_summary(k, d), "the policies on the node of d", SECONDS) == [f"allowed by {one}, rule {accepting}"]
    assert ingress_summary(k, a) == [f"passed to the next tier by {one}, rule {passing}", f"denied by {two}, rule {denying}"]
    expect("the policies see traffic", batch)
    until(lambda: senders(k, second) == {"pod:default/a"}, "the observation of the drops", 30)
    until(lambda: "pod:default/d" in senders(k, first), "the observation of the accepted connections", 30)
    assert f"{two} rule {denying}" in observe(k, f"cnp:{second}", "--dropped", "-o", "wide")
    assert f"{one} rule {accepting}" in observe(k, f"cnp:{first}", "pod:default/d", "-o", "wide")


def test_trace_shows_the_rule_name_as_written(k):
    """Also if the rule has several protocols, and if another policy has a rule of that name."""
    a, b, d = k.pods("abd")
    k.install_crd()
    names = {client: k.cluster_policy(admin(pods_named(b), ingress=[rule("Deny", pods_named(client), protocols=on_ports(80), name="no-web")]))
             for client in (a, d)}
    expect("both policies are in force", probes([a, d], [b], 80, DROPPED))
    found = [ingress_summary(k, client, protocol.lower()) for client in names for protocol in PROTOCOLS]
    assert found == [[f"denied by clusternetworkpolicy:{name}, rule no-web"] for name in names.values() for _ in PROTOCOLS]


def test_observe_blames_no_later_policy(k):
    """Both policies have a rule without a name at the same position."""
    a, b, d = k.pods("abd")
    k.install_crd()
    former = k.cluster_policy(admin(pods_named(b), ingress=[rule("Deny", pods_named(a))]))
    expect("a policy drops the packets of a", probes([a], [b], 80, DROPPED))
    until(lambda: "pod:default/a" in senders(k, former), "the observation of these drops", 30)
    k.api.delete(CNP, former)
    later = k.cluster_policy(admin(pods_named(b), ingress=[rule("Deny", pods_named(d))]))
    expect("its successor drops those of d", probes([a], [b], 80, [b]) + probes([d], [b], 80, DROPPED))
    until(lambda: "pod:default/d" in senders(k, later), "the observation of these drops", 30)
    assert senders(k, later) == {"pod:default/d"}
