"""LoadBalancer Services, announced on the LAN or by BGP."""
import http.client
import ipaddress
import json
import subprocess

from balancers import assigned, balancer
from checks import check
from networks import BALANCER_RANGES
from probes import BLOCKED, FAMILIES, expect, probes
from pytest import mark
from testbed import NODES, node_addresses, run, until
from workloads import INTERNET, LAN, at


def announcer(address):
    """The node to which the LAN's router sends an address."""
    mac = json.loads(run("ip", "-json", "neighbor", "show", address))[0]["lladdr"]
    return json.loads(run("bridge", "-json", "fdb", "get", mac, "br", "lan"))[0]["ifname"]


def expect_health(service, healthy):
    def status(address):
        connection = http.client.HTTPConnection(address, service.spec["healthCheckNodePort"], timeout=5)
        try:
            connection.request("GET", "/healthz")
            return connection.getresponse().status
        finally:
            connection.close()

    for node in NODES:
        wanted = 200 if node == healthy else 503
        for address in node_addresses(node).values():
            until(lambda address=address, wanted=wanted: status(address) == wanted, f"status {wanted} at the health port of {address}", 60)
    check(f"the health port reports endpoints on {healthy} only")


@mark.modes("helm", "tenant")
def test_balancer_addresses(k):
    a, b, d = k.pods("abd")
    (first, one), (second, other) = balancer(k, [b]), balancer(k, [d], allocateLoadBalancerNodePorts=False)
    for family, span in zip(FAMILIES, BALANCER_RANGES):
        low, high = map(ipaddress.ip_address, span.split("-"))
        x, y = (ipaddress.ip_address(target.addresses[family]) for target in (one, other))
        check(f"Services get distinct addresses from {span}: {x} and {y}", low <= min(x, y) < max(x, y) <= high)
    expect("outside clients reach them, and keep their address",
           probes([LAN, INTERNET], [one], 8000, [b], keeps_address=True) + probes([LAN, INTERNET], [other], 8000, [d], keeps_address=True))
    expect("pods and nodes reach them", probes([a, b, *k.nodes()], [one], 8000, [b]))
    k.api.patch("services", first.name, {"spec": {"type": "ClusterIP"}})
    expect("an address ends with the type LoadBalancer", probes([LAN, a], [one], 8000, BLOCKED))
    check("the other Service keeps its addresses", assigned(k, second) == other)


@mark.modes("helm", "tenant")
def test_balancer_exhaustion(k):
    [b] = k.pods("b")
    first, freed = balancer(k, [b])
    low, high = (int(ipaddress.ip_address(address)) for address in BALANCER_RANGES[0].split("-"))
    ipv4 = {"type": "LoadBalancer", "ipFamilyPolicy": "SingleStack"}
    others = [k.service([], **ipv4) for _ in range(high - low)]
    until(lambda: all(assigned(k, service).addresses for service in others), "the assignment of the whole range", 60)
    late = k.service([b], **ipv4)
    check(f"a Service waits while the range is used up: {k.warning(late.name)}", not assigned(k, late).addresses)
    k.api.delete("services", first.name)
    until(lambda: assigned(k, late) == at(freed.addresses[4]), "the reuse of a freed address", 60)
    expect("it gets the next free address", probes([LAN], [assigned(k, late)], 8000, [b]))


def test_balancer_local(k):
    a, b, d = k.pods("abd")
    service, front = balancer(k, [b], externalTrafficPolicy="Local")
    expect("with policy Local, the address leads to a node with an endpoint", probes([INTERNET], [front], 8000, [b], keeps_address=True))
    expect("internal clients reach it from other nodes", probes([a, k.node("n3")], [front], 8000, [b]))
    expect_health(service, "n2")
    k.label(d, {service.name: "endpoint"})
    k.label(b, {service.name: None})
    expect_health(service, "n3")
    if k.testbed.mode != "peer":
        expect("the announcement follows the endpoint", probes([INTERNET], [front], 8000, [d], keeps_address=True))


