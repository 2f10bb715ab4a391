"""Pod starts and LoadBalancer Services while parts of the control plane fail, with a mock API server."""

import copy

import pytest
from cluster import Refused
from harness.lan import ROUTER, sh
from harness.waiting import wait_until
from mock_api import PORT
from mock_cluster import MockCluster
from probes import BLOCKED, ask, expect, probes
from pytest import mark
from workloads import INTERNET, both_protocols

pytestmark = [mark.kubernetes, mark.heavy, mark.needs("openssl", "nft")]


@pytest.fixture
def k(lan):
    with MockCluster(lan, 3, dedicatedHosts=True) as cluster:
        wait_until(lambda: set(lan.roles("n1").values()) == {"voter"}, "three voters")
        yield cluster


def block_api_server(place, address=ROUTER[4]):
    sh(place, f"nft 'table ip cut {{ chain o {{ type filter hook output priority 0; ip daddr {address} tcp dport {PORT} drop; }}; }}'")


@mark.long
def test_a_leader_without_the_api_server_hands_over(k):
    k.pod("a")
    leader = k.lan.leader()
    block_api_server(k.lan.places[leader])
    wait_until(lambda: k.lan.leader() not in (None, leader), "another leader", 40)
    k.pod("b", node="n2")


@mark.long
def test_the_leader_stays_while_no_voter_reaches_the_api_server(k):
    k.pod("a")
    leader = k.lan.leader()
    for host in k.lan.hosts:
        block_api_server(host)
    wait_until(lambda: "isn't in sync" in str(k.lan.status(leader)["alarms"]), "the alarm", 40)
    assert k.lan.leader() == leader and "handing leadership over" not in k.lan.log(leader)


def test_the_client_falls_back_to_the_other_api_servers(k):
    https = {"name": "https", "protocol": "TCP"}
    k.create("services", "kubernetes", spec={"clusterIPs": ["10.96.0.250"], "ports": [https | {"port": 443}]})
    k.create("endpointslices", "kubernetes", labels={"kubernetes.io/service-name": "kubernetes"}, ports=[https | {"port": PORT}],
             endpoints=[{"addresses": [address]} for address in (ROUTER[4], "198.51.100.1")])
    wait_until(lambda: k.objects("pools").get("kubernetes.default_tcp-443", {}).get("members"), "the API servers' pool")
    for host in k.lan.hosts:
        block_api_server(host)
    k.pod("a")


@mark.long
def test_the_kubeconfig_may_name_an_intermediate_ca(lan):
    with MockCluster(lan, 1, has_intermediate_ca=True) as k:
        assert k.pod("a").addresses


@mark.long
def test_pods_start_after_etcd_was_restored(k):
    k.pod("a")
    backup = copy.deepcopy((k.api.objects, k.api.history))
    for number in range(20):
        k.schedule(f"lost-{number}", f"lost-{number}")
    wait_until(lambda: "lost-19.lost-19" in k.objects("ports"), "the ports of the later pods")
    k.api.await_probe()
    k.api.restore(backup)
    k.pod("b")
    wait_until(lambda: "lost-19.lost-19" not in k.objects("ports"), "the removal of the lost pods")


@mark.long
def test_a_runtime_without_pod_uids_and_garbage_collection(k):
    a, b = k.pod("a", sends_uid=False), k.pod("b")
    expect("the pod works", probes([a], [b], 80, [b]))
    k.plugin("GC", "n1", **{"cni.dev/valid-attachments": [{"containerID": "b", "ifname": "eth0"}]})
    assert {name: bool(port.get("host")) for name, port in k.objects("ports").items() if name.endswith(".default")} == {
        "a.default": False, "b.default": True}


@mark.long
def test_a_node_binds_only_its_own_pods(k):
    k.schedule("a", node="n2")
    port = wait_until(lambda: k.objects("ports").get("a.default"), "the pod's port")
    status, reply = k.lan.request("n1", "PUT", "/v1/interfaces/stolen", {"port": "k8s/pods/a.default", "uuid": port["uuid"]})
    assert status == 404 and "belongs to a pod on n2" in str(reply)


