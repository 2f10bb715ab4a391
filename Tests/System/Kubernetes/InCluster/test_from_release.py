"""`helm upgrade` from the last release."""
import shutil

from balancers import assigned, balancer
from chart import helm, undisturbed
from networks import BALANCER_RANGES, CHART
from probes import ask, expect, probes
from pytest import mark
from testbed import until
from workloads import INTERNET, both_protocols


@mark.modes("release")
def test_upgrade_breaks_no_connection(k):
    def values(*settings):
        helm("upgrade", "selvage", CHART, "--reset-then-reuse-values", *(f"--set={setting}" for setting in settings))
        k.testbed.wait_rolled_out()

    helm("upgrade", "selvage", k.testbed.work / "Packaging/helm/selvage", "--reuse-values", f"--set=loadBalancer.addresses={{{','.join(BALANCER_RANGES)}}}")
    k.set_zones(n1="west", n2="west", n3="east")
    pods = a, b, d = k.pods("abd")
    n1, n2, _ = k.nodes()
    for server in INTERNET, n1, n2:
        k.servers.add(server, 80)
    agent = k.pod("n2", container={"ports": both_protocols(containerPort=80, hostPort=8080)})
    service, _ = balancer(k, [d])
    k.api.patch("services", service.name, {"metadata": {"annotations": {"metallb.io/loadBalancerIPs": "192.0.2.109"}}})
    until(lambda: assigned(k, service).addresses.get(4) == "192.0.2.109", "the pinned address")
    front = assigned(k, service)
    _, ranged = balancer(k, [d], loadBalancerSourceRanges=["198.19.0.0/16", "fdc0:5e1f:a9e0:1::/112"])
    zonal = k.service([b, d], trafficDistribution="PreferSameZone")
    batch = (probes([a, b, n2, INTERNET], [n2], 8080, [agent]) + probes([a, b, n2, INTERNET], [n2], service.node_port, [d])
             + probes([b, n2, INTERNET], [front], 8000, [d]) + probes([n2], [ranged], 8000, [d])
             + probes([b], [n1], 80, [n1]) + probes([b], [n2], 80, [n2]) + probes([a], [zonal], 8000, [b]))
    expect("all paths work", batch)
    connections = {probe: k.enter_context(probe.client.connect(probe.address, probe.port, seconds=5)) for probe in batch if probe.protocol == "TCP"}

    def broken():
        return [str(probe) for probe, connection in connections.items() if not probe.accepts(ask(connection))]

    assert broken() == []
    k.testbed.import_image(shutil.copy(k.testbed.work / "current-image", k.testbed.work / "selvage.tar"))
    with undisturbed(k, "the upgrade", pods, 20):
        values()
        assert broken() == []
        values("finishUpgradeAfter=1s")
        expect("a pod still keeps its address at its node", probes([b], [n2], 80, [n2], keeps_address=True))
        expect("and zone hints still apply", probes([a], [zonal], 8000, [b]), times=8)
    assert broken() == []
    expect("new connections work", batch)
    assert assigned(k, service) == front
    until(lambda: not any(k.testbed.selvage.status(node.name)["alarms"] for node in k.nodes()), "the end of all alarms")
