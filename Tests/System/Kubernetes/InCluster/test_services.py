"""The contracts of Services and EndpointSlices."""
import collections
import os
import signal

from api import is_ready
from checks import check
from expectations import expect_open, expect_spread, hold
from probes import BLOCKED, REFUSED, ask, expect, probes, repeating, send_all
from testbed import until
from workloads import INTERNET, LAN, TEMPORARY, at, both_protocols, pod_spec, unique


def test_cluster_ip(k):
    a, b, c, d = k.pods("abcd")
    service = k.service([b, d])
    batch = probes([a, c], [service], 8000, [b, d], keeps_address=True)
    expect_spread("a ClusterIP uses all endpoints", batch)
    expect("every connection works, and keeps the client's address", batch, times=8, seconds=0)
    expect("host-network clients reach it", probes(k.nodes(), [service], 8000, [b, d]), times=4)
    expect("its other ports lead nowhere", probes([a], [service], 80, BLOCKED))
    k.api.delete("services", service.name)
    expect("a deleted Service stops forwarding", probes([a, c, k.node("n3")], [service], 8000, BLOCKED))


def test_service_ports(k):
    a, b, d = k.pods("abd")
    named = [port | {"targetPort": port["name"]} for port in both_protocols(port=8000)]
    service = k.service([b, d], ports=[*named, {"name": "other", "port": 9000, "targetPort": 82}])
    batch = probes([a], [service], 8000, [b, d])
    expect_spread("a named targetPort reaches all endpoints", batch)
    ports = {(reply.server, reply.port) for reply in expect("it does so each time", batch, times=8)}
    check(f"each pod resolves the name itself: {sorted(ports)}", ports == {("b", "80"), ("d", "81")})
    replies = expect("a second port has its own protocol", probes([a], [service], 9000, [b, d], protocols=["TCP"])
                     + probes([a], [service], 9000, BLOCKED, protocols=["UDP"]))
    check("and its own target", {reply.port for reply in replies if reply.server} == {"82"})
    k.api.patch("services", service.name, {"spec": {"ports": both_protocols(port=8001, targetPort=80)}})
    expect("a port can change", probes([a], [service], 8001, [b, d]) + probes([a], [service], 8000, BLOCKED))
    single = [k.service([b], ipFamilyPolicy="SingleStack", ipFamilies=[family]) for family in ("IPv4", "IPv6")]
    expect("single-stack Services, and one with the longest name, work",
           probes([a], [*single, k.service([b], name=unique("x" * 56))], 8000, [b]))
    k.api.patch("services", service.name, {"metadata": {"labels": {"service.kubernetes.io/service-proxy-name": "other"}}})
    expect("another proxy's Service is ignored", probes([a], [service], 8001, BLOCKED))


def test_headless_label(k):
    a, b = k.pods("ab")
    service, n3 = k.service([b], type="NodePort"), k.node("n3")
    for what, value, wanted in [("a Service without the headless label is served", None, [b]), ("the label stops that", "", BLOCKED),
                                ("until it is removed", None, [b])]:
        k.api.patch("services", service.name, {"metadata": {"labels": {"service.kubernetes.io/headless": value}}})
        expect(what, probes([a, n3], [service], 8000, wanted) + probes([INTERNET], [n3], service.node_port, wanted))


def test_hairpin(k):
    [b] = k.pods("b")
    service = k.service([b], type="NodePort")
    expect("a pod reaches itself through a ClusterIP", probes([b], [service], 8000, [b]), times=2)
    expect("and through NodePorts", probes([b], k.nodes(), service.node_port, [b]))


def test_node_port(k):
    a, b, c = k.pods("abc")
    service, nodes = k.service([b], type="NodePort"), k.nodes()
    # Kubernetes allows SNAT here. Selvage promises more.
    expect("a NodePort serves outside clients on every node",
           probes([INTERNET, LAN], nodes, service.node_port, [b], keeps_address=k.testbed.mode != "peer"), times=2)
    expect("it serves nodes", probes(nodes, nodes, service.node_port, [b]))
    expect("it serves pods", probes([a, c], nodes, service.node_port, [b]))
    k.api.patch("services", service.name, {"spec": {"type": "ClusterIP"}})
    expect("it closes when the type changes", probes([INTERNET], nodes, service.node_port, BLOCKED) + probes([a], [service], 8000, [b]))


