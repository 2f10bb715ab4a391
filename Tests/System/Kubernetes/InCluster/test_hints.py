"""Traffic distribution: the hints of EndpointSlices steer connections to a node or a zone."""
from expectations import expect_spread
from probes import expect, probes
from workloads import INTERNET


def test_same_zone(k):
    k.set_zones(n1="west", n2="west", n3="east")
    a, b, d = k.pods("abd")
    n1, _, n3 = k.nodes()
    service = k.service([b, d], type="NodePort", trafficDistribution="PreferSameZone")
    expect("pods and nodes use the endpoints of their zone",
           probes([a, n1], [service], 8000, [b]) + probes([d, n3], [service], 8000, [d]), times=4)
    expect("a NodePort uses those of its node's zone",
           probes([INTERNET], [n1], service.node_port, [b]) + probes([INTERNET], [n3], service.node_port, [d]), times=4)
    k.set_zones(n1="east")
    expect("a node follows its zone label", probes([a], [service], 8000, [d]), times=8)
    k.set_zones(n1="north")
    expect_spread("a zone without endpoints uses all", probes([a], [service], 8000, [b, d]))


def test_same_node(k):
    k.set_zones(n1="west", n2="west", n3="east")
    a, b, c, d = k.pods("abcd")
    service = k.service([a, b, d], trafficDistribution="PreferSameNode")
    expect("a pod uses the endpoints of its node", probes([c], [service], 8000, [b]), times=8)
    k.label(b, {service.name: None})
    expect("without one, it uses those of its zone", probes([c], [service], 8000, [a]), times=8)
    k.label(a, {service.name: None})
    expect("and then any", probes([c], [service], 8000, [d]), times=4)


def test_hints_for_other_places(k):
    """The topology mode Auto lends endpoints to other zones. It needs more Nodes than we have, so the test writes the hints."""
    k.set_zones(n1="west", n2="west", n3="east")
    a, b, d = k.pods("abd")
    service = k.service([], selector=None)
    k.endpoints(service, [b, d])

    def set_hints(of_b, of_d):
        for family in service.addresses:
            endpoints = [{"addresses": [pod.addresses[family]], "nodeName": pod.node, "hints": hints} for pod, hints in ((b, of_b), (d, of_d))]
            k.api.patch("endpointslices", f"{service.name}-{family}", {"endpoints": endpoints})

    west, east = ({"forZones": [{"name": zone}]} for zone in ("west", "east"))
    set_hints(east, west)
    expect("the hint counts, not where the endpoint runs", probes([a], [service], 8000, [d]), times=8)
    set_hints(east | {"forNodes": [{"name": "n1"}]}, west | {"forNodes": [{"name": "n2"}]})
    expect("a hint for the node comes before one for its zone", probes([a], [service], 8000, [b]), times=8)
    set_hints(None, west)
    expect_spread("hints are ignored while an endpoint has none", probes([a], [service], 8000, [b, d]))
