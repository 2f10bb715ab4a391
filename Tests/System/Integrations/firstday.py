#!/usr/bin/python3
"""The first day by the manual, on two emulated Debian hosts behind a LAN's router.   firstday.py BINARY

The hosts have Docker, and get only the package. One has each engine, and they change them at a reboot.
"""
import os
import re
import subprocess
import sys
import tempfile

from rack import (
    BINARY,
    HERE,
    SERVE,
    TINY,
    Guest,
    check,
    documented,
    each,
    finish,
    output,
    servers,
    wait_for,
)

PAGE = servers.page("docs/tutorials/first-cluster.md")
FAR = "198.51.100.10"
# The state of a host before the first day. A small image stands in for the manual's.
HOST = f"""
tar -C /root -xf /dev/vdb; {TINY}
echo Gateway=192.0.2.254 >>/etc/systemd/network/$(hostname).network; networkctl reload
echo nameserver 192.0.2.254 >/etc/resolv.conf
systemctl enable --now docker; tar -C /srv/tiny -c . | docker import -c 'CMD trap exit TERM; {SERVE} & wait' - nginx:alpine
"""


def start_guests(work):
    output(f"{servers.ROOT}/Packaging/deb", BINARY, f"{work}/deb")
    output("tar", "-cf", f"{work}/cargo", "--no-recursion", "-C", f"{work}/deb", *os.listdir(f"{work}/deb"))
    image = output(f"{HERE}/../Guests/image", f"{servers.ROOT}/.build/guests", output(f"{HERE}/root", "guest"))
    return subprocess.call([f"{HERE}/../Guests/boot", image, f"{work}/cargo", "2", sys.executable, *sys.argv],
                           env=os.environ | {"IMAGE": image, "REBOOT": "reset"})


def play_router(work):
    """This script's namespace is the LAN's router. Returns the server beyond it."""
    far = servers.Place()
    far.cable("eth0", None, "wan")
    output("sh", "-ec", "ip link set wan up; ip address add 198.51.100.1/24 dev wan; sysctl net.ipv4.ip_forward=1")
    far.run("sh", "-ec", f"ip address add {FAR}/24 dev eth0; ip route add default via 198.51.100.1; mkdir {work}/www; echo outside >{work}/www/index.html")
    for command in (far.command(sys.executable, "-m", "http.server", "-d", f"{work}/www", "80"),
                    ["dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--local=/org/", f"--host-record=example.org,{FAR}"]):
        subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    return far


def line(words):
    """The manual's command with these words."""
    return re.search(rf"^(?:\w+\$ )?([^`\n]*{re.escape(words)}[^#\n]*)", PAGE, re.MULTILINE)[1].strip()


def follow_manual():
    typed = {host: [] for host in hosts}

    def enter(host, words, token=""):
        typed[host].append(line(words))
        return host.run(line(words).replace("TOKEN", token))

    each(lambda host: enter(host, "apt install ./"), hosts)
    n2.run("echo 'OPTIONS=--datapath userspace' >/etc/selvage/node.env; cat >network.yaml", documented("tutorials/first-cluster.md", "yaml"))
    enter(n1, "cluster init")
    enter(n1, "enable --now")
    enter(n2, "--name n2", enter(n1, "cluster token"))
    enter(n2, "enable --now")
    enter(n2, "network.yaml --wait")
    each(lambda host: [enter(host, "docker network create"), enter(host, "docker run")], hosts)
    for host, lines in typed.items():
        print(*(f"        {host.name}$ {command}" for command in lines), sep="\n")


def works(when):
    def on(number):
        wait_for(lambda: hosts[number - 1].run("timeout 30 " + line("docker exec")) == "outside", 300, f"a page from outside on n{number} {when}")
        wait_for(lambda: far.run("curl", "-sS", "--noproxy", "*", "-m", "5", f"192.0.2.{number}:8080") == "hello", 60, f"a page from n{number} {when}")

    each(on, (1, 2))
    check(f"both containers resolve a name, fetch a page and serve one {when}")


def engines():
    return [re.search(r"(\w+) datapath", n1.run(f"selvage status --host n{number}"))[1] for number in (1, 2)]


