"""Real nodes and workloads for scale.py and soak.py, in namespaces that have no route out and end with the script."""

import collections
import contextlib
import ctypes
import http.client
import json
import os
import re
import resource
import selectors
import signal
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

SYSTEM = Path(__file__).resolve().parents[1] / "System"
# First, because this directory has modules with the same names.
sys.path[:0] = [str(SYSTEM), str(SYSTEM / "Cluster")]
from harness.waiting import wait_until

# The address of the namespace "far", which stands for the Internet.
FAR = "198.51.100.10"
ISOLATED = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", sys.executable, "-B"]
LIBC = ctypes.CDLL(None)


def build_lan():
    """Call this first, in a process that was started with ISOLATED."""
    assert os.getpid() == 1
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    sh(f"""mount -t tmpfs run /run
        echo nameserver {FAR} >/run/resolv.conf; mount --bind /run/resolv.conf /etc/resolv.conf
        ip link set lo up; ip link add lan up type bridge; ip address add 192.0.2.254/24 dev lan
        sysctl -qe net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=0
        ip netns add far; ip link add far up type veth peer name eth0 netns far
        ip address add 198.51.100.1/24 dev far""")
    configure("far", FAR + "/24", "198.51.100.1", 1500)
    os.chdir("/run")


@contextlib.contextmanager
def inside(namespace):
    with open("/proc/thread-self/ns/net") as own, open(f"/run/netns/{namespace}" if namespace else own.name) as other:
        assert LIBC.setns(other.fileno(), 0) == 0
        try:
            yield
        finally:
            LIBC.setns(own.fileno(), 0)


def sh(script, namespace=None, stdin=None):
    with inside(namespace):
        return subprocess.run(["sh", "-ec", script], input=stdin, stdout=subprocess.PIPE, text=True, check=True).stdout


def ip(commands, namespace=None):
    sh("ip -batch -", namespace, "".join(f"{command}\n" for command in commands))


def configure(namespace, address, gateway, mtu):
    links = ["link set lo up", f"link set eth0 mtu {mtu} up"]
    ip([*links, f"address add {address} dev eth0", f"route add default via {gateway}"], namespace)


def in_parallel(job, items):
    with ThreadPoolExecutor(128) as pool:
        return list(pool.map(job, items))


def addresses(first, count):
    """Distinct addresses that don't merge into larger networks."""
    return [f"10.{100 + n // 30000}.{n // 120 % 250}.{1 + n % 120 * 2}" for n in range(first, first + count)]


class Host:
    """A node in its own namespace. With `disk`, its files are on an ext4 file system whose writes are counted."""

    def __init__(self, binary, number, command, disk):
        self.binary, self.name, self.address = binary, f"h{number}", f"192.0.2.{number}"
        name = self.name
        self.socket, self.data, self.disk = f"/run/{name}.sock", f"/run/{name}/data", None
        os.mkdir(name)
        ip([f"netns add {name}", f"link add {name} up master lan type veth peer name eth0 netns {name}"])
        configure(name, self.address + "/24", "192.0.2.254", 1500)
        if disk:
            sh(f"mkfs.ext4 -q -b 4096 -E lazy_itable_init=0,lazy_journal_init=0 {name}.img 1G")
            self.disk = Path(sh(f"mount -o loop {name}.img {name}; findmnt -no SOURCE /run/{name}").strip()).name
            # Linux's default writeback interval, whatever this computer has.
            subprocess.Popen(["sh", "-c", f"while sleep 30; do sync -f {name}; done"])
        sh(f"{binary} cluster {command} --name {name} --address {self.address} --data {self.data}", name)
        self.start()
        wait_until(self.is_ready, "the node's start", 120, pause=0.05)
        if not Path("/proc/self/autogroup").exists():
            for thread in os.listdir(f"/proc/{self.process.pid}/task"):
                with contextlib.suppress(OSError):
                    os.setpriority(os.PRIO_PROCESS, int(thread), -10)

    def start(self):
        with inside(self.name), open(f"{self.name}.log", "a") as log:
            command = [self.binary, "node", "--data", self.data, "--socket", self.socket]
            self.process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)
        # A scheduling group with the weight that the systemd unit has.
        with contextlib.suppress(OSError):
            Path(f"/proc/{self.process.pid}/autogroup").write_text("-10")

    def stop(self, how=signal.SIGKILL):
        """Waits for the exit, as systemd does."""
        self.process.send_signal(how)
        self.process.wait()

    def is_ready(self):
        return self.api("GET", "/readyz") is not None

    def cli(self, words):
        return sh(f"{self.binary} {words} --socket {self.socket}", self.name)

    def api(self, method, path, body=None, media_type="application/json"):
        with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(120)
            connection.sock.connect(self.socket)
            connection.request(method, path, body and json.dumps(body), {"Content-Type": media_type})
            response = connection.getresponse()
            text = response.read().decode()
        if response.status >= 300:
            raise OSError(f"{path}: {response.status} {text[:600]}")
        return text

    def apply(self, tenants):
        return self.api("POST", "/v1/apply?wait=true&waitSeconds=60", {"tenants": tenants}, "application/yaml")

    def metrics(self):
        """Each sample and the sum of each metric, named without "selvage_"."""
        values = collections.Counter()
        for name, labels, value in re.findall(r"(?m)^selvage_(\w+)(\{.*\})? (\S+)$", self.api("GET", "/metrics")):
            values.update(dict.fromkeys({name, name + labels}, float(value)))
        return values

    def usage(self):
        """CPU seconds include the node's children that have exited, such as nft."""
        proc = Path(f"/proc/{self.process.pid}")
        children = sum(map(int, (proc / "stat").read_text().split()[15:17])) / os.sysconf("SC_CLK_TCK")
        sectors = int(Path(f"/sys/block/{self.disk}/stat").read_text().split()[6]) if self.disk else 0
        return {
            "seconds": time.monotonic(),
            "cpu": time.clock_gettime(~self.process.pid << 3 | 2) + children,
            "memory_mb": int(re.search(r"RssAnon:\s+(\d+)", (proc / "status").read_text())[1]) / 1024,
            "descriptors": len(os.listdir(proc / "fd")),
            "written_mb": sectors * 512 / 1e6,
            "sent_bytes": int(re.search(r" eth0:(.*)", (proc / "net/dev").read_text())[1].split()[8]),
        }

    def cost(self, job):
        return costs([self], job)[0]

    def workload(self, name, address, **fields):
        """Creates a namespace with a veth pair to this host, and returns its port for a manifest."""
        ip([f"netns add {name}"])
        ip([f"link add name {name} up type veth peer name eth0 netns {name}"], self.name)
        configure(name, address, address.rsplit(".", 1)[0] + ".1", 1300)
        return {"address": address, "host": self.name, "interface": name, **fields}

    def cni(self, command, container, **settings):
        configuration = {"cniVersion": "1.0.0", "name": "n", "type": "selvage", "socket": self.socket, **settings}
        variables = f"CNI_CONTAINERID={container} CNI_NETNS=/run/netns/{container} CNI_IFNAME=eth0 CNI_PATH=/"
        sh(f"CNI_COMMAND={command} {variables} {self.binary}", self.name, json.dumps(configuration))


