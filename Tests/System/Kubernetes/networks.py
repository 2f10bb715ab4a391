"""The ways in which a test cluster gets its network."""
import json
import os
import shutil
import urllib.request
from pathlib import Path

import guide
import yaml
from api import CNP, CNP_GROUP, SERVER, path
from cluster import CRASHES, Cluster
from images import with_binary, with_other_architecture
from kubeadm import KubeadmTestbed
from testbed import (
    NODES,
    POD_NETWORKS,
    ROOT,
    SERVICE_NETWORKS,
    SOCKET,
    Testbed,
    is_running,
    node_addresses,
    run,
    until,
)

CHART = ROOT / "Packaging/helm/selvage"
IMAGE = ROOT / ".build/image/selvage.tar"
# On the loopback interface of the nodes' router.
REGISTRY = "198.51.100.2:5000"
BALANCER_RANGES = ["192.0.2.100-192.0.2.110", "2001:db8::100-2001:db8::110"]


def write_conflist(testbed, node, *plugins):
    testbed.file(node, "/etc/cni/net.d/pods.conflist").write_text(json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": plugins}))


class Peer(Testbed):
    """kube-proxy and the bridge plugin, over VXLAN. A check that fails here is wrong. Nothing enforces policies."""
    mode = "peer"

    def install(self, *_):
        self.wait_ready()

    def start_network(self, node):
        n = node[1:]
        for plugin in "bridge", "host-local", "portmap":
            shutil.copy(f"/usr/lib/cni/{plugin}", self.file(node, "/opt/cni/bin"))
        ranges = [[{"subnet": f"10.244.{n}.0/24"}], [{"subnet": f"fd00:244:0:{n}::/64"}]]
        write_conflist(
            self, node,
            {"type": "bridge", "isDefaultGateway": True, "hairpinMode": True, "mtu": 1450, "ipam": {"type": "host-local", "ranges": ranges}},
            {"type": "portmap", "capabilities": {"portMappings": True}})
        self.on(node, "sh", "-ec", f"""
            sysctl -qw net.ipv4.icmp_ratemask=0 net.ipv6.icmp.ratelimit=0
            ip link add overlay address 02:00:00:00:01:0{n} up type vxlan id 1 dstport 4789 dev eth0
            ip address add 10.244.0.{n}/24 dev overlay; ip address add fd00:244::{n}/64 dev overlay
            for m in {" ".join(other[1:] for other in NODES if other != node)}; do
                bridge fdb append 00:00:00:00:00:00 dev overlay dst 192.0.2.$m
                ip route add 10.244.$m.0/24 via 10.244.0.$m; ip route add fd00:244:0:$m::/64 via fd00:244::$m
            done
            nft 'table inet egress {{ chain out {{ type nat hook postrouting priority 101
                ip saddr 10.244.0.0/16 ip daddr != 10.244.0.0/16 masquerade
                ip6 saddr fd00:244::/48 ip6 daddr != {{ fd00:244::/48, ff00::/8 }} masquerade; }}; }}'""")
        # The size of the conntrack table is a setting of the whole computer.
        self.start(node, "kube-proxy", f"--kubeconfig={self.kubeconfig}", "--proxy-mode=nftables", "--conntrack-max-per-core=0",
                   "--oom-score-adj=0", "--cluster-cidr=10.244.0.0/16,fd00:244::/48")

    def assert_no_crash(self):
        for node in self.powered():
            assert is_running(self.pid(node, "kube-proxy")), f"kube-proxy on {node} has exited"


class SelvageClient(Cluster):
    """The command and the API of the Selvage nodes."""

    def __init__(self, testbed):
        super().__init__("selvage", testbed.work)
        self.testbed = testbed

    def socket(self, name):
        return str(self.testbed.file(name, SOCKET))

    def objects(self, kind):
        """The objects of Kubernetes' tenant, by name."""
        status, reply = self.get("n1", f"/v1/{kind}?tenant={self.testbed.tenant}")
        assert status == 200, f"listing {kind}: {reply}"
        return {item["name"]: item for item in reply["items"]}

    def metric(self, node, name):
        lines = self.get(node, "/metrics")[1].decode().splitlines()
        return next(float(line.split()[-1]) for line in lines if line.startswith(f"{name} "))


class WithSelvage(Testbed):
    def __init__(self):
        super().__init__()
        self.selvage = SelvageClient(self)

    def copy_binary(self, binary):
        """Copies, so that a build doesn't change a running cluster."""
        os.replace(shutil.copy(binary, self.work / "selvage"), self.work / "bin/selvage")


class Helm(WithSelvage):
    """The image and the chart, as a user installs them."""
    mode, tenant = "helm", "kubernetes"

    def install(self, binary, image=IMAGE, values=()):
        self.copy_binary(binary)
        self.import_image(shutil.copy(image, self.work / "selvage.tar"))
        self.helm_install(*values)

    def helm_install(self, *values, chart=CHART, waits=True):
        run("helm", "install", "selvage", chart, "-n", "kube-system", "--set", f"apiServer=https://{SERVER}",
            "--set", f"podNetworks={{{','.join(POD_NETWORKS)}}}", *(f"--set={value}" for value in values))
        if waits:
            self.wait_rolled_out()
            self.wait_ready()

    def helm_upgrade(self, *values):
        run("helm", "upgrade", "selvage", CHART, "-n", "kube-system", "--reuse-values", *(f"--set={value}" for value in values))
        self.wait_rolled_out()

    def wait_rolled_out(self):
        def is_done():
            daemons = self.api.get("daemonsets", "selvage", "kube-system")
            status = daemons["status"]
            counts = {status.get("updatedNumberScheduled"), status.get("numberAvailable"), len(self.selvage_pods())}
            return status.get("observedGeneration") == daemons["metadata"]["generation"] and counts == {len(NODES)}
        until(is_done, "the rollout of the DaemonSet", 300)

    def selvage_pods(self):
        return self.api.list("pods", "kube-system", labels="app.kubernetes.io/name=selvage")

    def start_network(self, node):
        """kubelet starts Selvage."""

    def assert_no_crash(self):
        for log in self.work.glob("n?/log/pods/kube-system_selvage*/*/*.log"):
            assert "Fatal error" not in log.read_text(errors="replace"), f"Selvage has crashed: see {log}"
        for pod in self.selvage_pods():
            for container in pod["status"].get("containerStatuses", []):
                status = container["lastState"].get("terminated", {}).get("exitCode", 0)
                assert status - 128 not in CRASHES, f"Selvage on {pod['spec']['nodeName']} has crashed with exit status {status}"


class Release(Helm):
    """The chart and the binary of a release, for tests of the upgrade."""
    mode = "release"

    def install(self, binary, image=IMAGE, values=()):
        commit = dict(line.split()[:2] for line in (ROOT / "RELEASES").read_text().splitlines())[run(binary, "--version")]
        run("sh", "-ec", 'git -c safe.directory="$0" -C "$0" archive "$1" Packaging/helm | tar -x -C "$2"', ROOT, commit, self.work)
        self.copy_binary(binary)
        self.import_image(with_binary(image, binary, self.work / "released.tar"))
        self.helm_install(*values, chart=self.work / "Packaging/helm/selvage")


class Published(Helm):
    """The chart and the image as the release workflow publishes them. Helm and the nodes pull both from a registry."""
    mode = "published"

    def __init__(self):
        super().__init__()
        # For Helm, podman and containerd. The registry has the certificate of the API server.
        os.environ["SSL_CERT_FILE"] = str(self.work / "crt")

    def install(self, binary, image=IMAGE, values=()):
        self.copy_binary(binary)
        version = run(binary, "--version")
        self.start_registry()
        # Hides this computer's own images from podman.
        run("mount", "--mkdir", "-t", "tmpfs", "none", "/var/lib/containers")
        archives = with_other_architecture(image, self.work / "other.oci"), image
        # Twice, as when a release job is repeated.
        for _ in range(2):
            run("env", "STORAGE_DRIVER=vfs", ROOT / "Packaging/push-release", f"{REGISTRY}/owner", version, *archives)
        self.helm_install(*values, chart=f"oci://{REGISTRY}/owner/charts/selvage")

    def start_registry(self):
        run("ip", "address", "add", REGISTRY.partition(":")[0], "dev", "lo")
        configuration = self.work / "registry.yaml"
        configuration.write_text(json.dumps({
            "version": "0.1", "storage": {"filesystem": {"rootdirectory": f"{self.work}/registry"}},
            "http": {"addr": REGISTRY, "tls": {"certificate": f"{self.work}/crt", "key": f"{self.work}/key"}}}))
        self.spawn("n1", "registry", ["docker-registry", "serve", configuration])
        until(lambda: urllib.request.urlopen(f"https://{REGISTRY}/v2/"), "the start of the registry")


class Kubeadm(KubeadmTestbed, Helm):
    """A kubeadm cluster, on which the commands of the installation guide install the chart."""
    mode, families = "kubeadm", (4, 6)

    def helm_install(self, *values: str) -> None:
        server = yaml.safe_load(self.kubeconfig.read_text())["clusters"][0]["cluster"]["server"]
        guide.follow("helm install", {
            "cd /usr/share/doc/selvage": "cd .", f"https://{SERVER}": server,
            ",".join(POD_NETWORKS): ",".join(self.in_family_order(POD_NETWORKS))})
        if values:
            self.helm_upgrade(*values)
        self.wait_rolled_out()
        run("kubectl", "-n", "kube-system", "rollout", "status", "deployment/coredns", "--timeout=5m")


class KubeadmIPv6(Kubeadm):
    mode, families = "kubeadm-ipv6", (6, 4)


class Tenant(WithSelvage):
    """An existing Selvage cluster that serves Kubernetes as one tenant, with the least RBAC rights."""
    mode, tenant = "tenant", "k8s"

    def install(self, binary, *_):
        self.copy_binary(binary)
        kubeconfig = self.kubeconfig_with(self.create_account())
        for node in NODES:
            self.file(node, "/etc/selvage").mkdir(exist_ok=True)
            self.file(node, "/etc/selvage/k8s.conf").write_text(kubeconfig)
            self.file(node, "/opt/cni/bin/selvage").symlink_to(self.work / "bin/selvage")
            write_conflist(self, node, {"type": "selvage", "bridge": "k8s/pods", "kubernetes": True, "socket": SOCKET,
                                        "capabilities": {"portMappings": True}})
            verb = ["init"] if node == "n1" else ["join", until(lambda: self.selvage.ask("n1", "cluster", "token"), "a join token")]
            self.on(node, "selvage", "cluster", *verb, "--name", node, "--address", node_addresses(node)[4])
            self.start_network(node)
        until(lambda: list(self.selvage.roles("n1").values()) == ["voter"] * len(NODES), "the promotion of all voters")
        self.apply()
        self.wait_ready()

    def create_account(self):
        watched = {"": ["pods", "services", "namespaces", "nodes"], "discovery.k8s.io": ["endpointslices"],
                   "networking.k8s.io": ["networkpolicies"], CNP_GROUP: [CNP]}
        rules = [{"apiGroups": [group], "resources": resources, "verbs": ["get", "list", "watch"]} for group, resources in watched.items()]
        rules += [{"apiGroups": [""], "resources": ["services/status"], "verbs": ["patch"]},
                  {"apiGroups": [""], "resources": ["events"], "verbs": ["create"]}]
        named = {"metadata": {"name": "selvage"}}
        self.api.create("serviceaccounts", named, "kube-system")
        self.api.create("clusterroles", named | {"rules": rules})
        self.api.create("clusterrolebindings", named | {
            "roleRef": {"kind": "ClusterRole", "name": "selvage"},
            "subjects": [{"kind": "ServiceAccount", "name": "selvage", "namespace": "kube-system"}]})
        target = path("serviceaccounts", "kube-system", "selvage/token")
        return self.api.request("POST", target, {"spec": {"expirationSeconds": 30 * 86400}})["status"]["token"]

    def manifest(self):
        return {
            "kubernetes": {
                "kubeconfig": "/etc/selvage/k8s.conf", "bridge": "pods", "hosts": NODES, "serviceNetworks": SERVICE_NETWORKS,
                "hostPorts": ["30000-32767", 8080], "externalAddresses": ["203.0.113.0/28", "2001:db8:113::/124"],
                "loadBalancerAddresses": BALANCER_RANGES},
            "limits": {"pools": 8192},
            "bridges": {"pods": {"subnet": POD_NETWORKS}},
            "routers": {"gw": {"links": [{"bridge": "pods"}], "outside": "hosts", "reach": ["192.0.2.0/29", "2001:db8::/125"]}}}

    def apply(self, manifest=None):
        file = self.work / "tenant.yaml"
        file.write_text(json.dumps({"tenants": {self.tenant: manifest or self.manifest()}}, indent=2))
        return self.selvage.ask("n1", "apply", str(file), "--wait", "--wait-seconds=50")

    def start_network(self, node):
        if self.file(node, "/var/lib/selvage").exists():
            # The link lets `on NODE selvage ...` find the node.
            self.on(node, "sh", "-ec", f"mkdir -p /run/selvage; ln -sf {SOCKET} /run/selvage.sock")
            self.start(node, "selvage", "node", "--socket", SOCKET)

    def replace_binary(self, binary):
        self.copy_binary(binary)
        for node in self.powered():
            self.stop(node, "selvage")
        for node in self.powered():
            self.start_network(node)
        until(lambda: all(self.selvage.status(node).get("leader") for node in self.powered()), "the election of a leader")

    def assert_no_crash(self):
        for node in self.powered():
            assert is_running(self.pid(node, "selvage")), f"Selvage on {node} has exited"


MODES = {kind.mode: kind for kind in (Peer, Helm, Release, Published, Kubeadm, KubeadmIPv6, Tenant)}


def running_testbed():
    return MODES[Path(os.environ["TESTBED"], "mode").read_text()]()
