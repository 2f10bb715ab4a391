"""Kubernetes' network model: pods, nodes, egress, host ports and DNS."""
import random
import ssl
from concurrent.futures import ThreadPoolExecutor

from checks import check
from expectations import expect_dns
from probes import BLOCKED, REFUSED, Place, expect, probes
from testbed import until
from workloads import INTERNET, at, both_protocols

BULK_PORT = 90


def test_connectivity(k):
    pods, nodes = k.pods("abcd"), k.nodes()
    expect("pods reach all pods without NAT", [p for pod in pods for p in probes(pods, [pod], 80, [pod], keeps_address=True)])
    expect("nodes reach all pods", [p for pod in pods for p in probes(nodes, [pod], 80, [pod])])
    for node in nodes:
        k.servers.add(node, 80)
    expect("pods reach all nodes", [p for node in nodes for p in probes(pods, [node], 80, [node])])


def test_egress(k):
    k.servers.add(INTERNET, 80)
    expect("egress has the address of the pod's node",
           [p for pod in k.pods("abd") for p in probes([pod], [INTERNET], 80, [INTERNET], seen=k.node(pod.node))])


def test_host_port(k):
    a, b = k.pods("ab")
    n1, n2, _ = k.nodes()
    pod = k.pod("n2", container={"ports": both_protocols(containerPort=80, hostPort=8080)})
    expect("a hostPort serves outside clients, on the pod's node only",
           probes([INTERNET], [n2], 8080, [pod]) + probes([INTERNET], [n1], 8080, BLOCKED))
    expect("it serves nodes, pods and the pod itself", probes([n1, n2, a, b, pod], [n2], 8080, [pod]))
    k.api.delete("pods", pod.name)
    expect("it ends with the pod", probes([INTERNET], [n2], 8080, BLOCKED))


def test_host_port_at_loopback(k):
    n2, loopback = k.node("n2"), at("127.0.0.1", "::1")
    ports = [port for family, address in loopback.addresses.items()
             for port in both_protocols(f"v{family}", containerPort=80, hostPort=8080, hostIP=address)]
    pod = k.pod("n2", container={"ports": ports})
    # Linux routes no reply to a client at ::1.
    bound = Place("n2", n2.netns, n2.addresses, binds=True)
    expect("a hostPort at a loopback address serves its node, and nobody at the node's other addresses",
           probes([bound], [loopback], 8080, [pod]) + probes([n2], [at("127.0.0.1")], 8080, [pod])
           + probes([n2, INTERNET], [n2], 8080, BLOCKED))
    if k.testbed.mode != "peer":
        expect("a client at ::1 is refused, and doesn't wait", probes([n2], [at("::1")], 8080, REFUSED))


def test_dns(k):
    a, b = k.pods("ab")
    service, headless = k.service([b]), k.service([b], clusterIP="None")
    for client in a, b, k.node("n1"), k.node("n3"):
        expect_dns(client, service.name, service)
    expect_dns(a, headless.name, b)


def test_api_service(k):
    context = ssl.create_default_context(cafile=k.testbed.work / "crt")

    def handshake(client):
        with context.wrap_socket(client.connect("10.96.0.1", 443, seconds=5), server_hostname="10.96.0.1") as connection:
            return connection.version()

    for client in *k.pods("ab"), *k.nodes()[:2]:
        until(lambda client=client: handshake(client), f"a TLS handshake of {client} with 10.96.0.1", 60)
    check("pods and nodes reach the API server through its Service")


def transfer(client, target, port, server):
    """Sends 2 MB in each direction and family."""
    data = random.Random(0).randbytes(2 << 20)
    for family, address in target.addresses.items():
        with (server.listen(server.addresses[family], BULK_PORT, "TCP") as listener, client.connect(address, port) as near,
              listener.accept()[0] as far, ThreadPoolExecutor(1) as pool):
            far.settimeout(near.gettimeout())
            for direction, sender, receiver in ("upload", near, far), ("download", far, near):
                what = f"the {direction} of {client} through {address} port {port}, served by {server},"
                pool.submit(sender.sendall, data)
                try:
                    with receiver.makefile("rb") as stream:
                        assert stream.read(len(data)) == data, f"{what} is corrupt"
                except OSError as error:
                    raise AssertionError(f"{what} failed: {error}") from None


def test_large_transfers(k):
    a, b = k.pods("ab")
    n1 = k.node("n1")
    ports = [*both_protocols(port=8000, targetPort=80), {"name": "bulk", "port": BULK_PORT}]
    service = k.service([b], type="NodePort", ports=ports)
    expect("the Service is ready", probes([a, b, n1], [service], 8000, [b]) + probes([INTERNET], [n1], service.node_port, [b]))
    for what, *path in [("between pods", a, b, BULK_PORT, b), ("through a ClusterIP", a, service, BULK_PORT, b),
                        ("from a node through a ClusterIP", n1, service, BULK_PORT, b),
                        ("through a NodePort", INTERNET, n1, service.spec["ports"][2]["nodePort"], b),
                        ("with the Internet", a, INTERNET, BULK_PORT, INTERNET)]:
        transfer(*path)
        check(f"large transfers {what}")
    large = {"protocols": ["UDP"], "size": 4000}
    expect("fragmented datagrams pass, also through a ClusterIP",
           probes([a], [b], 80, [b], **large) + probes([a], [service], 8000, [b], **large))
