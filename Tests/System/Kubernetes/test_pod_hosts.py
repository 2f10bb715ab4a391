"""Pods and their nodes, with the chart's settings and a mock API server. Other programs' rules and addresses are imitated."""

import re

import pytest
from harness.lan import METADATA, ROUTER, sh
from mock_cluster import MockCluster, netns
from probes import BLOCKED, Place, ask, by_family, expect, probes
from pytest import mark
from workloads import INTERNET, at, both_protocols

pytestmark = [mark.kubernetes, mark.heavy, mark.needs("openssl", "nft")]
HOST_PORT = {"portMappings": both_protocols(hostPort=8080, containerPort=80)}
BOTH_MODES = mark.parametrize("k", [{}, {"dedicatedHosts": False}], ids=["dedicated", "tenant"], indirect=True)


@pytest.fixture
def k(lan, request):
    with MockCluster(lan, 2, **({"dedicatedHosts": True} | getattr(request, "param", {}))) as cluster:
        yield cluster


def blocks(*places):
    return [{"ipBlock": {"cidr": f"{address}/{32 if family == 4 else 128}"}} for place in places for family, address in place.addresses.items()]


def named(pod):
    return [{"podSelector": {"matchLabels": {"name": pod.name}}}]


def add_addresses(k, node, *addresses):
    """Returns them as a place."""
    for address in addresses:
        sh(k.lan.places[node], f"ip address add {address} dev lo")
    return Place(f"{node}-extra", k.node(node).netns, by_family(addresses), node)


def trace(k, *arguments):
    return k.lan.ask("n1", "trace", *map(str, arguments))


def verdict(k, *arguments):
    return re.search(r"^verdict +(\w+)", trace(k, *arguments), re.MULTILINE)[1]


def test_pods_reach_every_address_of_their_node_without_nat(k):
    a, n1 = k.pod("a"), k.node("n1")
    attachment = Place("attachment", n1.netns, n1.sources_toward(a))
    # Talos has a resolver at the first address. kube-vip and keepalived hold addresses like the others.
    servers = [n1, attachment, add_addresses(k, "n1", "169.254.116.108"), add_addresses(k, "n1", "203.0.113.77", "2001:db8:77::1")]
    for server in servers:
        k.servers.add(server, 80)
    batch = [probe for server in servers for probe in probes([a], [server], 80, [server], keeps_address=True)]
    expect("the node sees the pod", batch)
    assert "delivered to the host itself, without NAT" in trace(k, "pod:default/a", "169.254.116.108", "udp", 80)
    sh(k.lan.places["n1"], """nft 'table inet cache {
        chain i { type filter hook prerouting priority raw; th dport 80 notrack; }
        chain o { type filter hook output priority raw; th sport 80 notrack; }; }'""")
    expect("also with NodeLocal DNSCache's notrack rules", batch, seconds=0)
    k.policy(a, ingress=[], egress=[{"ports": [{"protocol": protocol, "port": 80} for protocol in ("TCP", "UDP")]}])
    expect("and for an isolated pod", batch + probes([a], [n1], 81, BLOCKED), times=2)


@mark.long
def test_a_local_cluster_ip_keeps_the_nodes_route_to_services(k):
    a = k.pod("a")
    service = k.service([a])
    add_addresses(k, "n1", "10.96.0.99", "fd00:96::99")
    # The node reads its addresses before it applies a change.
    k.pod("b")
    expect("the node reaches a ClusterIP", probes(k.nodes, [service], 8000, [a]))
    assert "overlaps" not in k.lan.ask("n1", "status")


@mark.long
def test_kinds_resolver_behind_dnat(k):
    a = k.pod("a")
    resolver = Place("resolver", k.node("n1").netns, {4: "127.0.0.11"})
    k.servers.add(resolver, 5353)
    sh(k.lan.places["n1"], f"""nft 'table ip docker {{ chain i {{ type nat hook prerouting priority dstnat;
        ip daddr {ROUTER[4]} meta l4proto {{ tcp, udp }} th dport 53 dnat to 127.0.0.11:5353; }}; }}'""")
    expect("a pod reaches it", probes([a], [at(ROUTER[4])], 53, [resolver]))


