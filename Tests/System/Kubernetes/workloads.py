"""The pods, Services, policies and VMs of one test."""
import contextlib
import json
import subprocess
import types
import uuid
from pathlib import Path

from api import CNP, CRDS, is_ready
from cluster_policies import CRD, TYPE
from probes import PROTOCOLS, Place, Servers, by_family
from testbed import NODES, SOCKET, node_addresses, run, until

PORTS = (80, 81, 82)
# Starting a pod is expensive, so tests share these. Each has a namespace, a node, and the number of its named ports.
SHARED_PODS = {"a": ("default", "n1", 80), "b": ("default", "n2", 80), "c": ("default", "n2", 81), "d": ("default", "n3", 81),
               "e": ("red", "n1", 82), "f": ("blue", "n3", 80)}
TEMPORARY = {"temporary": "true"}
LAN = Place("lan", "/proc/1/ns/net", {4: "192.0.2.254", 6: "2001:db8::fe"}, binds=True)
INTERNET = Place("internet", "/proc/1/ns/net", {4: "198.51.100.1", 6: "2001:db8:1::1"}, binds=True)


def unique(prefix):
    return f"{prefix}-{uuid.uuid4().hex[:6]}"


def at(*addresses):
    """A target for probes."""
    return types.SimpleNamespace(addresses=by_family(addresses))


def selecting(**labels):
    return {"podSelector": {"matchLabels": labels}}


def pod_spec(container=None, **spec):
    # The variable identifies the pod's process.
    uid = {"name": "POD_UID", "valueFrom": {"fieldRef": {"fieldPath": "metadata.uid"}}}
    main = {"name": "main", "image": "localhost/tiny", "imagePullPolicy": "Never", "env": [uid]}
    return {"containers": [main | (container or {})], "automountServiceAccountToken": False, "enableServiceLinks": False,
            "terminationGracePeriodSeconds": 1, "tolerations": [{"operator": "Exists"}]} | spec


def both_protocols(prefix="web", **fields):
    return [{"name": f"{prefix}-{protocol.lower()}", "protocol": protocol, **fields} for protocol in PROTOCOLS]


class Pod(Place):
    def __init__(self, item, pid):
        addresses = by_family(entry["ip"] for entry in item["status"]["podIPs"])
        super().__init__(item["metadata"]["name"], f"/proc/{pid}/ns/net", addresses, item["spec"]["nodeName"])
        self.namespace, self.pid = item["metadata"]["namespace"], pid
        self.ports = item["spec"]["containers"][0].get("ports", [])
        assert len(addresses) == 2, f"pod {self} isn't dual-stack: {addresses}"


class Service:
    def __init__(self, item):
        self.name, self.spec = item["metadata"]["name"], item["spec"]
        self.addresses = by_family(self.spec.get("clusterIPs", []))
        self.node_port = self.spec["ports"][0].get("nodePort")


