"""Hosts, machines and a stranger as network namespaces, for tests of the boundary between hosts and virtual networks.

The program starts again in namespaces of its own, so that all it makes ends with it. Needs root. DATAPATH names the engine.
"""
import atexit
import contextlib
import ctypes
import json
import os
import select
import shlex
import signal
import socket
import struct
import subprocess
import sys
import tempfile

sys.path += [os.path.join(os.path.dirname(os.path.realpath(__file__)), directory) for directory in ("..", "../Cluster")]
from harness.waiting import comes_true
from logs import keep_logs

if os.getpid() != 1:
    # unshare ignores SIGTERM while it waits, so it has to end with the caller.
    wrapper = ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    os.execvp("setpriv", [*wrapper, sys.executable, "-B", *sys.argv])
os.environ["PATH"] += ":/usr/sbin:/sbin"
signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))

BINARY = os.path.abspath(sys.argv[1])
ENGINE = os.environ.get("DATAPATH", "userspace")
IPV4, ARP, IPV6, ALL = 0x0800, 0x0806, 0x86DD, 3
work = tempfile.TemporaryDirectory()
atexit.register(keep_logs, work.name)
nodes = {}
libc = ctypes.CDLL(None, use_errno=True)
home = os.open("/proc/self/ns/net", os.O_RDONLY)


@contextlib.contextmanager
def inside(place):
    """Sockets and processes that this thread makes meanwhile belong to a namespace."""
    with open(f"/run/netns/{place}") as namespace:
        if libc.setns(namespace.fileno(), 0):
            raise OSError(ctypes.get_errno(), f"enter {place}")
    try:
        yield
    finally:
        libc.setns(home, 0)


def run(place, command, must=True, given=None):
    with inside(place):
        done = subprocess.run(["sh", "-ec", command], input=given, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              timeout=90, check=False)
    if must and done.returncode:
        sys.exit(f"FAILED: {place}: {command}\n{done.stdout}")
    return done


def selvage(words, host="h1", must=True, given=None):
    return run(host, f"{shlex.quote(BINARY)} {words} --socket {work.name}/{host}.sock", must, given)


def apply(manifest, options="--wait", must=True):
    return selvage(f"apply - {options}", must=must, given=json.dumps(manifest))


def require(seconds, what, condition):
    if not comes_true(condition, seconds):
        sys.exit(f"FAILED: waited in vain until {what}\n" + run("lan", f"tail -n 15 {work.name}/*.log").stdout)


def add_namespace(name):
    subprocess.run(["sh", "-ec", f"ip netns add {name}; ip -n {name} link set lo up"], check=True)


def add_card(place, name, address=None, switch="sw0"):
    run("lan", f"ip link add {place}-{name} up master {switch} type veth peer name {name} netns {place}")
    run(place, f"ip link set {name} up" + (f"; ip address add {address} dev {name}" if address else ""))


def mac(number):
    return f"0e:00:00:00:00:{number:02x}"


def octets(text):
    return bytes.fromhex(text.replace(":", ""))


HOST_END = mac(0xFE)


def add_machine(name, host, number):
    """Its interface on the host has the machine's name. The machine has 10.0.1.NUMBER."""
    add_namespace(name)
    run(host, f"ip link add name {name} address {HOST_END} up type veth peer name eth0 address {mac(number)} netns {name}")
    run(name, f"ip link set eth0 mtu 1400 up; ip address add 10.0.1.{number}/24 dev eth0")


def port(name, host, number):
    return {"host": host, "interface": name, "mac": mac(number), "address": f"10.0.1.{number}/24"}


def build(hosts):
    """Host hN has 192.0.2.N on eth0, the stranger has 192.0.2.66. Two more switches are without cables."""
    subprocess.run(["sh", "-ec", "mkdir -p /run/netns; mount -t tmpfs none /run/netns"], check=True)
    add_namespace("lan")
    run("lan", "for n in 0 1 2; do ip link add sw$n up type bridge; done")
    for name, number in [(host, host[1]) for host in hosts] + [("stranger", 66)]:
        add_namespace(name)
        add_card(name, "eth0", f"192.0.2.{number}/24")


