"""NetworkPolicy over time, and against pods that try to evade it. test_random_policies.py covers what policies mean."""
import contextlib
import select
import socket

from checks import check
from expectations import expect_open, expect_spread, hold
from probes import (
    BLOCKED,
    FAMILIES,
    PROTOCOLS,
    QUIET_SECONDS,
    Place,
    ask,
    expect,
    probes,
    repeating,
    send_all,
)
from pytest import mark
from testbed import NODES, until
from workloads import INTERNET, both_protocols, selecting, unique

SINK_PORT = 90


class Sink:
    """Collects datagrams. Unlike a probe, it notices a packet that passes in one direction only."""

    def __init__(self, k, place):
        self.socket, self.received = k.enter_context(place.listen("::", SINK_PORT, "UDP")), set()

    def texts(self, seconds=0):
        while select.select([self.socket], [], [], seconds)[0]:
            self.received.add(self.socket.recv(200).decode())
        return self.received


def send(place, family, address, text, source=None, port=SINK_PORT):
    with place.socket(family, "UDP") as sender:
        if source:
            sender.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
            sender.bind((source, 0))
        sender.sendto(text.encode(), (address, port))


@mark.modes("helm", "tenant")
def test_isolation(k):
    a, b, c, d = k.pods("abcd")
    n1, n2, _ = k.nodes()
    k.servers.add(n2, 80)
    service = k.service([b], type="NodePort")

    def to_b(clients, wanted):
        return probes(clients, [b], 80, wanted) + probes(clients, [service], 8000, wanted)
    expect("without a policy, all pods reach b", to_b([a, c, d], [b]))
    kept, cut = hold(k, a, service), hold(k, d, service) + hold(k, c, b, 80)
    policy = k.policy(selecting(name="b"), ingress=[{"from": [selecting(name="a")]}], egress=[])
    expect("an isolated pod accepts the allowed peer, its node and itself", to_b([a, n2, b], [b]) + to_b([c, d, n1], BLOCKED))
    expect("NodePorts are no way around the policy", probes([INTERNET, c, d], k.nodes(), service.node_port, BLOCKED), seconds=0)
    expect("egress needs a rule, also to the pod's node", probes([b], [a, c, n2], 80, BLOCKED))
    expect_open("open connections that are still allowed go on", kept, b)
    for connection in cut:
        connection.settimeout(QUIET_SECONDS)
        until(lambda connection=connection: ask(connection).error, f"the blocking of {connection}", 30)
    check("the others stop")
    k.api.delete("networkpolicies", policy)
    expect("deleting the policy opens the pod again", to_b([c, d, n1], [b]) + probes([b], [n2], 80, [n2]))


@mark.modes("helm", "tenant")
def test_first_packet(k):
    """Sends to and from a sandbox from the moment that its namespace exists, which is before CNI ADD."""
    a, b, d = k.pods("abd")
    k.label(d, {"role": "new"})
    k.policy(selecting(role="new"), ingress=[{"from": [selecting(name="a")]}], egress=[{"to": [selecting(name="a")]}])
    expect("the policy is in force", probes([a], [d], 80, [d]) + probes([b], [d], 80, BLOCKED))
    directory = k.testbed.file("n2", "/run/netns")
    known, sinks = set(directory.iterdir()), {"a": Sink(k, a), "b": Sink(k, b)}

    def exchange():
        for netns in set(directory.iterdir()) - known:
            new = Place("new", netns, {})
            # These fail until the plugin has configured the interface.
            with contextlib.suppress(OSError):
                if "new" not in sinks:
                    sinks["new"] = Sink(k, new)
                for family, address in new.sources_toward(a).items():
                    for peer in b, a:
                        send(new, family, peer.addresses[family], f"new>{peer.name} IPv{family}")
                        send(peer, family, address, f"{peer.name}>new IPv{family}")
        arrived.update(*(sink.texts() for sink in sinks.values()))

    arrived, allowed = set(), {f"{way} IPv{family}" for way in ("a>new", "new>a") for family in FAMILIES}
    with repeating(exchange, 0.01):
        k.pod("n2", labels={"role": "new"})
        until(lambda: allowed <= arrived, "the new pod's allowed traffic", 60)
    check(f"a new pod is isolated from its first packet on: {sorted(arrived)}", arrived == allowed)


@mark.modes("helm", "tenant")
def test_reuse(k):
    a, b = k.pods("ab")
    k.policy(selecting(name="b"), ingress=[{"from": [selecting(role="trusted")]}])
    k.policy(selecting(role="trusted"), ingress=[])

    def trusted():
        pod = k.pod("n3", labels={"role": "trusted"})
        expect("a trusted pod reaches b, and is isolated", probes([pod], [b], 80, [b]) + probes([a], [pod, b], 80, BLOCKED))
        return pod

    old = trusted()
    k.api.delete("pods", old.name, gracePeriodSeconds=0)
    new = k.pod("n3", name=old.name)
    expect("a pod with a reused name inherits nothing", probes([new], [b], 80, BLOCKED) + probes([a], [new], 80, [new]), seconds=0)

    old = trusted()
    flows = hold(k, old, b, 80, "UDP")
    k.api.delete("pods", old.name)
    # A pod can't ask for an address, but an ordinary port can.
    heir = until(lambda: k.vm("n3", addresses=old.addresses.values()), f"the release of {old.addresses}")
    assert heir.addresses == old.addresses, heir.addresses
    expect("a reused address inherits no rights", probes([heir], [b], 80, BLOCKED), seconds=0)
    expect("and no isolation", probes([a], [heir], 80, [heir]) + probes([heir], [b], 80, BLOCKED))
    for family, flow in zip(b.addresses, flows):
        with heir.socket(family, "UDP") as twin:
            twin.bind(flow.getsockname())
            twin.connect(flow.getpeername())
            twin.settimeout(QUIET_SECONDS)
            check(f"and no IPv{family} connection", ask(twin).error)


