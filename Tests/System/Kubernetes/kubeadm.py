"""A test cluster that kubeadm creates, on the nodes of testbed.py.

It has kubeadm's certificates, RBAC rules, static pods, control-plane taint and CoreDNS Deployment. Unlike a production cluster, it has
images made from the local programs, etcd outside a pod, and no systemd.
"""
import shlex
import shutil
from pathlib import Path

import guide
import yaml
from images import of_program
from testbed import HERE, NODES, SERVICE_NETWORKS, Testbed, node_addresses, run, until

# These checks are about the computer that runs the tests: its CPUs, swap, kernel configuration and init system.
NO_PREFLIGHT = "--ignore-preflight-errors=all"
# Restarts kubelet as systemd would. kubeadm writes the files, and waits for kubelet to use them.
KUBELET_SERVICE = """
while sleep 1; do
    [ -e /var/lib/kubelet/kubeadm-flags.env ] || continue
    . /var/lib/kubelet/kubeadm-flags.env
    kubelet --config=/var/lib/kubelet/config.yaml --kubeconfig=/etc/kubernetes/kubelet.conf \
        --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf $KUBELET_KUBEADM_ARGS "$@"
done"""
# kubeadm's Corefile needs a newer CoreDNS, and an upstream name server.
COREFILE = """.:53 {
    errors
    health
    ready
    reload
    kubernetes cluster.local in-addr.arpa ip6.arpa {
        pods insecure
    }
}
"""


class KubeadmTestbed(Testbed):
    """A subclass provides `families`: 4 and 6, with the cluster's primary IP family first."""
    families: tuple[int, int]

    def in_family_order(self, pair: list[str]) -> list[str]:
        return pair if self.families[0] == 4 else pair[::-1]

    def create(self) -> None:
        run(HERE / "configure")
        (self.work / "mode").write_text(self.mode)
        configuration = self.work / "kubeadm.yaml"
        configuration.write_text(yaml.safe_dump_all(self.configuration()))
        self.boot()
        self.import_programs(configuration)
        self.on("n1", *shlex.split(guide.kubeadm_command()), f"--config={configuration}", NO_PREFLIGHT)
        self.copy_credentials()
        self.api.patch("configmaps", "coredns", {"data": {"Corefile": COREFILE}}, "kube-system")
        join = self.on("n1", "kubeadm", "token", "create", "--print-join-command")
        for node in NODES[1:]:
            self.on(node, *shlex.split(join), NO_PREFLIGHT)
        until(lambda: len(self.api.list("nodes")) == len(NODES), "the registration of all Nodes")

    def configuration(self) -> list[dict[str, object]]:
        kubeadm = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
        addresses = node_addresses("n1")
        # A busy computer would make the only candidate lose its lease.
        no_election = {"name": "leader-elect", "value": "false"}
        kubelet = yaml.safe_load((self.work / "kubelet.yaml").read_text())
        for left_to_kubeadm in "authentication", "authorization", "clusterDNS", "clusterDomain":
            del kubelet[left_to_kubeadm]
        return [
            kubeadm | {"kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": addresses[self.families[0]]},
                       "nodeRegistration": {"imagePullPolicy": "Never"}},
            kubeadm | {"kind": "ClusterConfiguration", "kubernetesVersion": run("kubeadm", "version", "--output=short"),
                       "imageRepository": "localhost",
                       "networking": {"serviceSubnet": ",".join(self.in_family_order(SERVICE_NETWORKS))},
                       # kubeadm would start etcd with options of a newer version.
                       "etcd": {"external": {"endpoints": ["http://127.0.0.1:2379"]}},
                       "apiServer": {"certSANs": list(addresses.values()),
                                     # Testbed.start_api_server has the reason.
                                     "extraArgs": [{"name": "feature-gates", "value": "WatchList=false"}]},
                       # The default directory would be created in the computer's own /usr.
                       "controllerManager": {"extraArgs": [no_election, {"name": "flex-volume-plugin-dir", "value": kubelet["volumePluginDir"]}]},
                       "scheduler": {"extraArgs": [no_election]}},
            kubelet | {"cgroupDriver": "cgroupfs"}]

    def import_programs(self, configuration: Path) -> None:
        """Gives the nodes the images that kubeadm's pods will ask for."""
        nodes = {"kube-apiserver": ["n1"], "kube-controller-manager": ["n1"], "kube-scheduler": ["n1"], "coredns": NODES}
        names = run("kubeadm", "config", "images", "list", f"--config={configuration}").split()
        images = {Path(name).name.partition(":")[0]: name for name in names}
        for program, users in nodes.items():
            archive = of_program(self.work / "tiny.tar", program, images[program], self.work / "program.image")
            self.import_image(archive, *users)
            archive.unlink()

    def copy_credentials(self) -> None:
        """Replaces those of `configure`."""
        shutil.copy(self.file("n1", "/etc/kubernetes/admin.conf"), self.kubeconfig)
        shutil.copy(self.file("n1", "/etc/kubernetes/pki/ca.crt"), self.work / "crt")
        run("kubectl", "-n", "kube-system", "create", "serviceaccount", "tests")
        run("kubectl", "create", "clusterrolebinding", "tests", "--clusterrole=cluster-admin", "--serviceaccount=kube-system:tests")
        (self.work / "tokens").write_text(run("kubectl", "-n", "kube-system", "create", "token", "tests", "--duration=720h"))

    def start_control_plane(self) -> None:
        """kubelet starts the rest."""
        self.start("n1", "etcd", "--data-dir", self.work / "etcd")

    def start_kubelet(self, node: str) -> None:
        addresses = ",".join(node_addresses(node)[family] for family in self.families)
        # kubeadm drops the empty list `enforceNodeAllocatable` from the configuration.
        self.spawn(node, "kubelet", ["on", node, "sh", "-c", KUBELET_SERVICE, "kubelet", f"--node-ip={addresses}", "--enforce-node-allocatable="])
