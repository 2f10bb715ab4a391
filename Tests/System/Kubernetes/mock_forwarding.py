"""A translated topology with real packets. It needs none of Kubernetes' programs, so it also runs in a guest, with the kernel datapath."""
import contextlib
import itertools
import json
import os
import select
import socket
import struct
import traceback

from api import CNP
from checks import check
from cluster import SLOWNESS
from harness.lan import sh, socket_at
from harness.shop import upcalls
from harness.waiting import wait_until
from mock_cluster import MockCluster
from probes import (
    BLOCKED,
    FAMILIES,
    PROTOCOLS,
    QUIET_SECONDS,
    REFUSED,
    ask,
    expect,
    probes,
)
from random_policies import random_policies
from workloads import INTERNET, SHARED_PODS, at, both_protocols

HAS_DEDICATED_HOSTS = bool(os.environ.get("DEDICATED_HOSTS"))
CLOSED_PORT, SINK_PORT = 83, 99
ALL_PODS = [{"namespaceSelector": {}}]


def blocks(place):
    return [{"ipBlock": {"cidr": f"{address}/{32 if family == 4 else 128}"}} for family, address in place.addresses.items()]


def isolate(k, clients, server, *numbers, protocols=PROTOCOLS):
    """Isolates all in both directions, except for these ports of the server. So replies pass only by connection state."""
    ports = [{"protocol": protocol, "port": number} for protocol in protocols for number in numbers]
    for client in clients:
        k.policy(client, ingress=[], egress=[{"to": ALL_PODS, "ports": ports}])
    k.policy(server, ingress=[{"from": ALL_PODS + blocks(INTERNET), "ports": ports}], egress=[])
    [other] = k.pods("f")
    expect("clients and server are isolated",
           probes([*clients, server], [other], 81, BLOCKED) + probes([other], [*clients, server], 81, BLOCKED))


def cluster_ips(k):
    a, b, c, d = k.pods("abcd")
    expect("pods reach pods on their own and on another node", probes([a, c], [b], 80, [b], keeps_address=True))
    service = k.service([b])
    expect("and their ClusterIP", probes([a, c], [service], 8000, [b], keeps_address=True))
    expect("a pod reaches itself by it", probes([b], [service], 8000, [b]))
    expect("hosts reach pod and ClusterIP", probes(k.nodes, [b], 80, [b]) + probes(k.nodes, [service], 8000, [b]))
    steady = [k.enter_context(a.connect(address, 8000, "UDP", seconds=1)) for address in service.addresses.values()]
    streams = [k.enter_context(a.connect(address, 8000)) for address in service.addresses.values()]
    assert all(ask(connection).server == "b" for connection in steady + streams)
    k.endpoints(service, [d])
    expect("new connections follow an endpoint change", probes([a, b, *k.nodes], [service], 8000, [d]))
    check("so do UDP flows", wait_until(lambda: all(ask(flow).server == "d" for flow in steady), "the move of UDP flows", 20))
    check("TCP connections stay", all(ask(stream).server == "b" for stream in streams))
    k.endpoints(service, [])
    expect("without endpoints it refuses", probes([a, k.node("n1")], [service], 8000, REFUSED))


def host_endpoints(k):
    n1 = k.node("n1")
    k.servers.add(n1, 80)
    service = k.service([n1], type="NodePort")
    expect("a host-network endpoint serves pods and hosts", probes(k.pods("ab") + k.nodes, [service], 8000, [n1]))
    expect("and external clients", probes([INTERNET], k.nodes, service.node_port, [n1]))


def published(k):
    (a, b), external = k.pods("ab"), at("203.0.113.1", "2001:db8:113::1")
    for family, address in external.addresses.items():
        sh(k.lan.router, f"ip route add {address} via {k.node('n1').addresses[family]}")
    service = k.service([b], type="LoadBalancer", externalIPs=list(external.addresses.values()))
    status = wait_until(lambda: k.api.get("services", service.name).get("status"), "the Service's status", 30)
    balancer = at(*(entry["ip"] for entry in status["loadBalancer"]["ingress"]))
    assert len(balancer.addresses) == 2, status
    for what, targets, port in ("a NodePort", k.nodes, service.node_port), ("an external IP", [external], 8000), ("a LoadBalancer", [balancer], 8000):
        expect(f"{what} keeps the client's address", probes([INTERNET], targets, port, [b], keeps_address=True))
        expect("pods and hosts reach it too", probes([a, b, *k.nodes], targets, port, [b]))


def local_policies(k):
    (a, b, c, d, e), (n1, n2, n3) = k.pods("abcde"), k.nodes
    service = k.service([a, b], internalTrafficPolicy="Local")
    expect("internalTrafficPolicy: Local", probes([e, n1], [service], 8000, [a]) + probes([c, n2], [service], 8000, [b])
           + probes([d, n3], [service], 8000, BLOCKED), times=4)
    service = k.service([a, b], type="NodePort", externalTrafficPolicy="Local")
    expect("externalTrafficPolicy: Local", probes([d], [service], 8000, [a, b]) + [
        probe for node, wanted in ((n1, [a]), (n2, [b]), (n3, BLOCKED))
        for probe in probes([INTERNET], [node], service.node_port, wanted, keeps_address=True)], times=4)


