"""A Debian 13 host with systemd, its networks and real programs, for host_search.py."""
import json
import socket
import subprocess

from cluster import Refused
from harness.lan import FAR, ROUTER, host_address, serve, sh
from harness.waiting import wait_until
from hosts import Place
from servers import Server

HOST = {family: host_address(1, family) for family in (4, 6)}
UPLINK = {4: "10.7.0.1", 6: "2001:db8:7::1"}
STORAGE = {4: "10.6.0.2", 6: "fd06::2"}
BEHIND_VPN = {4: "10.9.0.1", 6: "fd09::1"}
CONTAINER = {4: "172.17.0.2"}
# The host's own server, which all firewalls admit, and the port that Docker publishes.
HOST_PORT, DOCKER_PORT = 90, 9000
BOTH = "for v in -4 -6; do {}; done"
MARKER = "nft 'add table inet {0}; add chain inet {0} c {{ type filter hook forward priority {1}; }}; add rule inet {0} c meta mark set mark | {2}'"
OWN_FIREWALL = "table inet own { chain through { type filter hook forward priority 0; policy drop; ct state established accept; }; }"

# The commands for start, reload and stop. Tailscale and Calico have no Debian packages, so their rules stand in for them.
PROGRAMS = {
    "node": ("systemctl start selvage", "systemctl restart selvage", "systemctl stop selvage"),
    "docker": (
        f"""systemctl reset-failed; systemctl start docker; tar -C /usr -c bin/busybox | docker import - tiny
        docker run -d --name app -p {DOCKER_PORT}:88 tiny /bin/busybox sleep inf""",
        "systemctl reload docker", "docker rm -f app; systemctl stop docker docker.socket"),
    "firewalld": ("systemctl start firewalld; firewall-cmd --state", "firewall-cmd --reload", "systemctl stop firewalld"),
    "ufw": (f"ufw allow {HOST_PORT}/tcp; ufw --force enable", "ufw reload", "ufw disable"),
    "wg-quick": ("systemctl start wg-quick@wg0", "systemctl restart wg-quick@wg0", "systemctl stop wg-quick@wg0"),
    # nft can't load what it prints for iptables, so the saved file has only the inet tables.
    "nftables": (
        f"nft '{OWN_FIREWALL}'; {{ echo flush ruleset; nft list ruleset inet | sed '/^table inet firewalld/,/^}}/d'; }} >/etc/nftables.conf",
        "nft -f /etc/nftables.conf", "nft flush ruleset"),
    "tailscale": (
        MARKER.format("ts", -1, "0x40000") + "; sysctl net.ipv4.conf.all.src_valid_mark=1; "
        + BOTH.format("ip $v rule add pref 5210 fwmark 0x80000/0xff0000 lookup main; ip $v rule add pref 5270 lookup 52"),
        "true", "nft destroy table inet ts; " + BOTH.format("ip $v rule del pref 5210; ip $v rule del pref 5270")),
    "calico": (MARKER.format("cali", -170, "0x10000"), "true", "nft destroy table inet cali"),
    "router": tuple(f"sysctl net.ipv4.ip_forward={on} net.ipv6.conf.all.forwarding={on}" for on in (1, 1, 0)),
}


def address(place, link, *addresses):
    sh(place, f"ip link set {link} up" + "".join(f"; ip address add {own} dev {link}" for own in addresses))


def gateways(place, *hops):
    sh(place, "; ".join(f"ip route add default via {hop}" for hop in hops))


class Container(Place):
    """The network namespace of Docker's container."""

    def __init__(self, server):
        path = server.run("realpath $(docker inspect -f '{{.NetworkSettings.SandboxKey}}' app)")
        self.process = subprocess.Popen(
            ["nsenter", f"--net=/proc/{server.init}/root{path}", "sh", "-c", "echo; exec sleep inf"], stdout=subprocess.PIPE)
        self.process.stdout.readline()