def test_external_ips(k):
    a, b, c = k.pods("abc")
    external = at("203.0.113.1", "2001:db8:113::1")
    k.service([b], externalIPs=list(external.addresses.values()))
    expect("pods and nodes reach an external IP without the LAN's router", probes([a, b, c, *k.nodes()], [external], 8000, [b]))
    for node in "n1", "n2":
        k.route(external, node)
        expect(f"outside clients reach it through {node}", probes([INTERNET], [external], 8000, [b], keeps_address=k.testbed.mode != "peer"))


def test_host_endpoints(k):
    a, b = k.pods("ab")
    host, nodes = k.pod("n2", hostNetwork=True), k.nodes()
    service = k.service([host], type="NodePort")
    expect("pods reach a host-network endpoint", probes([a, b], [service], 8000, [host]))
    expect("nodes reach it, also its own", probes(nodes, [service], 8000, [host]))
    expect("outside clients reach it through every NodePort", probes([INTERNET], nodes, service.node_port, [host]))


def test_session_affinity(k):
    a, b, c, d = k.pods("abcd")
    service = k.service([b, c, d], type="NodePort", sessionAffinity="ClientIP")
    n1 = k.node("n1")

    def batch(pods):
        return probes([a, n1], [service], 8000, pods) + probes([INTERNET], [n1], service.node_port, pods)

    def expect_sticky(pods):
        expect("a Service with affinity replies", batch(pods))
        for probe in batch(pods):
            replies = send_all([probe] * 12, 20)
            assert probe.accepts(replies[0]) and len({reply.server for reply in replies}) == 1, \
                f"affinity of {probe}, got: {set(map(str, replies))}"
        check("each client stays with one endpoint")
        return next(pod for pod in pods if pod.name == replies[0].server)

    chosen = expect_sticky([b, c, d])
    k.label(chosen, {service.name: None})
    rest = [pod for pod in (b, c, d) if pod != chosen]
    expect_sticky(rest)
    k.api.patch("services", service.name, {"spec": {"sessionAffinity": "None"}})
    expect_spread("without affinity, clients use all endpoints again", batch(rest))


def test_internal_local(k):
    a, b, c, d = k.pods("abcd")
    n1, n2, n3 = k.nodes()
    service = k.service([a, b], type="NodePort", internalTrafficPolicy="Local")
    expect("internalTrafficPolicy Local uses only the endpoints of the client's node",
           probes([a, n1], [service], 8000, [a]) + probes([c, n2], [service], 8000, [b]) + probes([d, n3], [service], 8000, BLOCKED), times=4)
    expect_spread("it doesn't affect the NodePort", probes([INTERNET], [n1, n3], service.node_port, [a, b]))


def test_external_local(k):
    a, b, d = k.pods("abd")
    n1, n2, n3 = k.nodes()
    external = at("203.0.113.2", "2001:db8:113::2")
    service = k.service([a, b], type="NodePort", externalTrafficPolicy="Local", externalIPs=list(external.addresses.values()))
    port = service.node_port
    expect("externalTrafficPolicy Local uses only the node's endpoints, and keeps the client's address",
           probes([INTERNET], [n1], port, [a], keeps_address=True) + probes([INTERNET], [n2], port, [b], keeps_address=True)
           + probes([INTERNET], [n3], port, BLOCKED), times=4)
    expect_spread("it doesn't affect the ClusterIP", probes([d, n3], [service], 8000, [a, b]))
    expect("internal clients reach the external IP from a node without endpoints", probes([d, n3], [external], 8000, [a, b]))
    k.route(external, "n2")
    expect("outside clients of the external IP stay on their node", probes([INTERNET], [external], 8000, [b], keeps_address=True), times=4)


def test_no_endpoints(k):
    a, b = k.pods("ab")
    service, n3 = k.service([], type="NodePort"), k.node("n3")

    def batch(wanted):
        return probes([a, n3], [service], 8000, wanted) + probes([INTERNET], [n3], service.node_port, wanted)
    expect("a Service without endpoints refuses connections", batch(REFUSED))
    k.label(b, {service.name: "endpoint"})
    expect("its first endpoint is used", batch([b]))
    k.label(b, {service.name: None})
    expect("it refuses again after its last endpoint", batch(REFUSED))


