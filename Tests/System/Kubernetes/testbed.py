"""A real Kubernetes cluster of three nodes, inside the namespaces of `isolate`. networks.py adds its network.

The nodes n1 to n3 are 192.0.2.1 to 3 and 2001:db8::1 to 3. n1 also runs CoreDNS and, unless outside.py does, the control
plane. The tests run on the nodes' router, which also plays the Internet, and leads nowhere else. All state is in files, so any
process can take over.
"""
import contextlib
import functools
import json
import os
import resource
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import outside
from api import API, SERVER, SERVER_ADDRESS, is_ready
from cluster import Refused
from harness.waiting import wait_until

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
NODES = ("n1", "n2", "n3")
POD_NETWORKS = ["10.244.0.0/16", "fd00:244::/64"]
SERVICE_NETWORKS = ["10.96.0.0/16", "fd00:96::/112"]
SOCKET = "/run/selvage/selvage.sock"
DNS, DNS_LABELS = "10.96.0.10", {"k8s-app": "kube-dns"}
CONTROL_PLANE = ("kube-apiserver", "etcd", "kube-controller-manager", "kube-scheduler")


def node_addresses(node):
    return {4: f"192.0.2.{node[1:]}", 6: f"2001:db8::{node[1:]}"}


def run(*command, stdin=""):
    words = [str(word) for word in command]
    done = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=600, check=False)
    if done.returncode:
        raise Refused(done.returncode, f"{' '.join(words)}: {done.stderr}{done.stdout}")
    return done.stdout.strip()


def until(condition, what, seconds=120):
    """`wait_until` at a pace that leaves the CPU to the cluster."""
    return wait_until(condition, what, seconds, pause=0.25)


def is_running(pid):
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


def isolate(enter=""):
    """Restarts this script inside `isolate`, unless it runs there."""
    if "TESTBED" not in os.environ:
        os.execve(HERE / "isolate", ["isolate", sys.executable, *sys.argv], os.environ | {"ENTER": enter})


