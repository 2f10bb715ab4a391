"""Real nodes in tenant mode on the LAN of lan.py. It plays kubelet and Kubernetes' controllers, with the methods of `Workloads`."""
import contextlib
import itertools
import json
import resource

import hosts
from cluster import wait_for
from lan import FAR, ROUTER, host_address
from mock_api import MockAPI
from probes import FAMILIES, Place, Servers, by_family
from testbed import POD_NETWORKS, SERVICE_NETWORKS, run
from workloads import INTERNET, PORTS, Service, both_protocols


def netns(place):
    return f"/proc/{place.process.pid}/ns/net"


class MockCluster(contextlib.ExitStack):
    def __init__(self, lan, count):
        super().__init__()
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        lan.build(count, far_serves=False)
        self.lan, self.running, self.numbers = lan, {}, itertools.count(1)
        self.servers, self.api = Servers(self), MockAPI(Place("router", netns(lan.router), ROUTER), lan.directory)
        # The far server plays the outside host of the scenes, which serve there themselves.
        INTERNET.netns, INTERNET.addresses = netns(lan.far), FAR
        self.nodes = [Place(f"n{n}", netns(host), {family: host_address(n, family) for family in FAMILIES}, f"n{n}")
                      for n, host in enumerate(lan.hosts, 1)]
        for node in self.nodes:
            self.create("nodes", node.name, status={"addresses": [{"type": "InternalIP", "address": one} for one in node.addresses.values()]})
        self.apply()

    def apply(self, retired=False, **limits):
        self.lan.apply({"tenants": {"k8s": {
            "kubernetes": {
                "kubeconfig": str(self.api.kubeconfig), "bridge": "pods", "serviceNetworks": SERVICE_NETWORKS, "hostPorts": ["30000-32767"],
                "externalAddresses": ["203.0.113.0/28", "2001:db8:113::/124"], "retired": retired,
                "loadBalancerAddresses": ["192.0.2.100-192.0.2.110", "2001:db8:2::100-2001:db8:2::110"]},
            "bridges": {"pods": {"subnet": POD_NETWORKS}}, "limits": limits,
            "routers": {"gw": {"links": [{"bridge": "pods"}], "outside": "hosts", "reach": ["192.0.2.0/29", "2001:db8:2::/125"]}}}}})

    def objects(self, kind):
        status, reply = self.lan.get("n1", f"/v1/{kind}?tenant=k8s")
        assert status == 200, f"listing {kind}: {reply}"
        return {item["name"].split("/")[-1]: item for item in reply["items"]}

    def create(self, kind, name, namespace="default", labels=None, **body):
        return self.api.create(kind, {"metadata": {"name": name, "labels": labels or {}}, **body}, namespace)

    def node(self, name):
        return next(node for node in self.nodes if node.name == name)

    def pods(self, names):
        return [self.running[name] for name in names]

    def pod(self, name, namespace="default", node="n1", port=80):
        """Schedules a pod with the label `name`, connects it as a runtime does, and serves at its PORTS."""
        if not self.api.get("namespaces", namespace):
            self.create("namespaces", namespace, labels={"kubernetes.io/metadata.name": namespace})
        ports = both_protocols(containerPort=port)
        item = self.create("pods", name, namespace, {"name": name}, spec={"nodeName": node, "containers": [{"ports": ports}]})
        sandbox = self.lan.places[name] = hosts.Place()
        sandbox.run("sysctl", "-q", "net.ipv4.icmp_ratemask=0", "net.ipv6.icmp.ratelimit=0")
        configuration = {"cniVersion": "1.0.0", "name": "pods", "type": "selvage", "bridge": "k8s/pods", "kubernetes": True,
                         "socket": self.lan.socket(node)}
        command = self.lan.places[node].command(
            "env", "CNI_COMMAND=ADD", f"CNI_CONTAINERID={name}", "CNI_IFNAME=eth0", f"CNI_NETNS={netns(sandbox)}",
            f"CNI_ARGS=K8S_POD_NAMESPACE={namespace};K8S_POD_NAME={name};K8S_POD_UID={item['metadata']['uid']}", self.lan.binary)
        result = json.loads(wait_for(lambda: run(*command, stdin=json.dumps(configuration)), 30, f"the start of pod {name}"))
        pod = self.running[name] = Place(name, netns(sandbox), by_family(entry["address"].split("/")[0] for entry in result["ips"]), node)
        pod.namespace, pod.ports, pod.mac = namespace, ports, result["interfaces"][-1]["mac"]
        self.servers.add(pod, *PORTS)
        return pod

    def service(self, places, namespace="default", selector=None, ports=None, **spec):
        """A dual-stack Service, by default from TCP and UDP port 8000 to port 80. A selector names one pod."""
        number, ports = next(self.numbers), ports or both_protocols(port=8000, targetPort=80)
        if "type" in spec:
            ports = [entry | {"nodePort": 30000 + number * 10 + entry["port"] % 10} for entry in ports]
        spec |= {"clusterIPs": [f"10.96.0.{number}", f"fd00:96::{number}"], "ports": ports}
        service = Service(self.create("services", f"service-{number}", namespace, spec=spec))
        self.endpoints(service, self.pods([selector["name"]]) if selector else places, namespace)
        return service

    def endpoints(self, service, places, namespace="default"):
        ports = [{"name": entry["name"], "protocol": entry["protocol"], "port": entry["targetPort"]} for entry in service.spec["ports"]]
        for family in FAMILIES:
            self.create("endpointslices", f"{service.name}-{family}", namespace, {"kubernetes.io/service-name": service.name}, ports=ports,
                        addressType=f"IPv{family}", endpoints=[{"addresses": [one.addresses[family]], "nodeName": one.node} for one in places])

    def policy(self, pod, **rules):
        """Creates or replaces the policy with a pod's name. It isolates the pod in the directions that are given."""
        spec = {"podSelector": {"matchLabels": {"name": pod.name}}, "policyTypes": [direction.title() for direction in rules]}
        self.create("networkpolicies", pod.name, pod.namespace, spec=spec | rules)

    def clear(self, *kinds):
        for kind in kinds:
            for namespace, name in list(self.api.objects[kind]):
                self.api.delete(kind, name, namespace)

    def warning(self, name):
        return wait_for(lambda: next(event["message"] for event in self.api.events if event["involvedObject"]["name"] == name),
                        30, f"an Event about {name}")
