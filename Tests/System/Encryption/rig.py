"""Hosts with one machine each: namespaces of this script, or the Debian guests of Tests/System/Guests/boot.

Both have eth0 at the switch `underlay`, and eth1 without an address at the switch `cable`. The switches are in the script's namespace.
"""
import json
import os
import shlex
import subprocess
import sys

sys.path.append(os.path.join(os.path.dirname(os.path.realpath(__file__)), "../Cluster"))
from cluster import CRASHES, Refused, wait_for

# All frames of machines have this in their source, and pings have the other in their data.
MAC = "52:53:45:43:52"
SECRET = b"confidential"
# Seconds to wait at most. Emulated hosts need them.
PATIENCE = 90


def soon(condition, what):
    return wait_for(condition, PATIENCE, what)


class Shell:
    """A place that runs commands: by default the script's own namespace."""

    def command(self, *words):
        return list(words)

    def run(self, script, text=""):
        done = subprocess.run(self.command("bash", "--norc", "-ec", script), input=text, capture_output=True, text=True, timeout=300, check=False)
        if done.returncode:
            raise Refused(done.returncode, f"{script}\n{done.stderr}{done.stdout}")
        return done.stdout.strip()


class Namespace(Shell):
    def __init__(self, name, on=None):
        self.name = name
        self.on = on or Shell()
        self.on.run(f"ip netns add {name}; ip -n {name} link set lo up")

    def command(self, *words):
        return self.on.command("nsenter", f"--net=/run/netns/{self.name}", *words)


class Host(Shell):
    def __init__(self, number, engine):
        self.number = number
        self.name = f"h{number}"
        self.engine = engine
        self.address = f"192.0.2.{number}"
        self.inner = f"10.0.1.{number}"

    def add_machine(self):
        """It has the MTU of clear tunnels, and knows its neighbors, so that it sends whether or not they answer."""
        self.machine = Namespace(f"vm{self.number}", on=self)
        self.run(f"ip link add tap up type veth peer name eth0 netns vm{self.number} address {MAC}:0{self.number} mtu 1450")
        self.machine.run(f"""ip link set eth0 up; ip address add {self.inner}/24 dev eth0
            for n in 1 2 3; do ip neighbor replace 10.0.1.$n lladdr {MAC}:0$n dev eth0; done""")

    def selvage(self, words, text=""):
        return self.run(f"selvage {words} --socket {self.socket}", text)

    def report(self, what):
        return json.loads(self.selvage(f"{what} --host {self.name} --json"))

    def status(self):
        return self.selvage(f"status --host {self.name}")

    def tunnels(self):
        return self.report("tunnels")[self.name]

    def counter(self, name):
        return int(dict(self.report("datapath")[self.name]["counters"])[name])

    def reaches(self, other, size=56):
        ping = f"ping -c 1 -W 1 -M do -s {size} -p {SECRET.hex()} {other.inner}"
        return soon(lambda: self.machine.run(ping), f"a ping from {self.name} to {other.name}")

    def drop(self, packets):
        """Has the firewall drop these arriving packets, until `nft flush ruleset`."""
        self.run("nft -f -", f"table inet test {{ chain input {{ type filter hook input priority 0; {packets} drop; }}; }}\n")

    def wipe(self):
        self.stop()
        self.run(f"selvage dismantle --data {self.data}; rm -rf {self.data}")


class LocalHost(Host):
    def __init__(self, number, engine):
        super().__init__(number, engine)
        self.data = f"/run/{self.name}"
        self.socket = f"{self.data}.sock"
        self.command = Namespace(self.name).command
        for card, switch in enumerate(("underlay", "cable")):
            Shell().run(f"ip link add {switch}{number} up master {switch} type veth peer name eth{card} netns {self.name}")
        self.run(f"ip link set eth0 up; ip address add {self.address}/24 dev eth0")
        self.add_machine()

    def start(self, options=""):
        words = f"selvage node --data {self.data} --socket {self.socket} --datapath {self.engine} --threads {self.number} {options}"
        with open(f"{self.data}.log", "a") as log:
            self.node = subprocess.Popen(self.command(*words.split()), stdout=log, stderr=log)
        soon(self.status, f"the start of {self.name}")

    def stop(self, signal=15):
        self.node.send_signal(signal)
        assert -self.node.wait() not in CRASHES, f"{self.name} crashed"

    def log(self):
        return self.run(f"cat {self.data}.log || true")


class Guest(Host):
    data = "/var/lib/selvage"
    socket = "/run/selvage.sock"

    def __init__(self, number, engine):
        super().__init__(number, engine)
        self.wait_for_boot()
        # A killed node stays away until the test starts it.
        self.run("""tar -xf /dev/vdb -C / --keep-directory-symlink; mkdir /etc/systemd/system/selvage.service.d
            printf '[Service]\\nRestart=no\\n' >/etc/systemd/system/selvage.service.d/test.conf; systemctl enable selvage""")
        self.add_machine()

    def command(self, *words):
        return ["ssh", "-F", f"{os.environ['GUESTS']}/ssh_config", "-oConnectTimeout=60", self.name, shlex.join(words)]

    def wait_for_boot(self, other_than=None):
        def boot():
            found = self.run("cat /proc/sys/kernel/random/boot_id")
            return found != other_than and found

        self.boot = wait_for(boot, 300, f"the boot of {self.name}")

    def reboot(self):
        self.run("systemd-run --no-block systemctl reboot")
        self.wait_for_boot(other_than=self.boot)
        self.add_machine()

    def start(self, options=""):
        self.run(f"echo 'OPTIONS=--datapath {self.engine} {options}' >/etc/selvage/node.env; systemctl start selvage")

    def stop(self, signal=15):
        self.run(f"systemctl kill --kill-whom=main --signal={signal} selvage; systemctl stop selvage")

    def log(self):
        return self.run("journalctl --unit selvage --output cat")


def join(host, sponsor, options=None):
    token = soon(lambda: sponsor.selvage("cluster token"), "a token")
    host.run(f"selvage cluster join {token} --name {host.name} --data {host.data} {options or '--address ' + host.address}")
    host.start()


def found(hosts, flags="", place=lambda host: f"--address {host.address}"):
    """Makes a cluster in which all machines reach the first one."""
    first = hosts[0]
    first.run(f"selvage cluster init --name {first.name} --data {first.data} {place(first)} {flags}")
    first.start()
    for host in hosts[1:]:
        join(host, first, place(host))
    ports = {
        f"vm{host.number}": {"host": host.name, "interface": "tap", "mac": f"{MAC}:0{host.number}", "address": f"{host.inner}/24"}
        for host in hosts
    }
    soon(lambda: apply(first, tenants={"acme": {"bridges": {"web": {"ports": ports}}}}), "the network")
    for host in hosts[1:]:
        host.reaches(first)


def apply(host, seconds=PATIENCE, **manifest):
    return host.selvage(f"apply - --wait --wait-seconds {seconds}", json.dumps({"tenants": {}, **manifest}))