class Site:
    """`layout` is a set of: bridged NIC, bridged storage, second uplink, strict rp_filter, loose rp_filter, strict ports."""

    def __init__(self, binary, root, layout, programs, has_node):
        options = ["--resolv-conf=off", "--tmpfs=/var/lib/docker", "--tmpfs=/var/lib/containerd"]
        self.server, self.has_node = Server(binary, HOST[4], root, options), has_node
        self.places = {"host": self.server.network} | {name: Place() for name in ("lan", "far", "storage", "workload")}
        for place in self.places.values():
            sh(place, """sysctl -qe net.ipv4.ip_forward=0 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=0
                sysctl -qe net.ipv6.conf.default.accept_dad=0 net.ipv6.conf.eth0.accept_dad=0""")
        self._connect(layout)
        self._serve()
        self.server.run(f"""ln -s /opt/clone/.build/release/selvage /usr/bin/selvage
            sed s,@PREFIX@,/usr, Packaging/selvage.service.in >/etc/systemd/system/selvage.service
            systemctl mask --no-reload systemd-networkd-wait-online systemd-networkd; systemctl daemon-reload
            echo '<zone><port protocol="tcp" port="{HOST_PORT}"/></zone>' >/etc/firewalld/zones/public.xml
            selvage cluster init --name n1 --address {HOST[4]}""")
        if "strict ports" in layout:
            self.server.run("sed -i s/^StrictForwardPorts=no/StrictForwardPorts=yes/ /etc/firewalld/firewalld.conf")
        if "wg-quick" in programs:
            self._prepare_vpn()

    def _connect(self, layout):
        host, lan, far, storage, workload = self.places.values()
        subprocess.run(["ip", "link", "set", self.server.name, "down", "netns", str(lan.process.pid), "name", "eth0"], check=True)
        lan.cable("wan", far, "eth0")
        host.cable("eth1", storage, "eth0")
        host.cable("vm", workload, "eth0")
        sh(host, "ip -4 address flush dev eth0")
        for number, (part, own) in enumerate([("NIC", [f"{HOST[4]}/24", f"{HOST[6]}/64"]), ("storage", ["10.6.0.1/24", "fd06::1/64"])]):
            is_bridged = f"bridged {part}" in layout
            if is_bridged:
                sh(host, f"ip link add vmbr{number} type bridge mcast_snooping 0; ip link set eth{number} master vmbr{number}")
            address(host, f"vmbr{number}" if is_bridged else f"eth{number}", *own)
        address(lan, "eth0", f"{ROUTER[4]}/24", f"{ROUTER[6]}/64")
        address(lan, "wan", "198.51.100.1/24", "2001:db8:100::1/64")
        address(far, "eth0", f"{FAR[4]}/24", f"{FAR[6]}/64")
        address(storage, "eth0", f"{STORAGE[4]}/24", f"{STORAGE[6]}/64")
        address(workload, "eth0", "10.5.0.2/24", "fd05::2/64")
        # The LAN's router sends the host all that it doesn't know, as an attacker would.
        gateways(lan, *HOST.values())
        gateways(host, *ROUTER.values())
        gateways(far, "198.51.100.1", "2001:db8:100::1")
        gateways(storage, "10.6.0.1", "fd06::1")
        gateways(workload, "10.5.0.1", "fd05::1")
        sh(lan, PROGRAMS["router"][0])
        sh(host, f"sysctl net.ipv4.conf.all.rp_filter={1 if 'strict rp_filter' in layout else 2 * ('loose rp_filter' in layout)}")
        if "second uplink" in layout:
            host.cable("eth2", far, "isp")
            for family, hop, length in (4, "10.7.0.2", 24), (6, "2001:db8:7::2", 64):
                address(host, "eth2", f"{UPLINK[family]}/{length}")
                address(far, "isp", f"{hop}/{length}")
                sh(far, f"ip route add {UPLINK[family]} dev isp src {FAR[family]}")
                sh(host, f"ip route add default via {hop} table 7; ip -{family} rule add from {UPLINK[family]} lookup 7 pref 100")
                # Each provider drops the other's addresses.
                sh(lan, f"ip -{family} rule add from {UPLINK[family]} blackhole")

    def _serve(self):
        for name, place in self.places.items():
            serve(place, name, HOST_PORT if name == "host" else 80)
        serve(self.places["workload"], "workload", 80, socket.SOCK_DGRAM)
        for own in FAR.values():
            serve(self.places["far"], "far", 80, socket.SOCK_DGRAM, own)

    def _prepare_vpn(self):
        """The VPN's server is `far`, and has a private network."""
        self.server.run(f"""cd /etc/wireguard; umask 077; wg genkey >a; wg genkey >b
            printf '%s\\n' '[Interface]' PrivateKey=$(cat a) Address=10.9.0.2/24,fd09::2/64 '[Peer]' PublicKey=$(wg pubkey <b) \
                Endpoint={FAR[4]}:51820 AllowedIPs=0.0.0.0/0,::/0 >wg0.conf
            printf '%s\\n' '[Interface]' PrivateKey=$(cat b) Address={BEHIND_VPN[4]}/24,{BEHIND_VPN[6]}/64 ListenPort=51820 '[Peer]' \
                PublicKey=$(wg pubkey <a) AllowedIPs=10.9.0.2,fd09::2 >server.conf""")
        self.places["far"].run("nsenter", "--mount", "--pid", "--target", self.server.init, "wg-quick", "up", "server")

    def act(self, verb, program):
        """Returns False if the program itself refuses, as ufw and firewalld do after each other's flushes."""
        if program == "node" and not self.has_node:
            return True
        if program == "docker" and verb == "stop" and "container" in self.places:
            self.places.pop("container").end()
        try:
            self.server.run(PROGRAMS[program][["start", "reload", "stop"].index(verb)])
        except Refused as error:
            print(f"        {error.text.strip().splitlines()[-1]}")
            return False
        if program == "docker" and verb == "start":
            self.places["container"] = Container(self.server)
            for port in 80, 88:
                serve(self.places["container"], "container", port, address="0.0.0.0")
        return True

    def publish(self, port):
        workload = {"address": ["10.5.0.2/24", "fd05::2/64"], "host": "n1", "interface": "vm"}
        published = [{"protocol": protocol, "port": port, "to": "b/vm", "target": 80} for protocol in ("tcp", "udp")]
        tenant = {
            "bridges": {"b": {"subnet": ["10.5.0.0/24", "fd05::/64"], "ports": {"vm": workload}}},
            "routers": {"r": {"links": [{"bridge": "b"}], "outside": "hosts", "publish": published}}}
        wait_until(lambda: self.server.run("selvage apply - --wait", json.dumps({"tenants": {"t": tenant}})), "the manifest", 30)

    def alarms(self):
        """Without the notices of repairs."""
        (status,) = json.loads(self.server.run("selvage status --json || true"))
        return [alarm for alarm in status["alarms"] if alarm["kind"] in ("firewall", "outside", "published", "legs")]