def test_endpoint_slices(k):
    a, b, c, d = k.pods("abcd")
    service = k.service([], selector=None)
    k.endpoints(service, [b])
    expect("an endpoint without conditions is ready", probes([a], [service], 8000, [b]))
    streams, flows = hold(k, a, service), hold(k, a, service, protocol="UDP")
    k.endpoints(service, [b, c], "-more", ready=True)
    expect_spread("overlapping slices add up", probes([a], [service], 8000, [b, c]))
    k.endpoints(service, [d], "-more", ready=True)
    k.endpoints(service, [b], ready=False, serving=False)
    expect("unready and removed endpoints get no new connection", probes([a], [service], 8000, [d]), times=8)
    expect_open("an unready endpoint keeps its TCP connections", streams, b)
    k.endpoints(service, [])
    for flow in flows:
        flow.settimeout(1)
        until(lambda flow=flow: ask(flow).server == "d", f"the move of {flow} from a removed endpoint", 60)
    check("UDP flows leave a removed endpoint")
    k.servers.add(INTERNET, 80)
    k.endpoints(service, [INTERNET], "-more")
    expect("an endpoint can be outside the cluster", probes([a, k.node("n2")], [service], 8000, [INTERNET]))


def test_terminating(k):
    a, d = k.pods("ad")
    # As process 1, `sleep` ignores SIGTERM.
    old, n2 = k.pod("n2", terminationGracePeriodSeconds=600), k.node("n2")
    k.callback(os.kill, old.pid, signal.SIGKILL)
    service = k.service([old], type="NodePort", externalTrafficPolicy="Local")
    expect("the Service is ready", probes([a], [service], 8000, [old]))
    connections = hold(k, a, service)
    k.label(d, {service.name: "endpoint"})
    k.api.delete("pods", old.name)
    expect("ready endpoints are preferred to terminating ones", probes([a], [service], 8000, [d]), times=8)
    expect_open("a terminating endpoint keeps its connections", connections, old)
    expect("with policy Local, a node falls back to its own terminating endpoint", probes([INTERNET], [n2], service.node_port, [old]), times=4)
    k.label(d, {service.name: None})
    expect("without ready endpoints, terminating ones serve", probes([a], [service], 8000, [old]), times=4)


def test_rolling_deployment(k):
    [a] = k.pods("a")
    service = k.service([], type="NodePort", ports=[{"port": 80}])
    labels = TEMPORARY | {service.name: "endpoint"}

    def template(version):
        # Like any server that rolls without errors, this one outlasts the propagation of its removal.
        script = f"echo {version} >/tmp/index.html; trap 'sleep 8; exit' TERM; httpd -f -h /tmp & wait"
        container = {"command": ["/bin/sh", "-c", script],
                     "readinessProbe": {"httpGet": {"port": 80}, "periodSeconds": 1, "timeoutSeconds": 10}}
        return {"metadata": {"labels": labels}, "spec": pod_spec(container, terminationGracePeriodSeconds=30)}

    def pods():
        return {pod["metadata"]["name"]: is_ready(pod) for pod in k.api.list("pods", labels=service.name)}

    def fetch(probe):
        try:
            with probe.client.connect(probe.address, probe.port) as connection, connection.makefile() as stream:
                connection.send(b"GET / HTTP/1.0\r\n\r\n")
                return stream.read().strip().rpartition("\n")[2]
        except OSError as error:
            return f"{probe.client} -> {probe.address}: {error}"

    k.create("deployments", service.name, spec={"replicas": 2, "selector": {"matchLabels": labels}, "template": template("old"),
                                                "strategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}})
    paths = (probes([a, k.node("n2")], [service], 80, [], protocols=["TCP"])
             + probes([INTERNET], [k.node("n3")], service.node_port, [], protocols=["TCP"]))
    until(lambda: sum(pods().values()) == 2, "the readiness of the Deployment")
    until(lambda: set(map(fetch, paths)) == {"old"}, "a reply on every path")
    old, results = pods().keys(), collections.Counter()
    with repeating(lambda: results.update(map(fetch, paths)), 0.1):
        k.api.patch("deployments", service.name, {"spec": {"template": template("new")}})
        until(lambda: not old & pods().keys(), "the end of the old pods", 240)
    check(f"a Deployment rolls with no failed request: {dict(results)}", set(results) == {"old", "new"})
