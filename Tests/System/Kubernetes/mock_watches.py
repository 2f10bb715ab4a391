"""The controller with a failing API server, with quotas, and at its cluster's end."""
from concurrent.futures import ThreadPoolExecutor

from api import CNP, CNP_GROUP, CRDS
from checks import check
from cluster_policies import CRD, admin, on_ports, pods_named, rule
from harness.lan import sh
from harness.shop import restart
from harness.waiting import wait_until
from mock_api import CUT_PAGE, DOWN, EXPIRED_PAGE, FAILED_PAGE, FORBIDDEN
from mock_cluster import MockCluster
from probes import BLOCKED, expect, probes
from workloads import INTERNET, selecting

KINDS = "ports", "vip-objects", "pools", "chains", "port-groups", "security-groups"
ONLY_PORT_80 = [{"ports": [{"protocol": "TCP", "port": 80}, {"protocol": "UDP", "port": 80}]}]


def revisions(k):
    return {(kind, name): item["revision"] for kind in KINDS for name, item in k.objects(kind).items()}


def has_pools(k, service):
    return any(name.startswith(f"{service.name}.") for name in k.objects("pools"))


def await_failures(k, *resources):
    """The second attempt shows that the controller has handled the first."""
    k.api.failures.clear()
    wait_until(lambda: all(k.api.failures[resource] >= 2 for resource in resources), f"failed requests for {resources}", 30)


def await_translation(k):
    """Has a Service made and deleted. Then the controller has acted on all that it knew before."""
    marker = k.service([])
    wait_until(lambda: has_pools(k, marker), "the translation of a Service", 30)
    k.api.delete("services", marker.name)
    wait_until(lambda: not has_pools(k, marker), "the deletion of a Service", 30)


def expired_watch(k):
    a, b = k.pods("ab")
    old = k.service([b])
    wait_until(lambda: has_pools(k, old), "the translation of a Service", 30)
    with k.api.changing():
        k.api.delete("services", old.name)
        new = k.service([b])
        k.api.compact("services")
    check("after 410 Gone, a missed deletion takes effect", wait_until(lambda: not has_pools(k, old), "the deletion", 30))
    expect("and so does a missed Service", probes([a], [new], 8000, [b]))


def partial_lists(k, working):
    before, faults = revisions(k), {"pods": FAILED_PAGE, "networkpolicies": CUT_PAGE, "endpointslices": EXPIRED_PAGE}
    k.api.faults = faults
    for resource in faults:
        k.api.compact(resource)
    await_failures(k, *faults)
    await_translation(k)
    check("lists that fail halfway change nothing", revisions(k) == before)
    restart(k.lan, "n1")
    await_failures(k, *faults)
    expect("after the leader's restart, Services and policies work without complete lists", working)
    k.api.faults = {}
    await_translation(k)
    check("no object was rewritten, then or after the complete lists", revisions(k) == before)


def rotated_token(k):
    with k.api.changing():
        k.api.token = "second"
    service = k.service([], type="LoadBalancer")
    await_failures(k, "services")
    assert not has_pools(k, service)
    k.api.token_file.write_text("second\n")
    check("watches and writes use a rotated tokenFile", wait_until(lambda: k.api.get("services", service.name).get("status"), "a status", 30))


def unknown_policies(k):
    with k.api.changing():
        k.api.faults = {"networkpolicies": DOWN}
    await_failures(k, "networkpolicies")
    k.create("networkpolicies", "late", spec=selecting(name="late") | {"ingress": ONLY_PORT_80})
    with ThreadPoolExecutor(1) as pool:
        start = pool.submit(k.pod, "late")
        wait_until(lambda: "late" in k.lan.places, "the pod's sandbox", 30)
        await_translation(k)
        check("while the policy watch is down, Services go on and a new pod waits", "late.default" not in k.objects("ports") and not start.done())
        k.api.faults = {}
        late = start.result()
    expect("it starts with the policy that was made meanwhile",
           probes(k.pods("a"), [late], 81, BLOCKED) + probes(k.pods("a"), [late], 80, [late]), seconds=0)