class Workloads(contextlib.ExitStack):
    """What a test gets. Its callbacks run when the test ends. Its Kubernetes objects stay for inspection until the next begins."""

    def __init__(self, testbed):
        super().__init__()
        self.testbed, self.api = testbed, testbed.api
        custom = [CNP] if self.api.list(CRDS, fields=f"metadata.name={CRD['metadata']['name']}") else []
        for resource in *custom, "deployments", "replicasets", "networkpolicies", "services", "endpointslices", "pods":
            for item in self.api.list(resource, labels="temporary"):
                self.api.delete(resource, item["metadata"]["name"], item["metadata"].get("namespace"), gracePeriodSeconds=0)
        self.servers = Servers(self)

    def node(self, name):
        return Place(name, f"/proc/{self.testbed.pid(name)}/ns/net", node_addresses(name), name)

    def nodes(self):
        return [self.node(name) for name in NODES]

    def set_zones(self, **zones):
        """Labels Nodes with availability zones until the test ends."""
        def label(node, zone):
            self.api.patch("nodes", node, {"metadata": {"labels": {"topology.kubernetes.io/zone": zone}}})

        for node, zone in zones.items():
            label(node, zone)
            self.callback(label, node, None)

    def create(self, resource, name, namespace="default", labels=None, annotations=None, **body):
        metadata = {"name": name, "labels": TEMPORARY | (labels or {}), "annotations": annotations}
        return self.api.create(resource, {"metadata": metadata, **body}, namespace)

    def pods(self, names):
        """Shared pods by their letters, each with only the label `name`."""
        for name in names:
            namespace, node, port = SHARED_PODS[name]
            self.api.ensure("namespaces", {"metadata": {"name": namespace}})
            self.api.ensure("serviceaccounts", {"metadata": {"name": "default"}}, namespace)
            spec = pod_spec({"ports": both_protocols(containerPort=port)}, nodeName=node)
            self.api.ensure("pods", {"metadata": {"name": name}, "spec": spec}, namespace)
            self.api.set_labels("pods", name, {"name": name}, namespace)
        return [self.running(name, SHARED_PODS[name][0]) for name in names]

    def create_pod(self, node, name=None, labels=None, annotations=None, **spec):
        name = name or unique("pod")
        self.create("pods", name, labels=labels, annotations=annotations, spec=pod_spec(nodeName=node, **spec))
        return name

    def pod(self, node, **options):
        return self.running(self.create_pod(node, **options))

    def running(self, name, namespace="default"):
        """Waits for a pod, and serves at its PORTS. After a reboot, call this again."""
        def find():
            item = self.api.get("pods", name, namespace)
            for pid in sorted(self.testbed.processes(item["spec"]["nodeName"])) if is_ready(item) else ():
                with contextlib.suppress(FileNotFoundError, ProcessLookupError, PermissionError):
                    if f"POD_UID={item['metadata']['uid']}".encode() in Path(f"/proc/{pid}/environ").read_bytes():
                        pod = Pod(item, pid)
                        # Fails while the status has the addresses of a former sandbox.
                        self.servers.add(pod, *PORTS)
                        return pod
            return None
        return until(find, f"the start of pod {namespace}/{name}")

    def label(self, pod, labels):
        self.api.patch("pods", pod.name, {"metadata": {"labels": labels}}, pod.namespace)

    def service(self, pods, namespace="default", name=None, **spec):
        """A dual-stack Service that leads TCP and UDP port 8000 to port 80. It selects the label NAME=endpoint."""
        name = name or unique("service")
        for pod in pods:
            self.label(pod, {name: "endpoint"})
        usual = {"selector": {name: "endpoint"}, "ipFamilyPolicy": "RequireDualStack", "ports": both_protocols(port=8000, targetPort=80)}
        return Service(self.create("services", name, namespace, spec=usual | spec))

    def endpoints(self, service, places, suffix="", **conditions):
        """Creates or replaces EndpointSlices of a Service without a selector."""
        for family in service.addresses:
            name = f"{service.name}-{family}{suffix}"
            body = {"metadata": {"name": name, "labels": TEMPORARY | {"kubernetes.io/service-name": service.name}},
                    "addressType": f"IPv{family}", "ports": both_protocols(port=80),
                    "endpoints": [{"addresses": [place.addresses[family]], "conditions": conditions} for place in places]}
            self.api.ensure("endpointslices", body)
            self.api.patch("endpointslices", name, body)

    def policy(self, selector, **rules):
        """Isolates the selected pods in the directions that are given: `ingress`, `egress` or both."""
        name = unique("policy")
        self.create("networkpolicies", name, spec=selector | rules | {"policyTypes": [direction.title() for direction in rules]})
        return name

    def install_crd(self):
        """Makes the API server serve ClusterNetworkPolicies. The CRD stays for later tests."""
        self.api.ensure(CRDS, CRD)
        until(lambda: self.api.list(CNP) is not None, "the start of the ClusterNetworkPolicy API")

    def cluster_policy(self, spec, name=None):
        name = name or unique("cluster-policy")
        self.create(CNP, name, spec=spec, **TYPE)
        return name

    def warning(self, name, text=""):
        """Waits for a Warning Event about an object that contains a text, and returns its message."""
        def find():
            events = self.api.list("events", fields=f"type=Warning,involvedObject.name={name}")
            # Kubernetes' endpoint controllers report their own write conflicts.
            return next(event["message"] for event in events
                        if text in event["message"] and not event["source"].get("component", "").startswith("endpoint"))
        return until(find, f"a Warning Event about {name}", 60)

    def route(self, target, node):
        """Makes the LAN's router send a target's addresses to a node."""
        for family, address in target.addresses.items():
            run("ip", "route", "replace", address, "via", node_addresses(node)[family])
            self.callback(run, "ip", f"-{family}", "route", "flush", address)

    def vm(self, node, bridge="pods", addresses=()):
        """A namespace at an ordinary port of the tenant, of which Kubernetes knows nothing."""
        name = unique("vm")
        holder = self.enter_context(subprocess.Popen(["unshare", "--net", "sh", "-c", "ip link set lo up; echo; exec cat"],
                                                     stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        holder.stdout.readline()
        netns = f"/proc/{holder.pid}/ns/net"
        configuration = {"cniVersion": "1.0.0", "name": "vms", "type": "selvage", "bridge": f"{self.testbed.tenant}/{bridge}",
                         "socket": SOCKET, "runtimeConfig": {"ips": list(addresses)}}

        def plugin(verb):
            return self.testbed.on(node, "env", f"CNI_COMMAND={verb}", f"CNI_CONTAINERID={name}", "CNI_IFNAME=eth0", f"CNI_NETNS={netns}",
                                   "selvage", stdin=json.dumps(configuration))
        result = json.loads(plugin("ADD"))
        self.callback(plugin, "DEL")
        place = Place(name, netns, by_family(entry["address"].split("/")[0] for entry in result["ips"]), node)
        self.servers.add(place, *PORTS)
        return place