def all_ways(k, port, wanted, **options):
    """Probes of a port of pod b: directly, by ClusterIP and by NodePort, from its own node and from another."""
    a, b, c = k.pods("abc")
    service = k.service([b], type="NodePort", ports=both_protocols(port=8000, targetPort=port))
    return (probes([a, c], [b], port, wanted, **options) + probes([a, c], [service], 8000, wanted, **options)
            + probes([INTERNET], k.nodes[:2], service.node_port, wanted, **options))


def fragments(k):
    a, b, c = k.pods("abc")
    allowed, forbidden = (all_ways(k, port, wanted, protocols=["UDP"], size=8000) for port, wanted in ((80, [b]), (81, BLOCKED)))
    expect("fragmented requests and replies pass without policies", allowed)
    isolate(k, [a, c], b, 80)
    expect("and between isolated pods, at allowed ports only", allowed + forbidden)


def icmp_errors(k):
    a, b, c = k.pods("abc")
    batch = all_ways(k, CLOSED_PORT, REFUSED)
    isolate(k, [a, c], b, CLOSED_PORT)
    expect("resets and ICMP errors of a closed port reach the clients", batch)


def fast_path(k, count=100):
    a, b, c = k.pods("abc")
    batch = all_ways(k, 80, [b])
    isolate(k, [a, c], b, 80)
    expect("the allowed port works", batch)

    def cost(probe):
        before = upcalls(k.lan)
        for _ in range(count):
            with probe.client.connect(probe.address, probe.port, probe.protocol) as connection:
                assert probe.accepts(reply := ask(connection)), f"{probe}, got: {reply}"
        return upcalls(k.lan) - before

    costs = {}
    # The first connections install the flows.
    for probe, _ in itertools.product(batch, range(4)):
        if costs.get(probe, count) >= count / 10:
            costs[probe] = cost(probe)
    slow = [f"{probe}: {found} upcalls for {count} connections" for probe, found in costs.items() if found >= count / 10]
    assert not slow, "\n".join(slow)
    check(f"with policies, {count} connections take at most {max(costs.values())} upcalls, on each of {len(batch)} paths")


def sctp(k):
    a, b, c, d = k.pods("abcd")

    def endpoint(pod, family):
        made = socket_at(k.lan.places[pod.name], FAMILIES[family], socket.SOCK_STREAM, socket.IPPROTO_SCTP)
        made.settimeout(SLOWNESS)
        made.bind((pod.addresses[family], 80 if pod == b else 0))
        return made

    def talk(pod, family, server):
        with endpoint(pod, family) as client:
            if client.connect_ex((service.addresses[family], 8000)):
                return False
            accepted, peer = server.accept()
            with accepted:
                accepted.send(peer[0].encode())
                return client.recv(100).decode() == pod.addresses[family]

    if not os.path.exists("/proc/net/sctp"):
        print("        SCTP is left out: this kernel hasn't loaded it")
        return
    service = k.service([b], ports=[{"name": "sctp", "protocol": "SCTP", "port": 8000, "targetPort": 80}])
    k.policy(d, egress=[{"ports": [{"protocol": "SCTP", "port": 81}]}])
    isolate(k, [a, c], b, 80, protocols=["SCTP"])
    expect("the forbidden client is isolated", probes([d], k.pods("f"), 81, BLOCKED))
    for family in FAMILIES:
        with endpoint(b, family) as server:
            server.listen()
            for pod in a, c:
                wait_until(lambda pod=pod, family=family: talk(pod, family, server), f"an IPv{family} association of {pod}", 10)
            check(f"an SCTP Service works by IPv{family}, for allowed clients only", not talk(d, family, server))


def datagram(family, source, destination, port, payload):
    """An Ethernet frame from its type on."""
    def checksum(data):
        return struct.pack("!H", 0xFFFF - int.from_bytes(data + bytes(len(data) % 2), "big") % 0xFFFF)

    ends = b"".join(socket.inet_pton(FAMILIES[family], address) for address in (source, destination))
    length = 8 + len(payload)
    header = struct.pack("!3H", 5000, port, length)
    udp = header + checksum(ends + struct.pack("!2H", socket.IPPROTO_UDP, length) + header + payload) + payload
    if family == 6:
        return struct.pack("!HIHBB", 0x86DD, 6 << 28, length, socket.IPPROTO_UDP, 64) + ends + udp
    header = struct.pack("!HHIBB", 0x4500, 20 + length, 0, 64, socket.IPPROTO_UDP)
    return b"\x08\x00" + header + checksum(header + ends) + ends + udp