def reboot(host):
    engine = "userspace" if host is n1 else "kernel"
    boot = "cat /proc/sys/kernel/random/boot_id"
    before = host.run(f"echo 'OPTIONS=--datapath {engine}' >/etc/selvage/node.env; {boot}; systemd-run -q --on-active=1 --timer-property=AccuracySec=1 reboot")
    wait_for(lambda: host.run(boot) != before, 600, "the reboot")


def cloud_image(work):
    """A guest in a guest would be too slow. This one runs beside n2, whose unused second card stands in for its tap."""
    output("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", f"{work}/own-key")
    manifest = re.sub(r"ssh-ed25519 [^\]\n]*", output("cat", f"{work}/own-key.pub"), documented("how-to/cloud-init.md", "yaml"))
    n2.run("ip link set eth1 name tap0; ip link set tap0 up; selvage apply - --wait; selvage bind acme/web/vm1 n2 tap0 --wait", manifest)
    output("sh", "-ec", "ip tuntap add vm mode tap; ip link set vm master cable up")
    image = os.environ["IMAGE"]
    subprocess.Popen([
        "qemu-system-x86_64", "-machine", "q35", "-accel", "tcg", "-cpu", "max,la57=off", "-m", "1G", "-nodefaults", "-display", "none",
        "-kernel", f"{image}/kernel", "-initrd", f"{image}/initrd", "-append", "root=/dev/vda rw console=ttyS0 quiet mitigations=off",
        "-drive", f"file={image}/disk,format=raw,if=virtio,snapshot=on,cache=unsafe", "-serial", f"file:{work}/vm.console",
        "-nic", "tap,ifname=vm,script=no,downscript=no,model=virtio-net-pci",
        "-smbios", re.search(r"-smbios '(.*?)'", servers.page("docs/how-to/cloud-init.md"))[1]], env=os.environ | {"TMPDIR": work})
    ssh = ["ssh", "-F", "none", "-i", f"{work}/own-key", "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "-oConnectTimeout=20", "-oBatchMode=yes"]
    said = wait_for(lambda: far.run("sh", "-c", '"$@" || { sleep 3; false; }', "-", *ssh, "-p", "2222", "debian@192.0.2.1", "hostname; cat /etc/motd"), 600, "a login")
    check("cloud-init gets name, key and user data, and ssh logs in from outside by the other host", said.split("\n") == ["vm1", "Welcome"])


def shared_card():
    manifest = next(text for _, text in servers.blocks(servers.page("docs/how-to/internet-access.md")) if "nic: eth0" in text)
    n1.run("selvage apply - --wait", manifest)
    n1.run("""docker network create -d selvage --ipam-driver selvage --ipam-opt bridge=home/web --subnet 10.0.1.0/24 home
        docker run -d --network home --ip 10.0.1.11 nginx:alpine""")
    fetch = "curl -sS --noproxy '*' -m 5 192.0.2.80"
    for carrier in "n1", "n2":
        wait_for(lambda: {far.run("sh", "-c", fetch), n1.run(fetch), n2.run(fetch)} == {"hello"}, 120, "the virtual address")
        check(f"the LAN and both hosts reach an address on the card that {carrier} shares")
        n1.run(f"selvage delete port home/lan/{carrier} --wait")


if "GUESTS" not in os.environ:
    with tempfile.TemporaryDirectory() as directory:
        sys.exit(start_guests(directory))
n1, n2 = hosts = [Guest("h1"), Guest("h2")]
far = play_router(os.environ["GUESTS"])
each(lambda host: [wait_for(lambda: host.run("hostname"), 600, "the boot"), host.run(HOST)], hosts)
follow_manual()
check("n1 has the kernel's engine, n2 the other", engines() == ["kernel", "userspace"])
works("at first")
check("all is green", wait_for(lambda: n1.run("selvage status --strict"), 60, "a green status"))
for mishap in "nft flush ruleset", "systemctl restart docker", "systemctl restart systemd-networkd":
    each(lambda host, mishap=mishap: host.run(mishap), hosts)
    works(f"after {mishap}")
each(reboot, hosts)
works("after a reboot")
check("with the other engines", engines() == ["userspace", "kernel"])
shared_card()
cloud_image(os.environ["GUESTS"])
finish()