class Testbed:
    """A subclass provides `mode`, `install` and `start_network`."""

    def __init__(self):
        self.work = Path(os.environ["TESTBED"])
        self.kubeconfig = self.work / "kubeconfig"
        # Each probe in flight has a socket.
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(most, 65536), most))

    @functools.cached_property
    def api(self):
        return API(self.work / "crt", (self.work / "tokens").read_text().split(",")[0])

    def create(self):
        """Starts Kubernetes without a network."""
        run(HERE / "configure")
        (self.work / "mode").write_text(self.mode)
        self.kubeconfig.write_text(self.kubeconfig_with(self.api.token))
        if outside.IS_OUTSIDE:
            outside.request("reset")
            for name in "key", "crt", "tokens", "kubeconfig":
                outside.request("write", name, self.relative((self.work / name).read_text()))
        self.boot()
        ports = [{"name": protocol.lower(), "port": 53, "protocol": protocol} for protocol in ("TCP", "UDP")]
        metadata = {"name": "kube-dns", "labels": {"kubernetes.io/service-name": "kube-dns"}}
        until(lambda: self.api.get("serviceaccounts", "default"), "the default service account")
        self.api.create("services", {"metadata": {"name": "kube-dns", "labels": DNS_LABELS}, "spec": {"clusterIP": DNS, "ports": ports}}, "kube-system")
        self.api.create("endpointslices", {"metadata": metadata, "addressType": "IPv4", "ports": ports,
                                           "endpoints": [{"addresses": ["192.0.2.1"]}]}, "kube-system")
        until(lambda: len(self.api.list("nodes")) == len(NODES), "the registration of all Nodes")
        self.label_control_plane("n1")

    def label_control_plane(self, *nodes):
        for node in nodes:
            self.api.patch("nodes", node, {"metadata": {"labels": {"node-role.kubernetes.io/control-plane": ""}}})

    def kubeconfig_with(self, token):
        return json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": {"server": f"https://{SERVER}", "certificate-authority": f"{self.work}/crt"}}],
            "users": [{"name": "test", "user": {"token": token}}]})

    def wait_ready(self):
        for node in self.powered():
            until(lambda node=node: is_ready(self.api.get("nodes", node)), f"Node {node} becoming Ready", 240)

    def powered(self):
        return [node for node in NODES if (self.work / node / "pid").exists()]

    def pid(self, node, program=None):
        return int((self.file(node, f"/run/testbed-{program}.pid") if program else self.work / node / "pid").read_text())

    def file(self, node, path):
        return Path(f"/proc/{self.pid(node)}/root{path}")

    def processes(self, node):
        """The IDs of a node's processes, including those in pods."""
        found = []
        for directory, _, _ in os.walk(f"/sys/fs/cgroup/{node}"):
            with contextlib.suppress(OSError):
                found += map(int, Path(directory, "cgroup.procs").read_text().split())
        return found

    def on(self, node, *command, stdin=""):
        return run("on", node, *command, stdin=stdin)

    def spawn(self, node, name, command, **environment):
        """Starts a daemon as a child of process 1, so that it outlives this script. Returns its ID."""
        log = self.work / node / f"log/{name}.log"
        log.parent.mkdir(parents=True, exist_ok=True)
        variables = [f"{key}={value}" for key, value in environment.items()]
        return run("sh", "-c", 'setsid env --default-signal "$@" >>"$0" 2>&1 & echo $!', log, *variables, *command)

    def relative(self, text):
        return str(text).replace(f"{self.work}/", "")

    def on_control_plane(self, script):
        """Runs a shell script in the directory that has etcd's data."""
        if outside.IS_OUTSIDE:
            outside.request("run", "sh", "-ec", script)
        else:
            run("env", "-C", self.work, "sh", "-ec", script)

    def start(self, node, program, *arguments):
        if outside.IS_OUTSIDE and program in CONTROL_PLANE:
            outside.request("start", program, *map(self.relative, arguments))
            return
        # Fewer garbage collections save CPU time. kube-proxy keeps its default, because the bench measures its memory.
        tuning = {} if program == "kube-proxy" else {"GOGC": 300}
        pid = self.spawn(node, program, ["on", node, program, *arguments], **tuning)
        self.file(node, f"/run/testbed-{program}.pid").write_text(pid)

    def stop(self, node, program):
        if outside.IS_OUTSIDE and program in CONTROL_PLANE:
            outside.request("stop", program)
            return
        pid = self.pid(node, program)
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
        wait_until(lambda: not Path(f"/proc/{pid}").exists(), f"the end of {program} on {node}", 60)

    def stop_api_server(self):
        self.stop("n1", "kube-apiserver")

    def start_api_server(self):
        key = self.work / "key"
        self.start(
            "n1", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--advertise-address={SERVER_ADDRESS}", "--allow-privileged",
            f"--token-auth-file={self.work}/tokens", f"--tls-cert-file={self.work}/crt", f"--tls-private-key-file={key}",
            f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}", "--service-account-issuer=test",
            "--authorization-mode=RBAC", f"--service-cluster-ip-range={','.join(SERVICE_NETWORKS)}",
            "--kubelet-preferred-address-types=InternalIP",
            # This etcd sends no progress notifications, so a streaming list would end with error 504.
            "--feature-gates=WatchList=false")
        until(lambda: self.api.request("GET", "/readyz"), "the start of the API server", 240)

    def start_control_plane(self):
        self.start("n1", "etcd", "--data-dir", self.work / "etcd")
        self.start_api_server()
        self.start_controllers()

    def start_controllers(self):
        common = [f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0", "--kube-api-qps=200"]
        self.start("n1", "kube-controller-manager", *common, f"--root-ca-file={self.work}/crt",
                   f"--service-account-private-key-file={self.work}/key", f"--flex-volume-plugin-dir={self.work}/volumes")
        self.start("n1", "kube-scheduler", *common)
        self.start("n1", "coredns", "-conf", self.work / "Corefile")

    def start_kubelet(self, node):
        self.start(node, "kubelet", f"--config={self.work}/kubelet.yaml", f"--kubeconfig={self.kubeconfig}",
                   f"--node-ip={','.join(node_addresses(node).values())}")

    def import_image(self, archive, *nodes):
        for node in nodes or self.powered():
            self.on(node, "ctr", "--namespace=k8s.io", "images", "import", archive)

    def boot(self, *nodes):
        """Boots these nodes, or all that are off, with a new network namespace and an empty /run."""
        nodes = [node for node in nodes or NODES if node not in self.powered()]
        blank = [node for node in nodes if not (self.work / node / "lib").exists()]
        for node in nodes:
            self.spawn(node, "boot", [HERE / "boot", node])
            wait_until((self.work / node / "pid").read_text, f"the boot of {node}", 60)
            self.start(node, "containerd", "--config", self.work / "containerd.toml")
        if "n1" in nodes:
            self.start_control_plane()
        for node in nodes:
            until(lambda node=node: self.on(node, "ctr", "version"), f"the start of containerd on {node}")
            for archive in self.work.glob("*.tar") if node in blank else ():
                self.import_image(archive, node)
            self.start_network(node)
            self.start_kubelet(node)

    def power_off(self, *nodes):
        """Cuts the power of these nodes, or of all. Unlike in a real power loss, unsynced writes survive."""
        nodes = nodes or self.powered()
        # Frozen and unplugged, a node neither reacts to the loss of its link nor closes its connections.
        for node in nodes:
            Path(f"/sys/fs/cgroup/{node}/cgroup.freeze").write_text("1")
        for node in nodes:
            group = Path("/sys/fs/cgroup", node)
            run("ip", "link", "delete", node)
            (group / "cgroup.kill").write_text("1")
            wait_until(lambda group=group: "populated 0" in (group / "cgroup.events").read_text(), f"the end of {node}", 60)
            run("find", group, "-depth", "-type", "d", "-delete")
            (self.work / node / "pid").unlink()
        for program in CONTROL_PLANE if outside.IS_OUTSIDE and "n1" in nodes else ():
            self.stop("n1", program)
        self.api.connection.close()

    def wipe(self, node):
        """Erases the disk of a node that is off. Its logs and etcd's data stay."""
        assert node not in self.powered(), f"{node} is running: power it off first"
        for directory in "lib", "cni", "etc", "opt":
            shutil.rmtree(self.work / node / directory)

    def diagnosis(self):
        """Lines that may explain a failure."""
        with contextlib.suppress(OSError, Refused):
            events = self.api.list("events", fields="type=Warning")
            for event in sorted(events, key=lambda event: int(event["metadata"]["resourceVersion"]))[-5:]:
                yield f"Event of {event['involvedObject'].get('name')}: {event.get('message')}"
        for node in NODES:
            directory = self.work / node / "log"
            logs = [*directory.glob("boot.log"), *directory.glob("selvage.log"), *directory.glob("pods/kube-system_selvage*/*/*.log")]
            if node in self.powered():
                programs = [file.stem.removeprefix("testbed-") for file in self.file(node, "/run").glob("testbed-*.pid")]
                logs += [directory / f"{program}.log" for program in programs if not is_running(self.pid(node, program))]
            for log in logs:
                yield from (f"{node} {log.name}: {line}" for line in log.read_text(errors="replace").splitlines()[-5:])