def cluster_policy_api(k):
    """The CRD appears, changes its version, and disappears. In between, its requests fail."""
    a, b = k.pods("ab")
    blocked, allowed = probes([a], [b], 80, BLOCKED), probes([a], [b], 80, [b])

    def set_action(action):
        k.cluster_policy(admin(pods_named(b), ingress=[rule(action, pods_named(a), protocols=on_ports(80))]), "guard")

    set_action("Deny")
    k.install_crd()
    expect("the controller finds a CRD that appears later", blocked)
    await_translation(k)
    before = revisions(k)
    with k.api.changing():
        k.api.faults = {CNP_GROUP: DOWN}
        k.api.create(CRDS, CRD | {"spec": {"versions": [{"name": "v1beta1"}]}})
    await_failures(k, CNP_GROUP)
    with k.api.changing():
        k.api.faults = {CNP: FORBIDDEN}
    await_failures(k, CNP)
    await_translation(k)
    check("a failed discovery and a 403 keep the known policies", revisions(k) == before)
    set_action("Pass")
    k.api.faults = {}
    expect("the controller follows the CRD to a new version", allowed)
    set_action("Deny")
    expect("and watches that version", blocked)
    k.clear(CRDS)
    expect("without the CRD, no policy is left", allowed)
    wait_until(lambda: not any(chain.get("origin", "").startswith("tier:") for chain in k.objects("chains").values()), "the deletion of the tiers' chains", 30)


def quotas(k, service):
    a, b = k.pods("ab")
    red, bystander = k.pod("red", "red"), k.pod("bystander", "red")
    k.apply(pools=len(k.objects("pools")), chains=len(k.objects("chains")))
    surplus = k.service([b])
    k.policy(red, ingress=ONLY_PORT_80)
    for name, quota in (surplus.name, "pools"), ("red", "chains"):
        check(f"an Event names the quota: {k.warning(name)}", quota in k.warning(name))
    k.endpoints(service, [a])
    expect("the policy's namespace fails closed, and other namespaces and Services go on",
           probes([a], [red, bystander], 80, BLOCKED) + probes([a], [surplus], 8000, BLOCKED) + probes([b], [service], 8000, [a]))
    k.apply(pools=100, chains=100)
    wait_until(lambda: "red.red_ingress" in k.objects("chains"), "the policy's chain", 30)
    expect("both recover when the quotas are raised", probes([a], [surplus], 8000, [b]) + probes([a], [red], 80, [red])
           + probes([a], [red], 81, BLOCKED) + probes([a], [bystander], 81, [bystander]))


def retirement(k, service):
    def remains():
        host = sh(k.lan.hosts[0], "ip route; ip -6 route; nft list ruleset")
        return [[name for name, item in k.objects(kind).items() if item.get("owner")] for kind in KINDS] + [
            text in host for text in ("10.96.0.0/16", "fd00:96::/112", str(service.node_port))]

    assert all(remains()), remains()
    with k.api.changing():
        k.api.token = "revoked"
    k.apply(retired=True)
    check("`retired` removes objects, routes and NodePorts, without the API server", wait_until(lambda: not any(remains()), "the removal", 30))
    check("the operator's objects stay", "pods" in k.objects("bridges") and "gw" in k.objects("routers") and k.lan.calm("n1", "kubernetes"))


def watches(lan):
    with MockCluster(lan, 1) as k:
        a, b = k.pod("a"), k.pod("b")
        service = k.service([b], type="NodePort")
        for pod in a, b:
            k.policy(pod, ingress=ONLY_PORT_80)
        working = probes([a], [service], 8000, [b]) + probes([INTERNET], k.nodes, service.node_port, [b]) + probes([a], [b], 81, BLOCKED)
        expired_watch(k)
        expect("a Service and a policy work", working)
        partial_lists(k, working)
        rotated_token(k)
        unknown_policies(k)
        cluster_policy_api(k)
        quotas(k, service)
        retirement(k, service)
