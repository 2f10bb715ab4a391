"""Real nodes in tenant mode on the LAN of harness/lan.py. It plays kubelet and Kubernetes' controllers, with the methods of `Workloads`."""
import contextlib
import itertools
import json
import resource

import hosts
from api import CNP, CRDS
from cluster_policies import CRD
from harness.lan import FAR, ROUTER, host_address
from harness.waiting import wait_until
from mock_api import MockAPI
from probes import FAMILIES, Place, Servers, by_family
from testbed import POD_NETWORKS, SERVICE_NETWORKS, run
from workloads import INTERNET, PORTS, Service, at, both_protocols


def netns(place):
    return f"/proc/{place.process.pid}/ns/net"


class MockCluster(contextlib.ExitStack):
    def __init__(self, lan, count, has_intermediate_ca=False, **settings):
        """The settings are further keys of the manifest's `kubernetes`."""
        super().__init__()
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        lan.build(count, far_serves=False)
        self.lan, self.running, self.numbers, self.settings = lan, {}, itertools.count(1), settings
        self.servers, self.api = Servers(self), MockAPI(Place("router", netns(lan.router), ROUTER), lan.directory, has_intermediate_ca)
        # The far server plays the outside host of the tests, which serve there themselves.
        INTERNET.netns, INTERNET.addresses = netns(lan.far), FAR
        self.nodes = [Place(f"n{n}", netns(host), {family: host_address(n, family) for family in FAMILIES}, f"n{n}")
                      for n, host in enumerate(lan.hosts, 1)]
        self.callback(self.api.shutdown)
        for node in self.nodes:
            self.create("nodes", node.name, labels={"kubernetes.io/hostname": node.name},
                        status={"addresses": [{"type": "InternalIP", "address": one} for one in node.addresses.values()]})
        self.apply()

    def apply(self, retired=False, **limits):
        reach = [] if self.settings.get("dedicatedHosts") else ["192.0.2.0/29", "2001:db8:2::/125"]
        self.lan.apply({"tenants": {"k8s": {
            "kubernetes": {
                "kubeconfig": str(self.api.kubeconfig), "bridge": "pods", "serviceNetworks": SERVICE_NETWORKS, "hostPorts": ["30000-32767", 53, 8080],
                "externalAddresses": ["203.0.113.0/28", "2001:db8:113::/124"], "retired": retired,
                "loadBalancerAddresses": ["192.0.2.100-192.0.2.110", "2001:db8:2::100-2001:db8:2::110"]} | self.settings,
            "bridges": {"pods": {"subnet": POD_NETWORKS}}, "limits": limits,
            "routers": {"gw": {"links": [{"bridge": "pods"}], "outside": "hosts", "reach": reach}}}}})

    def objects(self, kind):
        status, reply = self.lan.get("n1", f"/v1/{kind}?tenant=k8s")
        assert status == 200, f"listing {kind}: {reply}"
        return {item["name"].split("/")[-1]: item for item in reply["items"]}

    def create(self, kind, name, namespace="default", labels=None, annotations=None, **body):
        return self.api.create(kind, {"metadata": {"name": name, "labels": labels or {}, "annotations": annotations or {}}, **body}, namespace)

    def node(self, name):
        return next(node for node in self.nodes if node.name == name)

    def pods(self, names):
        return [self.running[name] for name in names]

    def schedule(self, name, namespace="default", node="n1", port=80, annotations=None):
        """Creates a Pod with the label `name`."""
        if not self.api.get("namespaces", namespace):
            self.create("namespaces", namespace, labels={"kubernetes.io/metadata.name": namespace})
        spec = {"nodeName": node, "containers": [{"ports": both_protocols(containerPort=port)}]}
        return self.create("pods", name, namespace, {"name": name}, annotations, spec=spec)

    def plugin(self, verb, node, *variables, **configuration):
        configuration = {"cniVersion": "1.1.0", "name": "pods", "type": "selvage", "bridge": "k8s/pods", "kubernetes": True,
                         "socket": self.lan.socket(node)} | configuration
        command = self.lan.places[node].command("env", f"CNI_COMMAND={verb}", *variables, self.lan.binary)
        return run(*command, stdin=json.dumps(configuration))

    def connect(self, item, node, sends_uid=True, **runtime):
        """Calls the plugin once, as the runtime of a node does."""
        name, namespace, uid = (item["metadata"][key] for key in ("name", "namespace", "uid"))
        if name not in self.lan.places:
            self.lan.places[name] = hosts.Place()
            self.lan.places[name].run("sysctl", "-q", "net.ipv4.icmp_ratemask=0", "net.ipv6.icmp.ratelimit=0")
        arguments = f"K8S_POD_NAMESPACE={namespace};K8S_POD_NAME={name}" + (f";K8S_POD_UID={uid}" if sends_uid else "")
        return json.loads(self.plugin("ADD", node, f"CNI_CONTAINERID={name}", "CNI_IFNAME=eth0", f"CNI_ARGS={arguments}",
                                      f"CNI_NETNS={netns(self.lan.places[name])}", runtimeConfig=runtime))

    def pod(self, name, namespace="default", node="n1", port=80, annotations=None, **options):
        """Schedules a pod, connects it, and serves at its PORTS."""
        item = self.schedule(name, namespace, node, port, annotations)
        result = wait_until(lambda: self.connect(item, node, **options), f"the start of pod {name}", 30)
        sandbox, ports = self.lan.places[name], both_protocols(containerPort=port)
        pod = self.running[name] = Place(name, netns(sandbox), by_family(entry["address"].split("/")[0] for entry in result["ips"]), node)
        pod.namespace, pod.ports, pod.mac = namespace, ports, result["interfaces"][-1]["mac"]
        self.servers.add(pod, *PORTS)
        return pod

    def service(self, places, namespace="default", selector=None, ports=None, annotations=None, **spec):
        """A dual-stack Service, by default from TCP and UDP port 8000 to port 80. A selector names one pod."""
        number, ports = next(self.numbers), ports or both_protocols(port=8000, targetPort=80)
        if "type" in spec:
            ports = [entry | {"nodePort": 30000 + number * 10 + entry["port"] % 10} for entry in ports]
        spec |= {"clusterIPs": [f"10.96.0.{number}", f"fd00:96::{number}"], "ports": ports}
        service = Service(self.create("services", f"service-{number}", namespace, annotations=annotations, spec=spec))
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

    def install_crd(self):
        self.api.create(CRDS, CRD)

    def cluster_policy(self, spec, name):
        self.create(CNP, name, spec=spec)

    def clear(self, *kinds):
        for kind in kinds:
            for namespace, name in list(self.api.objects[kind]):
                self.api.delete(kind, name, namespace)

    def events(self, name, kind):
        return [event["message"] for event in self.api.events if (event["involvedObject"]["name"], event["type"]) == (name, kind)]

    def warning(self, name):
        return wait_until(lambda: self.events(name, "Warning"), f"an Event about {name}", 30)[0]

    def balancer(self, service):
        """Waits for a Service's addresses in both families."""
        def assigned():
            return self.api.get("services", service.name).get("status", {}).get("loadBalancer", {}).get("ingress", [])
        wait_until(lambda: len(assigned()) == len(FAMILIES), f"the addresses of {service.name}", 30)
        return at(*(entry["ip"] for entry in assigned()))