@mark.modes("helm", "tenant")
def test_annotations(k):
    a, b = k.pods("ab")
    k.policy(selecting(name="b"), ingress=[{"from": [selecting(name="a")]}])
    # containerd passes annotations only to plugins that ask for them.
    [conflist] = k.testbed.file("n3", "/etc/cni/net.d").glob("*.conflist")
    original = conflist.read_text()
    k.callback(conflist.write_text, original)
    conflist.write_text(original.replace('"portMappings"', '"io.kubernetes.cri.pod-annotations": true, "portMappings"'))
    wishes = {"selvage.address": "10.244.77.77", "selvage.mac": "02:77:77:77:77:77", "selvage.name": unique("chosen"),
              "selvage.security": unique("chosen"), "selvage.port": "a.default"}
    pod = k.pod("n3", annotations=wishes)
    port = k.testbed.selvage.objects("ports")[f"{k.testbed.tenant}/pods/{pod.name}.default"]
    granted = [key for key, value in wishes.items() if key != "selvage.port" and value in f"{port} {pod.addresses}"]
    assert not granted, f"the annotations {granted} took effect: {port}"
    expect("annotations choose no address, group or port", probes([pod], [b], 80, BLOCKED) + probes([a], [b], 80, [b]) + probes([pod], [a], 80, [a]))


@mark.modes("helm", "tenant")
def test_spoofing(k):
    a, b, c, d = k.pods("abcd")
    n1, n2, _ = k.nodes()
    ports = [*both_protocols(port=8000, targetPort=80), {"name": "sink", "protocol": "UDP", "port": SINK_PORT}]
    service, sink = k.service([b], type="NodePort", ports=ports), Sink(k, b)
    expect("all senders reach b", probes([c, d], [b], 80, [b]) + probes([INTERNET], [n1, n2], service.node_port, [b]))
    k.policy(selecting(name="b"), ingress=[{"from": [selecting(name="a")]}])
    expect("a policy admits only a", probes([a], [service], 8000, [b]) + probes([c, d], [b], 80, BLOCKED))
    paths = [(pod, target, SINK_PORT) for pod in (c, d) for target in (b, service)]
    paths += [(INTERNET, node, service.spec["ports"][2]["nodePort"]) for node in (n1, n2)]

    def send_all_paths():
        for family in FAMILIES:
            for source in a.addresses, b.addresses, n2.addresses, n2.sources_toward(b):
                for sender, target, port in paths:
                    address = target.addresses[family]
                    send(sender, family, address, f"{sender} as {source[family]} to {address}", source[family], port)
            send(a, family, b.addresses[family], f"IPv{family}", a.addresses[family])
        return honest <= sink.texts(QUIET_SECONDS)

    honest = {"IPv4", "IPv6"}
    until(send_all_paths, "the arrival of the datagrams of a", 30)
    assert sink.texts() == honest, f"forged datagrams arrived: {sorted(sink.texts() - honest)}"
    check("neither pods nor outside clients pass as an allowed pod or as the node")


@mark.modes("helm", "tenant")
def test_fast_path(k):
    a, b, d = k.pods("abd")
    service, count = k.service([b, d]), 300
    batch = probes([a], [service], 8000, [b, d])

    def upcalls():
        return int(sum(k.testbed.selvage.metric(node, "selvage_packets_simulated_total") for node in NODES))

    def expect_fast(what):
        # Only a busy client gets wide flows, so the first rounds cause upcalls. The slow path causes two for each connection.
        for probe in batch:
            rounds = []
            while not rounds or rounds[-1] > count / 4:
                assert len(rounds) < 20, f"{what}, {probe}: rounds of {count} connections caused {rounds} upcalls"
                before = upcalls()
                wrong = [reply for reply in send_all([probe] * count, 30) if not probe.accepts(reply)]
                assert not wrong, f"{what}, {probe}: {len(wrong)} of {count} connections failed: {wrong[0]}"
                rounds.append(upcalls() - before)
            check(f"{what}, {count} {probe.protocol} connections to {probe.address} cause {rounds[-1]} upcalls")

    expect_spread("the Service is ready", batch)
    expect_fast("without policies")
    ports = [{"protocol": protocol, "port": 80} for protocol in PROTOCOLS]
    k.policy(selecting(), ingress=[{"from": [selecting(name="a")], "ports": ports}], egress=[{"to": [selecting()], "ports": ports}])
    expect("the policy is in force", batch + probes([a], [b, d], 81, BLOCKED) + probes([b], [d], 80, BLOCKED))
    expect_fast("with ingress and egress policies")