def test_tunnels_and_metadata_stay_blocked(k):
    a, n1 = k.pod("a"), k.node("n1")
    k.servers.add(Place("cloud", netns(k.lan.router), {4: METADATA}), 81)
    k.servers.add(INTERNET, 80, 4789)
    sh(k.lan.places["n1"], """nft 'table inet watch {
        chain raw { type filter hook prerouting priority raw; udp dport 4789 notrack; }
        chain late { type filter hook input priority 300; ip saddr 10.244.0.0/16 udp dport 4789 counter; }; }'""")
    expect("only ordinary destinations answer",
           probes([a], [INTERNET], 80, [INTERNET]) + probes([a], [at(METADATA)], 81, BLOCKED)
           + probes([a], [INTERNET, n1, at(*n1.sources_toward(a).values())], 4789, BLOCKED, protocols=["UDP"]))
    assert "counter packets 0 " in sh(k.lan.places["n1"], "nft list table inet watch")
    assert "a metadata service" in trace(k, "pod:default/a", METADATA, "tcp", 80)


@mark.long
def test_a_pod_keeps_its_identity_at_its_nodes_ports(k):
    a, b, c, remote = k.pod("a", **HOST_PORT), k.pod("b"), k.pod("c"), k.pod("remote", node="n2")
    n1, own, other = k.node("n1"), k.service([a], type="NodePort"), k.service([remote], type="NodePort", externalTrafficPolicy="Local")

    def to_a(clients, wanted, **options):
        return probes(clients, [n1], own.node_port, wanted, **options) + probes(clients, [n1], 8080, wanted, **options)

    expect("servers see the pod", to_a([b, c], [a], keeps_address=True) + probes([b], [n1], other.node_port, [remote], keeps_address=True))
    expect("and the node and external clients", to_a([n1, INTERNET], [a], keeps_address=True))
    expect("a pod reaches itself", to_a([a], [a]))
    k.policy(a, ingress=[{"from": named(b)}])
    expect("a selector admits only its pod", to_a([b], [a]) + to_a([c, INTERNET], BLOCKED))
    everyone_else = [{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8", "192.0.2.0/24"]}},
                     {"ipBlock": {"cidr": "::/0", "except": ["fd00:244::/64", "2001:db8:2::/64"]}}]
    k.policy(a, ingress=[{"from": everyone_else}])
    attachment = at(*n1.sources_toward(a).values())
    expect("no transit address passes for an external client",
           to_a([INTERNET], [a]) + to_a([b, remote, n1], BLOCKED) + probes([b], [attachment], own.node_port, BLOCKED))


@mark.long
@BOTH_MODES
def test_trace_follows_a_published_port(k):
    a, b = k.pod("a", **HOST_PORT), k.pod("b")
    k.pod("remote", node="n2")
    service, n1 = k.service([a], type="NodePort"), k.node("n1")
    questions = [(f"pod:default/{client}", address, "tcp", port)
                 for client in ("b", "remote") for address in n1.addresses.values() for port in (8080, service.node_port)]
    expect("the ports work", probes([b], [n1], service.node_port, [a]))
    assert {verdict(k, *question) for question in questions} == {"forward"}
    k.policy(a, ingress=[])
    expect("a policy closes them", probes([b], [n1], service.node_port, BLOCKED) + probes([b], [n1], 8080, BLOCKED))
    for question in questions:
        assert verdict(k, *question) == "drop"
        assert "isolated by networkpolicy:default/a" in trace(k, *question)


@mark.long
def test_nodes_pass_source_ranges_and_policies_by_their_address(k):
    a = k.pod("a")
    k.servers.add(INTERNET, 80)
    by_lan = k.service([a], type="LoadBalancer", loadBalancerSourceRanges=["192.0.2.0/24", "2001:db8:2::/64"])
    by_transit = k.service([a], type="LoadBalancer", loadBalancerSourceRanges=["198.19.0.0/16", "fdc0:5e1f:a9e0:1::/112"])
    local = k.service([a], type="LoadBalancer", externalTrafficPolicy="Local")
    ranged = [k.balancer(by_lan), k.balancer(by_transit)]
    batch = probes(k.nodes, [*ranged, k.balancer(local)], 8000, [a], keeps_address=True)
    expect("nodes connect, and others don't", batch + probes([INTERNET], ranged, 8000, BLOCKED))
    k.policy(a, ingress=[{"from": blocks(*k.nodes)}])
    expect("a policy for the nodes admits them", batch + probes([INTERNET], [k.balancer(local)], 8000, BLOCKED))


@mark.long
def test_host_network_endpoints_see_their_clients(k):
    a, n1 = k.pod("a"), k.node("n1")
    k.servers.add(n1, 80)
    service = k.service([n1], type="LoadBalancer", externalTrafficPolicy="Local")
    front = k.balancer(service)
    expect("they see external clients, pods and the node",
           probes([INTERNET, a, n1], [front], 8000, [n1], keeps_address=True) + probes([a, n1], [service], 8000, [n1], keeps_address=True)
           + probes([INTERNET, a, n1], [n1], service.node_port, [n1], keeps_address=True), times=2)
    expect("and get large datagrams", probes([INTERNET, a, n1], [front], 8000, [n1], protocols=["UDP"], size=4000))


@mark.long
@BOTH_MODES
def test_another_programs_dnat_is_judged_by_the_client(k):
    """CRI-O writes such rules for hostPorts."""
    a, b, remote, n1 = k.pod("a"), k.pod("b"), k.pod("remote", node="n2"), k.node("n1")
    rules = [f"meta nfproto ipv{family} meta l4proto {{ tcp, udp }} th dport {port} dnat {'ip' if family == 4 else 'ip6'} to [{address}]:80"
             for port, pod in ((8088, a), (8089, remote)) for family, address in pod.addresses.items()]
    text = re.sub(r"\[([0-9.]+)\]", r"\1", "; ".join(rules))
    sh(k.lan.places["n1"], f"nft 'table inet crio {{ chain i {{ type nat hook prerouting priority dstnat; {text}; }}; }}'")
    expect("the pod sees an external client", probes([INTERNET], [n1], 8088, [a], keeps_address=True))
    expect("pods reach it, and a pod of another node works too", probes([b, remote], [n1], 8088, [a]) + probes([INTERNET], [n1], 8089, [remote]))
    for pod in a, remote:
        k.policy(pod, ingress=[])
    expect("only the node itself is exempt from a policy",
           probes([n1], [a], 80, [a]) + probes([INTERNET, b, remote], [n1], 8088, BLOCKED) + probes([INTERNET], [n1], 8089, BLOCKED))


@mark.long
def test_istios_probes(k):
    a, n1 = k.pod("a"), k.node("n1")
    probe = Place("probe", n1.netns, {4: "169.254.7.127", 6: "fd16:9254:7127:1337:ffff:ffff:ffff:ffff"})
    sh(k.lan.places["n1"], f"""nft 'table inet istio {{ chain o {{ type nat hook postrouting priority srcnat;
        ip daddr {a.addresses[4]} tcp dport 80 snat ip to {probe.addresses[4]}
        ip6 daddr {a.addresses[6]} tcp dport 80 snat ip6 to {probe.addresses[6]}; }}; }}'""")
    batch = probes([n1], [a], 80, [a], seen=probe, protocols=["TCP"])
    expect("they are answered", batch)
    k.policy(a, ingress=[], egress=[])
    expect("also by an isolated pod", batch + probes([k.node("n2")], [a], 80, BLOCKED), times=4)


@mark.parametrize("k", [{"routedNetworks": ["198.51.100.0/24", "2001:db8:100::/64"]}], indirect=True)
def test_routed_networks_reach_pods_and_cluster_ips(k):
    a, remote = k.pod("a"), k.pod("remote", node="n2")
    router = Place("router", netns(k.lan.router), ROUTER)
    for network in "10.244.0.0/16", "10.96.0.0/16", "fd00:244::/64", "fd00:96::/112":
        sh(k.lan.router, f"ip route add {network} via {k.node('n1').addresses[6 if ':' in network else 4]}")
    services = {pod: k.service([pod]) for pod in (a, remote)}

    def batch(client, is_allowed):
        return [probe for pod, service in services.items() for target, port in ((pod, 80), (service, 8000))
                for probe in probes([client], [target], port, [pod] if is_allowed else BLOCKED, keeps_address=is_allowed)]

    expect("only the listed networks do", batch(INTERNET, True) + batch(router, False))
    expect("and every connection works", batch(INTERNET, True), times=4, seconds=0)
    k.servers.add(INTERNET, 80)
    expect("pods reach them without NAT", probes([a, remote], [INTERNET], 80, [INTERNET], keeps_address=True))
    for pod in a, remote:
        k.policy(pod, ingress=[{"from": blocks(k.node("n1"))}])
    expect("policies see the client", batch(INTERNET, False))


@mark.long
def test_the_node_gets_kube_proxys_timeouts(k):
    k.pod("a")
    assert sh(k.lan.places["n1"], "sysctl -n net.netfilter.nf_conntrack_tcp_timeout_close_wait").strip() == "3600"


@mark.long
def test_node_ports_work_with_rp_filter_and_no_default_route(k):
    a, n1 = k.pod("a"), k.node("n1")
    service = k.service([a], type="NodePort")
    sh(k.lan.places["n1"], "sysctl -qw net.ipv4.conf.all.rp_filter=1; ip route del default; ip -6 route del default")
    expect("the LAN reaches them", probes([Place("router", netns(k.lan.router), ROUTER)], [n1], service.node_port, [a], keeps_address=True))


def test_host_ports_beside_the_hosts_sockets(k):
    n1 = k.node("n1")
    resolved = Place("resolved", n1.netns, {4: "127.0.0.53"})
    k.servers.add(resolved, 53)
    mappings = [*both_protocols(hostPort=53, containerPort=80), {"hostPort": 8080, "containerPort": 80, "hostIP": "::1"}]
    if k.lan.datapath == "userspace":
        tunnel_source = max(map(int, re.findall(r":(\d+) ", sh(k.lan.places["n1"], "ss -Hnua4"))))
        k.settings["hostPorts"] = ["1-65535"]
        k.apply()
        mappings.append({"protocol": "udp", "hostPort": tunnel_source, "containerPort": 80})
    a = k.pod("a", portMappings=mappings)
    expect("the pod gets the port, except at systemd-resolved's address", probes([INTERNET, n1], [n1], 53, [a]) + probes([n1], [resolved], 53, [resolved]))


@mark.long
def test_a_second_interface_by_macvlan(k):
    a, b = k.pod("a"), k.pod("b", node="n2")
    sh(k.lan.places["n1"], f"ip link add net1 link eth0 netns {k.lan.places['a'].process.pid} type macvlan mode bridge")
    sh(k.lan.places["a"], "ip address add 192.0.2.50/24 dev net1; ip address add 2001:db8:2::50/64 dev net1 nodad; ip link set net1 up")
    second, router = Place("second", a.netns, {4: "192.0.2.50", 6: "2001:db8:2::50"}), Place("router", netns(k.lan.router), ROUTER)
    k.servers.add(second, 80)
    k.servers.add(router, 81)
    expect("both interfaces work", probes([router], [second], 80, [second]) + probes([a], [router], 81, [router], seen=second)
           + probes([a], [k.service([b])], 8000, [b], keeps_address=True) + probes([k.node("n1")], [a], 80, [a]))


@mark.long
@mark.parametrize("k", [{"dedicatedHosts": False}], indirect=True)
def test_open_connections_survive_when_hosts_become_dedicated(k):
    a, b, remote = k.pod("a", **HOST_PORT), k.pod("b"), k.pod("remote", node="n2")
    n1, n2 = k.nodes
    for server in n1, n2, INTERNET:
        k.servers.add(server, 80)
    service, of_node = k.service([a], type="LoadBalancer"), k.service([n1], type="LoadBalancer")
    paths = [(b, server, 80, server) for server in (n1, n2, INTERNET, remote)]
    for client in b, remote, n1, n2, INTERNET:
        paths += [(client, n1, 8080, a)]
        for one, server in (service, a), (of_node, n1):
            paths += [(client, n1, one.node_port, server), (client, k.balancer(one), 8000, server)]
    paths += [(client, one, 8000, server) for client in (b, n1) for one, server in ((service, a), (of_node, n1))]
    batch = [probe for client, target, port, server in paths for probe in probes([client], [target], port, [server], protocols=["TCP"])]
    expect("all paths work", batch)
    connections = {probe: k.enter_context(probe.client.connect(probe.address, probe.port, seconds=3)) for probe in batch}
    assert all(probe.accepts(ask(connection)) for probe, connection in connections.items())
    k.settings["dedicatedHosts"] = True
    k.apply()
    expect("the change is in force", probes([b], [n1], service.node_port, [a], keeps_address=True) + batch)
    assert [str(probe) for probe, connection in connections.items() if not probe.accepts(ask(connection))] == []
