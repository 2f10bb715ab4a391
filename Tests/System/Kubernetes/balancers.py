"""Creates LoadBalancer Services."""
from networks import BALANCER_RANGES
from probes import FAMILIES
from testbed import run, until
from workloads import at


def balancer(k, pods, number=9, **spec):
    """A Service and its LoadBalancer addresses. With kube-proxy, these end in `number`."""
    if k.testbed.mode == "helm" and "loadBalancer" not in run("helm", "get", "values", "selvage", "-n", "kube-system"):
        k.testbed.helm_upgrade(f"loadBalancer.addresses={{{','.join(BALANCER_RANGES)}}}")
    service = k.service(pods, type="LoadBalancer", **spec)
    if k.testbed.mode == "peer":
        # kube-proxy neither assigns nor announces addresses.
        ingress = [{"ip": f"203.0.113.{number}"}, {"ip": f"2001:db8:113::{number}"}]
        k.api.patch("services", f"{service.name}/status", {"status": {"loadBalancer": {"ingress": ingress}}})
        k.route(assigned(k, service), pods[0].node)
    until(lambda: len(assigned(k, service).addresses) == len(FAMILIES), f"the assignment of both addresses to {service.name}", 60)
    return service, assigned(k, service)


def assigned(k, service):
    return at(*(entry["ip"] for entry in k.api.get("services", service.name)["status"]["loadBalancer"].get("ingress", [])))