def test_a_restricted_learner_changes_only_its_own_pods(k):
    k.lan.ask("n1", "cluster", "demote", "n3")
    k.settings["restrictLearners"] = True
    k.apply()
    own, other = k.pod("own", node="n3", portMappings=both_protocols(hostPort=8080, containerPort=80)), k.pod("other")
    expect("its pods work", probes([other], [own], 80, [own]) + probes([INTERNET], [k.node("n3")], 8080, [own]))
    for command in (["create", "bridge", "k8s/new"], ["set", "router", "k8s/gw", "reach=169.254.169.254"], ["drain", "n1"], ["cluster", "transfer", "n2"],
                    ["log-level", "debug", "--host", "n1"], ["capture", "k8s/pods/other.default", "--seconds", "1"]):
        with pytest.raises(Refused, match="only voters"):
            k.lan.ask("n3", *command)
    assert "n1" in k.lan.ask("n3", "status")
    k.plugin("DEL", "n3", "CNI_CONTAINERID=own", "CNI_IFNAME=eth0")
    assert not k.objects("ports")["own.default"].get("host")


def test_services_share_a_pinned_address(k):
    a, b = k.pod("a"), k.pod("b", node="n2")
    annotations = {"metallb.io/loadBalancerIPs": "192.0.2.105,2001:db8:2::105", "metallb.io/allow-shared-ip": "key"}
    git, mail, late = (k.service([pod], type="LoadBalancer", annotations=annotations, ports=both_protocols(port=port, targetPort=80))
                       for pod, port in ((a, 22), (b, 25), (b, 22)))
    front = k.balancer(git)
    assert front == k.balancer(mail) and front.addresses[4] == "192.0.2.105"
    expect("each port leads to its Service", probes([INTERNET], [front], 22, [a]) + probes([INTERNET], [front], 25, [b]))
    assert f"default/{git.name} has its tcp port 22" in k.warning(late.name)


@mark.long
@mark.parametrize("change", [{"spec": {"unschedulable": True}}, {"labels": {"node.kubernetes.io/exclude-from-external-load-balancers": ""}}],
                  ids=["cordon", "label"])
def test_a_vip_leaves_a_node_that_is_to_be_drained(k, change):
    a = k.pod("a")
    service = k.service([a], type="LoadBalancer")
    address = k.balancer(service).addresses[4]

    def announcer():
        return ["", *k.events(service.name, "Normal")][-1].partition(f"{address} is announced by ")[2].partition(";")[0]

    def mark_node(name):
        k.create("nodes", name, status=k.api.get("nodes", name)["status"], **change)

    first = wait_until(announcer, "an Event with the announcer")
    expect("the address works", probes([INTERNET], [k.balancer(service)], 8000, [a]))
    with INTERNET.connect(address, 8000) as connection:
        assert ask(connection).server == "a"
        mark_node(first)
        wait_until(lambda: announcer() in {"n1", "n2", "n3"} - {first}, "the move")
        assert ask(connection).server == "a"
    for node in k.nodes:
        mark_node(node.name)
    wait_until(lambda: len(k.objects("vip-objects")[f"{service.name}.default_tcp-8000_lb"]["standbyHosts"]) == 3, "the change")
    expect("it stays announced when no other node is left", probes([INTERNET], [k.balancer(service)], 8000, [a]))


def test_bandwidth_annotations(k):
    k.pod("a", annotations={"kubernetes.io/egress-bandwidth": "10M", "kubernetes.io/ingress-bandwidth": "fast"})
    assert k.objects("ports")["a.default"]["qos"] == {"egress": ["10M"]}
    assert "kubernetes.io/ingress-bandwidth is ignored" in k.warning("a")


@mark.long
def test_the_tunnel_port_changes(k):
    a, b = k.pod("a"), k.pod("b", node="n2")
    k.servers.add(INTERNET, 8472)
    k.lan.apply({"vxlanPort": 8472, "tenants": {}})
    expect("pods reach each other, but not the new port", probes([a], [b], 80, [b]) + probes([a], [INTERNET], 8472, BLOCKED, protocols=["UDP"]))
    for host in k.lan.hosts:
        sh(host, "ip link add other up type vxlan id 5 dstport 4789 dev eth0")
    k.lan.restart("n2")
    expect("another program can have the usual port", probes([a], [b], 80, [b]))
    assert "no problems" in k.lan.ask("n1", "doctor")