def test_source_ranges(k):
    a, b = k.pods("ab")
    service, front = balancer(k, [b], loadBalancerSourceRanges=["198.51.100.0/24", "2001:db8:1::/64"])
    expect("only the source ranges reach the address", probes([INTERNET], [front], 8000, [b]) + probes([LAN, a], [front], 8000, BLOCKED))
    expect("ClusterIP and NodePort stay open", probes([a], [service], 8000, [b]) + probes([LAN], k.nodes(), service.node_port, [b]))
    k.api.patch("services", service.name, {"spec": {"loadBalancerSourceRanges": ["192.0.2.254/32", "2001:db8::fe/128"]}})
    expect("the ranges can change", probes([LAN], [front], 8000, [b]) + probes([INTERNET], [front], 8000, BLOCKED))


@mark.modes("helm", "tenant")
def test_balancer_failover(k):
    # Policy Local keeps the address away from n1, which has the control plane.
    pods = k.pods("bd")
    _, front = balancer(k, pods, externalTrafficPolicy="Local")
    for address in front.addresses.values():
        expect(f"{address} is announced", probes([INTERNET], [at(address)], 8000, pods))
        lost = announcer(address)
        run("ip", "link", "set", lost, "nomaster")
        try:
            expect(f"another node takes it over when {lost} is cut off",
                   probes([INTERNET], [at(address)], 8000, [pod for pod in pods if pod.node != lost]), seconds=60)
        finally:
            run("ip", "link", "set", lost, "master", "lan")
        until(lambda lost=lost: k.testbed.selvage.ask(lost, "get", "hosts"), f"the return of {lost}")
        expect(f"both addresses work after {lost} is back", probes([INTERNET], [front], 8000, pods), seconds=60)
    k.testbed.wait_ready()


@mark.modes("helm")
def test_balancer_bgp(k):
    b, d = k.pods("bd")
    text = f"router id {LAN.addresses[4]}; protocol device {{}}\n"
    values = ["loadBalancer.addresses={203.0.113.64/28,2001:db8:113::40/124}", "loadBalancer.bgp.as=4200000001"]
    for index, family in enumerate(FAMILIES):
        values += [f"loadBalancer.bgp.peers[{index}].{field}" for field in (f"address={LAN.addresses[family]}", "as=65000")]
        text += f"protocol kernel {{ merge paths on; ipv{family} {{ export all; }}; }}\n"
        for node in NODES:
            text += f"""protocol bgp {{ local as 65000; neighbor {node_addresses(node)[family]} as 4200000001; passive;
                ipv{family} {{ import all; export none; }}; }}\n"""
    config = k.testbed.work / "bird.conf"
    config.write_text(text)
    k.callback(k.enter_context(subprocess.Popen(["bird", "-f", "-c", config, "-s", f"{config}.ctl"])).terminate)
    k.testbed.helm_upgrade(*values)
    k.callback(run, "helm", "rollback", "selvage", "-n", "kube-system")
    until(lambda: k.testbed.selvage.get("n1", "/v1/routers/kubernetes/gw")[1].get("hostBgp"), "the arrival of the values", 60)
    service, front = balancer(k, [b, d])

    def wait_for_routes(*nodes):
        def next_hops():
            routes = [route for family, address in front.addresses.items()
                      for route in json.loads(run("ip", "-json", f"-{family}", "route", "show", address))]
            return {hop["gateway"] for route in routes for hop in route.get("nexthops", [route])}
        until(lambda: next_hops() == {address for node in nodes for address in node_addresses(node).values()}, f"routes to {nodes}", 60)

    wait_for_routes(*NODES)
    check("all nodes announce the addresses by BGP")
    k.label(d, {service.name: None})
    k.api.patch("services", service.name, {"spec": {"externalTrafficPolicy": "Local"}})
    wait_for_routes("n2")
    expect("with policy Local, the routes lead to the endpoint's node", probes([INTERNET], [front], 8000, [b], keeps_address=True))
    k.api.delete("services", service.name)
    wait_for_routes()
    check("the routes end with the Service")