def start(host, engine=ENGINE):
    files = f"{work.name}/{host}"
    with inside(host), open(f"{files}.log", "a") as log:
        nodes[host] = subprocess.Popen([BINARY, "node", "--data", files, "--socket", f"{files}.sock", "--datapath", engine],
                                       stdout=log, stderr=log)
    require(60, f"{host} answers", lambda: selvage("topology", host, must=False).returncode == 0)


def stop(host, how=signal.SIGTERM):
    nodes[host].send_signal(how)
    if (status := nodes.pop(host).wait(60)) not in (0, -how):
        sys.exit(f"FAILED: the node of {host} ended with {status}")


def found(hosts):
    """h1 is the only voter, so that changes go on whatever happens to the others."""
    for host in hosts:
        token = "" if host == "h1" else selvage("cluster token --role learner").stdout.split()[0]
        verb = f"join {token}" if token else "init"
        run(host, f"{shlex.quote(BINARY)} cluster {verb} --name {host} --address 192.0.2.{host[1]} --data {work.name}/{host}")
        start(host)
    for host in hosts:
        require(30, f"{host} follows", lambda host=host: selvage("get hosts", host, must=False).returncode == 0)


def require_nodes_alive():
    for host, node in nodes.items():
        if node.poll() is not None:
            sys.exit(f"FAILED: the node of {host} crashed\n" + run("lan", f"tail -n 30 {work.name}/{host}.log").stdout)


def tunnel_key(path):
    return json.loads(selvage(f"get port {path} -o json").stdout)["tunnelKey"]


def packet_socket(place, protocol=ALL, interface=None):
    with inside(place):
        made = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(protocol))
        made.setsockopt(socket.SOL_SOCKET, 33, 8 << 20)  # SO_RCVBUFFORCE
        if interface:
            made.bind((interface, protocol))
    return made


def drain(*sockets):
    """The frames that have arrived, each with its interface. Sent frames are left out."""
    frames = []
    while ready := select.select(sockets, [], [], 0)[0]:
        for one in ready:
            with contextlib.suppress(OSError):  # A socket reports once that its interface went down.
                frame, address = one.recvfrom(65536)
                if address[2] != socket.PACKET_OUTGOING:
                    frames.append((address[0], frame))
    return frames


def stack_of(host):
    """Sockets that get what the host's own stack gets: those of one protocol come after all filters, and after openvswitch."""
    return [packet_socket(host, protocol) for protocol in (IPV4, ARP, IPV6)]


def checksum(data):
    total = sum(struct.unpack(f"!{(len(data) + 1) // 2}H", data + b"\0" * (len(data) % 2)))
    return struct.pack("!H", 0xFFFF - total % 0xFFFF)


def ipv4(source, destination, protocol, payload, options=b"", fragment=0, identifier=1):
    start = struct.pack("!BBHHHBB", 0x45 + len(options) // 4, 0, 20 + len(options) + len(payload), identifier, fragment, 64, protocol)
    rest = socket.inet_aton(source) + socket.inet_aton(destination) + options
    return start + checksum(start + rest) + rest + payload


def udp(destination_port, payload):
    return struct.pack("!HHHH", 40000, destination_port, 8 + len(payload), 0) + payload


def ethernet(destination, source, protocol, payload):
    return octets(destination) + octets(source) + struct.pack("!H", protocol) + payload


def wrapped(tunnel, key, number, text):
    """IP protocol and payload of a tunnel packet with a datagram for machine NUMBER."""
    frame = ethernet(mac(number), mac(99), IPV4, ipv4("10.0.1.99", f"10.0.1.{number}", 17, udp(9, text)))
    if tunnel == "gre":
        return 47, struct.pack("!HHI", 0x2000, 0x6558, key) + frame
    return 17, udp(4789, struct.pack("!II", 0x08000000, key << 8) + frame)


def send_ip(place, packet):
    with inside(place), socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as raw:
        raw.sendto(packet, (socket.inet_ntoa(packet[16:20]), 0))