def cluster(binary, count, encrypt=False, disk=False):
    first = Host(binary, 1, "init --encrypt" if encrypt else "init", disk)
    return [first] + [Host(binary, n, "join " + first.cli("cluster token").split()[0], disk) for n in range(2, count + 1)]


def costs(hosts, job):
    """The growth of each host's `usage` during a job."""
    before = {host: host.usage() for host in hosts}
    job()
    return [{name: value - before[host][name] for name, value in host.usage().items()} for host in hosts]


def flaps(hosts):
    return int(sum(host.metrics()["tunnel_failures_total"] for host in hosts))


def open_socket(namespace, kind=socket.SOCK_STREAM, timeout=2):
    with inside(namespace):
        new = socket.socket(type=kind)
    new.settimeout(timeout)
    return new


def serve(*namespaces, udp=(53,)):
    """Forks a server that answers HTTP at port 80 and echoes datagrams."""
    events = selectors.DefaultSelector()
    for namespace in namespaces:
        with inside(namespace):
            events.register(socket.create_server(("", 80), backlog=4096), selectors.EVENT_READ, "listener")
        for port in udp:
            echo = open_socket(namespace, socket.SOCK_DGRAM)
            echo.bind(("", port))
            events.register(echo, selectors.EVENT_READ, "echo")
    if os.fork():
        return
    while True:
        for (ready, _, _, role), _ in events.select():
            with contextlib.suppress(OSError):
                if role == "listener":
                    events.register(ready.accept()[0], selectors.EVENT_READ)
                elif role == "echo":
                    ready.sendto(*ready.recvfrom(2000))
                else:
                    with events.unregister(ready).fileobj:
                        if ready.recv(2000):
                            ready.send(b"HTTP/1.0 200 OK\r\n\r\n")


def fetch(namespace, address, port=80):
    with open_socket(namespace) as connection:
        connection.connect((address, port))
        connection.send(b"GET / HTTP/1.0\r\n\r\n")
        return connection.recv(99) and not connection.recv(99)


def ping_during(job, namespace, address, interval=0.005):
    """A bystander's longest round trip, longest time without a reply, and lost pings."""
    with inside(namespace), open("ping.txt", "w") as log:
        process = subprocess.Popen(["ping", "-Dni", str(interval), address], stdout=log, stderr=log)
    time.sleep(0.3)
    job()
    time.sleep(0.5)
    process.send_signal(signal.SIGINT)
    process.wait()
    replies = re.findall(r"\[(\S+)\].*seq=(\d+) ttl.*time=(\S+)", Path("ping.txt").read_text())
    times, numbers, waits = ([float(value) for value in column] for column in zip(*replies, strict=True))
    silence = max(later - earlier for earlier, later in zip(times, [*times[1:], time.time()], strict=True))
    return {"wait_ms": max(waits), "silence_s": silence, "lost": int(max(numbers)) - len(set(numbers))}