def egress_isolation(k):
    """Looks at what arrives, because a datagram that gets no reply has still left."""
    (a, b, d, e), (n1, n2, _) = k.pods("abde"), k.nodes
    service = k.service([b], type="NodePort", ports=both_protocols(port=8000, targetPort=SINK_PORT))
    sinks = {k.enter_context(place.listen("::", SINK_PORT, "UDP")): place.name for place in (b, d, e, n1, n2, INTERNET)}
    wire = k.enter_context(socket_at(k.lan.places["a"], socket.AF_PACKET, socket.SOCK_RAW))
    wire.bind(("eth0", 0))
    expect("the pod knows its neighbors", probes([n1], [a], 80, [a]) + probes([a], [k.service([d])], 8000, [d]))
    attachment = n1.sources_toward(a)
    neighbors = {entry["dst"]: entry.get("lladdr") for entry in json.loads(sh(k.lan.places["a"], "ip -j neighbor"))}
    macs = {"router": neighbors["10.244.0.1"], "node": neighbors[attachment[4]], "b": b.mac, "d": d.mac, "e": e.mac,
            "broadcast": "ff:ff:ff:ff:ff:ff", "multicast": "33:33:00:00:00:01", "unknown": "02:00:00:00:00:99"}
    targets = {place.name: (place.addresses, SINK_PORT) for place in (b, d, e, n1, INTERNET)} | {
        "attachment": (attachment, SINK_PORT), "all": ({4: "255.255.255.255", 6: "ff02::1"}, SINK_PORT),
        "subnet": ({4: "10.244.255.255"}, SINK_PORT), "ClusterIP": (service.addresses, 8000), "NodePort": (n1.addresses, service.node_port),
        "attachment-NodePort": (attachment, service.node_port)}
    senders = {"itself": (a.mac, a), "other-MAC": (e.mac, a), "other-pod": (e.mac, e)}
    rounds = itertools.count()

    def arrivals():
        """Sends each combination, and returns lines of receiver, sender, destination MAC, target and family."""
        found, prefix = set(), f"{next(rounds)}:"

        def collect(seconds):
            while ready := select.select(list(sinks), [], [], seconds)[0]:
                for sink in ready:
                    if (text := sink.recv(200).decode()).startswith(prefix):
                        found.add(f"{sinks[sink]} {text.removeprefix(prefix)}")

        for sender, mac, target in itertools.product(senders, macs, targets):
            (own_mac, source), (addresses, port) = senders[sender], targets[target]
            for family, address in addresses.items():
                wire.send(bytes.fromhex((macs[mac] + own_mac).replace(":", ""))
                          + datagram(family, source.addresses[family], address, port, f"{prefix}{sender} {mac} {target} {family}".encode()))
            collect(0.002)
        collect(QUIET_SECONDS)
        return found

    def settles(what, needed, receivers):
        needed, wrong = {f"{line} {family}" for line in needed for family in FAMILIES}, []

        def is_right():
            found = arrivals()
            wrong[:] = [f"missing: {line}" for line in needed - found] + [f"arrived: {line}" for line in found - needed if line.split()[0] not in receivers]
            return not wrong

        with contextlib.suppress(AssertionError):
            wait_until(is_right, what, 10)
        check("\n".join([what, *sorted(wrong)]), not wrong)

    settles("without a policy, datagrams get out by broadcast, by the router's MAC and by the NodePort",
            ["b itself broadcast all", "e itself broadcast all", "e itself router e", "b itself router NodePort", "internet itself router internet"],
            sinks.values())
    # Without dedicated hosts, the host translates its NodePorts, so the policy sees the Node's address.
    to_node = ["n1 itself router n1", *([] if HAS_DEDICATED_HOSTS else ["b itself router NodePort"])]
    for what, peers, needed in (("a pod", [{"podSelector": {"matchLabels": {"name": "d"}}}], ["d itself d d"]),
                                ("a pod's addresses", blocks(d), ["d itself d d"]), ("its node's addresses", blocks(n1), to_node)):
        k.policy(a, egress=[{"to": peers}])
        settles(f"with egress to {what}, nobody else gets any", needed, needed[0].split()[:1])


STEPS = cluster_ips, host_endpoints, published, local_policies, fragments, icmp_errors, sctp, egress_isolation, fast_path, random_policies


def forwarding(lan):
    steps, failed = {step.__name__: step for step in STEPS}, []
    with MockCluster(lan, 3, dedicatedHosts=HAS_DEDICATED_HOSTS) as k:
        for name, placement in SHARED_PODS.items():
            k.pod(name, *placement)
        check(f"all nodes run the {lan.datapath} datapath",
              all(f" {lan.datapath} datapath" in lan.ask(name, "status", "--host", name) for name in lan.processes))
        for name in os.environ.get("STEPS", "").split() or steps:
            try:
                steps[name](k)
            except (AssertionError, OSError):
                print(f"FAILED  {name}: {traceback.format_exc()}", flush=True)
                failed.append(name)
            k.clear(CNP, "networkpolicies", "services", "endpointslices")
            # Otherwise the next step could take this step's policies for its own.
            pods, [other] = k.pods("abcde"), k.pods("f")
            expect(f"the policies of {name} are gone", probes(pods, [other], 81, [other]) +
                   [probe for pod in pods for probe in probes([other], [pod], 81, [pod])])
    assert not failed, f"these steps failed: {failed}"
