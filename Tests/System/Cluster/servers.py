"""Servers as operators have them: systemd as process 1, Selvage installed by make, default paths. Each is a container on an overlay
of this machine's files, on a switch of the script's own network."""
import atexit
import os
import re
import subprocess
import sys
import tempfile

from cluster import Refused, wait_for
from hosts import Place

ROOT = os.path.realpath(os.path.join(os.path.dirname(__file__), "../../.."))


def control_groups(name):
    """A control group in each hierarchy that systemd uses. Containers in one group would manage each other's services."""
    with open("/proc/mounts") as mounts:
        return [f"{line.split()[1]}/{name}" for line in mounts if " cgroup2 " in line or "name=systemd" in line]


def isolate():
    """Runs the script again with mounts, processes and a network of its own, so that nothing outlives it."""
    if os.getuid():
        print("skipped: containers with systemd need root")
        sys.exit()
    if "SELVAGE_ISOLATED" not in os.environ:
        with tempfile.TemporaryDirectory(prefix="selvage-servers-") as work:
            status = subprocess.call(["unshare", "--net", "--pid", "--kill-child", "--mount-proc", sys.executable, *sys.argv],
                                     env={**os.environ, "SELVAGE_ISOLATED": work})
        for group in filter(os.path.exists, control_groups(os.path.basename(work))):
            subprocess.run(["find", group, "-type", "d", "-delete"], check=False)
        sys.exit(status)
    subprocess.run("mount -t tmpfs tmpfs /run && ip link set lo up && ip link add switch up type bridge", shell=True, check=True)


def page(name):
    with open(f"{ROOT}/{name}") as file:
        return file.read()


def blocks(text):
    """The code blocks of a page: language and text."""
    return re.findall(r"^ *```(\w*)\n(.*?)^ *```", text, re.MULTILINE | re.DOTALL)


class Server:
    """A freshly booted server. Commands run in a clone of the repository, which has the built binary."""

    def __init__(self, binary, address, root="/", options=()):
        """`root` has the system's files; `options` are for systemd-nspawn."""
        work = tempfile.mkdtemp(dir=os.environ["SELVAGE_ISOLATED"])
        self.name, self.network = os.path.basename(work).replace("_", "x"), Place()
        self.network.cable("eth0", None, self.name)
        self.network.run("ip", "address", "add", f"{address}/24", "dev", "eth0")
        # The mount is private: outside, the directory stays empty, and nothing that is removed is this machine's.
        subprocess.run(f"ip link set {self.name} master switch up && cd {work} && mkdir root clone && mount --bind -o ro {root} root && "
                       f"cp -r {ROOT}/Makefile {ROOT}/.ci {ROOT}/Packaging {ROOT}/docs {ROOT}/*.md {ROOT}/LICENSE {ROOT}/RELEASES {ROOT}/cluster-examples clone", shell=True, check=True)
        enter = "".join(f"mkdir -p {group}; echo 0 >{group}/cgroup.procs; " for group in control_groups("/".join(work.split("/")[-2:])))
        self.process = subprocess.Popen(
            ["sh", "-ec", enter + 'exec "$@"', "boot",
             "systemd-nspawn", "--quiet", f"--directory={work}/root", f"--machine={self.name}", "--volatile=overlay", "--boot",
             "--register=no", "--link-journal=no", "--keep-unit", "--capability=all", f"--network-namespace-path=/proc/{self.network.process.pid}/ns/net",
             f"--bind={work}/clone:/opt/clone", f"--bind-ro={binary}:/opt/clone/.build/release/selvage", *options, "--", "--unit=basic.target"],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, env={**os.environ, "SYSTEMD_NSPAWN_LOCK": "0"})
        wait_for(lambda: self.init and self.run("systemctl is-active basic.target"), 60, "the boot")
        atexit.register(self.keep_journal, address)

    def keep_journal(self, address):
        if hasattr(sys, "last_value") and "SELVAGE_TEST_LOGS" in os.environ and self.init:
            with open(f"{os.environ['SELVAGE_TEST_LOGS']}/{address}.log", "a") as log:
                log.write(self.run("journalctl -q -u selvage"))

    @property
    def init(self):
        return subprocess.run(["pgrep", "-P", str(self.process.pid), "-x", "systemd"], capture_output=True, text=True).stdout.strip()

    def run(self, command, text="", timeout=120):
        done = subprocess.run(["nsenter", "--all", "--target", self.init, "bash", "-ec", f"cd /opt/clone; {command}"],
                              input=text, capture_output=True, text=True, timeout=timeout,
                              env={"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "BUILT": "1"})
        if done.returncode:
            raise Refused(done.returncode, f"{command}\n{done.stderr}{done.stdout}")
        return done.stdout.strip()

    def machine(self, address):
        """A machine behind the interface tap0."""
        machine = Place()
        machine.cable("eth0", self.network, "tap0")
        # Like a VM, it has its MAC before its first frame. Workloads/test_learned_macs.py covers a later change.
        machine.run("ip", "link", "set", "eth0", "address", f"52:54:00:00:00:{address[-2:]}")
        self.network.run("ip", "link", "set", "tap0", "up")
        machine.run("ip", "address", "add", f"{address}/24", "dev", "eth0")
        return machine

    def destroy(self):
        subprocess.run(["ip", "link", "delete", self.name], check=True)
        subprocess.run(["kill", "-KILL", self.init], check=True)
        self.process.wait()
        self.network.end()


def reaches(machine, address):
    return wait_for(lambda: machine.run("ping", "-c", "1", "-W", "1", address), 30, f"an answer of {address}")
