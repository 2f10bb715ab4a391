"""Replays what Proxmox VE 9 does to a guest's interface, as read in pve-common's Network.pm. Proxmox itself doesn't run.

Guests are namespaces, so their taps are veths. All hosts share one /etc/pve, as in a Proxmox cluster.
"""
import re
import subprocess
from pathlib import Path

import hosts
from harness.lan import serve, sh


def mount_configuration(lan, is_clustered):
    """Gives this mount namespace an /etc with a pve directory."""
    subprocess.run(["cp", "-a", "/etc", lan.directory], stderr=subprocess.DEVNULL, check=False)
    subprocess.run(["mount", "--bind", f"{lan.directory}/etc", "/etc"], check=True)
    Path("/etc/pve/nodes").mkdir(parents=True)
    if is_clustered:
        create_cluster()


def create_cluster():
    Path("/etc/pve/corosync.conf").write_text("totem {\n  cluster_name: rack\n}\n")


class Guest:
    """Its eth0 is a bridge with a leg for each host, so that it can migrate with its sockets."""

    def __init__(self, lan, vmid, name, host, bridge="vmbr10", firewall=False, mac=None, container=False, static=None):
        self.lan, self.vmid, self.name, self.host, self.bridge, self.firewall = lan, vmid, name, host, bridge, firewall
        self.mac, self.container = mac or f"bc:24:11:00:{vmid >> 8:02x}:{vmid & 255:02x}", container
        self.interface = f"{'veth' if container else 'tap'}{vmid}i0"
        self.address, self.running, self.static = None, False, static
        self.place = lan.places[f"guest {len(lan.places)}"] = hosts.Place()
        sh(self.place, f"""ip link add eth0 address {self.mac} mtu 1450 type bridge mcast_snooping 0; ip link set eth0 up
            sysctl -q net.ipv6.conf.default.disable_ipv6=1 net.ipv6.conf.eth0.accept_dad=0""")
        for port in 22, 80:
            serve(self.place, name, port)
        self.save()

    @property
    def file(self):
        return Path(f"/etc/pve/nodes/{self.host}/{'lxc' if self.container else 'qemu-server'}/{self.vmid}.conf")

    def save(self):
        self.file.parent.mkdir(parents=True, exist_ok=True)
        head = f"hostname: {self.name}\nnet0: name=eth0,hwaddr=" if self.container else f"name: {self.name}\nnet0: virtio="
        new = self.file.with_suffix(".tmp")
        cloud_init = f"\nide2: local-lvm:vm-{self.vmid}-cloudinit,media=cdrom\nipconfig0: gw=10.0.1.1"
        static = f"{'' if self.container else cloud_init},ip={self.static}/24" if self.static else ""
        new.write_text(f"{head}{self.mac.upper()},bridge={self.bridge},firewall={int(self.firewall)}{static}\n")
        new.rename(self.file)

    def create_interface(self, host):
        self.place.cable(f"leg-{host}", self.lan.places[host], self.interface)
        sh(self.lan.places[host], f"""sysctl -q net.ipv6.conf.{self.interface}.disable_ipv6=1
            ip link set {self.interface} up promisc on mtu $(ip -o link show {self.bridge} | grep -oP 'mtu \\K\\d+')""")
        self.plug(host)

    def plug(self, host):
        fwbr, fwln, fwpr = f"fwbr{self.vmid}i0", f"fwln{self.vmid}i0", f"fwpr{self.vmid}p0"
        behind_firewall = f"""ip link add {fwbr} type bridge; ip link add {fwln} type veth peer name {fwpr}
            for name in {fwbr} {fwln} {fwpr}; do sysctl -q net.ipv6.conf.$name.disable_ipv6=1; ip link set $name up; done
            ip link set {fwpr} master {self.bridge}; ip link set {fwln} master {fwbr}; ip link set {self.interface} master {fwbr}"""
        sh(self.lan.places[host], behind_firewall if self.firewall else f"ip link set {self.interface} master {self.bridge}")
        self.reset_qdiscs(host)

    def reset_qdiscs(self, host):
        """Proxmox does this after plugging and for each new rate. It fails the start if it can't add its ingress qdisc."""
        sh(self.lan.places[host], f"""tc qdisc del dev {self.interface} ingress || true; tc qdisc del dev {self.interface} root || true
            tc qdisc add dev {self.interface} handle ffff: ingress""")

    def unplug(self, host):
        firewall = f"; ip link delete fwln{self.vmid}i0; ip link delete fwbr{self.vmid}i0" if self.firewall else ""
        sh(self.lan.places[host], f"ip link set {self.interface} nomaster{firewall}")

    def start(self):
        self.create_interface(self.host)
        sh(self.place, f"ip link set leg-{self.host} master eth0")
        self.running = True
        return self

    def stop(self, host=None):
        self.unplug(host or self.host)
        sh(self.lan.places[host or self.host], f"ip link delete {self.interface}")
        self.running = host is not None

    def destroy(self):
        self.stop()
        self.file.unlink()

    def change(self, **settings):
        """`qm set --net0` of a running guest: the same interface is plugged again."""
        self.unplug(self.host)
        vars(self).update(settings)
        self.save()
        self.plug(self.host)

    def move_configuration(self, host):
        old, self.host = self.file, host
        self.file.parent.mkdir(parents=True, exist_ok=True)
        old.rename(self.file)

    def resume_on(self, host):
        """The end of a live migration, after `create_interface(host)`."""
        sh(self.place, f"ip link set leg-{self.host} nomaster; ip link set leg-{host} master eth0")
        self.move_configuration(host)

    def lease(self):
        output = sh(self.place, "busybox udhcpc -i eth0 -f -q -n -T 1 -t 50 -s /bin/true 2>&1")
        return self.configure(re.search(r"lease of (\S+)", output)[1])

    def configure(self, address):
        self.address = address
        sh(self.place, f"ip -4 address flush dev eth0; ip address add {self.address}/24 dev eth0; ip route add default via 10.0.1.1")
        return self.address
