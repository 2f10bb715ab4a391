#!/usr/bin/python3
"""An emulated Debian 12 host with the kernel datapath, Docker and a saved ruleset reboots.   reboot.py BINARY"""
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from rack import (
    BINARY,
    HERE,
    SERVE,
    TINY,
    Guest,
    check,
    finish,
    output,
    servers,
    wait_for,
)

MANIFEST = """tenants: { t: { bridges: { b: { subnet: [10.5.0.0/24, "fd05::/64"] } },
    routers: { r: { links: [{ bridge: b }], outside: hosts, publish: [{ port: PORT, to: b/www, target: 80 }] } } } }"""
# Docker's tables are left out, because iptables can't read nft's copy of them.
SAVE = """nft 'table inet own { chain in { type filter hook input priority 0; tcp dport 23 drop; }; }'
    { echo flush ruleset; nft list ruleset inet; nft list ruleset netdev; } >/etc/nftables.conf; systemctl enable --no-reload nftables"""
LAN = "192.0.2.254", "[2001:db8::fe]"


def start_guest(work):
    output(f"{servers.ROOT}/Packaging/deb", BINARY, f"{work}/deb")
    output("sh", "-ec", f"dpkg-deb --fsys-tarfile {work}/deb/selvage_* >{work}/cargo")
    image = output(f"{HERE}/../Guests/image", f"{servers.ROOT}/.build/guests", output(f"{HERE}/root", "guest"))
    return subprocess.call([f"{HERE}/../Guests/boot", image, f"{work}/cargo", "1", sys.executable, *sys.argv], env=os.environ | {"REBOOT": "reset"})


def fetch(place):
    return output("sh", "-c", f"curl -gs --noproxy '*' -m 5 '{place}' || sleep 1")


def publish(port):
    wait_for(lambda: host.run("selvage apply - --wait", MANIFEST.replace("PORT", str(port))), 300, "the manifest")


def works(when):
    wait_for(lambda: fetch("192.0.2.1:82") == fetch("[2001:db8::1]:82") == "hello", 300, f"the published port {when}")
    wait_for(lambda: host.run(f"docker exec www timeout 20 wget -qO- {' '.join(LAN)}") == "outsideoutside", 120, f"egress {when}")
    check(f"egress and the published port work {when}, and the withdrawn port is closed", not fetch("192.0.2.1:81"))


if "GUESTS" not in os.environ:
    with tempfile.TemporaryDirectory() as directory:
        sys.exit(start_guest(directory))
# This script's namespace is the LAN's router.
Path(os.environ["GUESTS"], "index.html").write_text("outside")
output("sh", "-ec", """sysctl net.ipv6.conf.underlay.disable_ipv6=0; ip address add 2001:db8::fe/64 dev underlay nodad
    ip route add 172.17.0.0/16 via 192.0.2.1""")
subprocess.Popen([sys.executable, "-m", "http.server", "-b", "::", "-d", os.environ["GUESTS"], "80"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
host = Guest("h1")
wait_for(lambda: host.run("hostname"), 600, "the boot")
host.run(f"""tar -C / --keep-directory-symlink -xf /dev/vdb; {TINY}
    printf '%s\\n' Gateway=192.0.2.254 Address=2001:db8::1/64 Gateway=2001:db8::fe LinkLocalAddressing=ipv6 >>/etc/systemd/network/h1.network
    networkctl reload; selvage cluster init --name n1 --address 192.0.2.1; systemctl enable --now selvage docker
    tar -C /srv/tiny -c . | docker import -c 'CMD trap exit TERM; {SERVE} & wait' - tiny""")
publish(81)
host.run("""docker network create -d selvage --ipam-driver selvage --ipam-opt bridge=t/b --ipv6 --subnet 10.5.0.0/24 b
    docker run -d --restart always --name www --network b tiny; docker run -d --restart always -p 9000:80 tiny sh -c 'httpd -p 88 -h /www; trap exit TERM; httpd -f -h /www & wait' """)
wait_for(lambda: fetch("192.0.2.1:81"), 120, "the first port")
check("the saved file has Selvage's rules", "dport 81" in host.run(f"{SAVE}; cat /etc/nftables.conf"))
publish(82)
BOOT = "cat /proc/sys/kernel/random/boot_id"
before = host.run(f"{BOOT}; systemd-run -q --on-active=1 --timer-property=AccuracySec=1 reboot")
wait_for(lambda: host.run(f"sleep 3; {BOOT}") != before, 600, "the reboot")
check("the operator's firewall is loaded", "dport 23" in host.run("nft list table inet own"))
works("after the reboot")
wait_for(lambda: fetch("192.0.2.1:9000") == host.run("curl -sm 5 172.17.0.2:88") == "hello", 120, "Docker's own container")
check("Docker's unpublished ports are closed", not fetch("172.17.0.2:88"))
check("all is green", "kernel datapath" in wait_for(lambda: host.run("selvage status --strict"), 60, "a green status"))
host.run("nft 'add chain inet own through { type filter hook forward priority 0; }; add rule inet own through tcp sport 82 drop'")
check("status names a rule that blocks", wait_for(lambda: "tcp sport 82 drop" in host.run("selvage status || true"), 60, "the alarm"))
host.run("systemctl reload nftables")
works("after a reload")
finish()
