#!/usr/bin/python3
"""The image of the static binary (STATIC) with podman and Docker of Debian 13, by the manual's commands.   image.py BINARY"""
import os
import re

from rack import (
    TINY,
    boot,
    check,
    documented,
    finish,
    output,
    prepare,
    refused,
    servers,
    serves,
    wait_for,
)

ARCHIVE = f"{servers.ROOT}/.build/image/selvage.tar"
NETWORK = """tenants: { t: { bridges: { lan: { subnet: 10.0.1.0/24, ports: { www: { address: 10.0.1.11/24, host: n1, interface: tap0 } } } },
    routers: { gw: { links: [{ bridge: lan }], outside: hosts, publish: [{ port: 80, to: lan/www }] },
      isp: { bgp: { as: 65002 }, ports: { up: { address: 100.64.1.1/30, host: n1, interface: up0, peers: { address: 100.64.1.2, as: 65001 } } } } } } }"""
PEER = "router id 100.64.1.2; protocol device {} protocol bgp { local as 65001; neighbor 100.64.1.1 as 65002; ipv4 { import all; export none; }; }"

if "SELVAGE_ISOLATED" not in os.environ:
    output(f"{servers.ROOT}/Packaging/image/build", os.environ["STATIC"], ARCHIVE)
prepare("platforms")
check(f"the archive has {os.path.getsize(ARCHIVE) / 1e6:.1f} MB", os.path.getsize(ARCHIVE) <= 45e6)
n1, n2 = boot("platforms", 2, options=[f"--bind-ro={ARCHIVE}:/opt/clone/selvage.tar"])
# These hosts are containers themselves, and can't raise their limits.
n1.run("cat >/etc/containers/containers.conf", '[engine]\nruntime = "runc"\n[containers]\ndefault_ulimits = []\npids_limit = 0\n')
n2.run("systemctl start docker")

for host, runtime in (n1, "podman"), (n2, "docker"):
    host.run(documented("how-to/install.md", "sh", "8080").replace("podman", runtime).replace("--rm", "--detach --name lab").replace("sudo ", ""))
    log = wait_for(lambda host=host, runtime=runtime: host.run(f"{runtime} logs lab | grep -B 99 secret="), 120, "the console's address")
    url, secret = re.search(r"(http://\S+)#secret=(\w+)", log).groups()
    check(f"{runtime} runs a lab", "3 of 3 as expected" in log)
    check("and its console", "<title>" in host.run(f"curl -fsS {url}") and "acme/web" in host.run(f"curl -fsS --oauth2-bearer {secret} {url}v1/bridges"))
    check("which stops on SIGTERM", host.run(f"{runtime} stop lab >/dev/null; {runtime} wait lab") == "0")

image = n1.run("podman images -q")
refused("a node names the mounts that it lacks", "-v /:/host:ro", 64, lambda: n1.run(f"podman run --rm --network host {image} node"))
n1.run("nft 'table inet own { set blocked { type ipv4_addr; flags interval; elements = { 203.0.113.0/24 }; }; }'")
n1.run(documented("how-to/install.md", "sh", "cluster init").replace("sudo ", ""))
n1.run(f"""{TINY}
    ip route add default via 192.0.2.2; cat >/run/peer.conf
    for end in tap0=10.0.1.11/24 up0=100.64.1.2/30; do
        name=${{end%=*}}; ip netns add $name; ip link add $name up type veth peer name eth0 netns $name
        ip -n $name address add ${{end#*=}} dev eth0; ip -n $name link set eth0 up
    done
    ip -n tap0 route add default via 10.0.1.1; ip netns exec tap0 busybox httpd -h /srv/tiny/www
    ip netns exec up0 bird -c /run/peer.conf -s /run/peer.ctl""", PEER)
wait_for(lambda: n1.run("podman exec -i selvage selvage apply - --wait", NETWORK), 60, "the network")
check("a node publishes a port on the host's network", serves(n2, "192.0.2.1"))
check("with the host's nft", n1.run("podman exec selvage nft --version") == n1.run("nft --version") and "selvage" in n1.run("nft list ruleset"))
check("its BIRD peers", wait_for(lambda: "established" in n1.run("podman exec selvage selvage bgp status"), 60, "a BGP session"))
n1.run("podman restart selvage")
check("it comes back after a restart", serves(n2, "192.0.2.1"))
n1.run(documented("how-to/install.md", "sh", "dismantle").replace("sudo ", ""))
check("dismantle removes its links and rules", "sel" not in n1.run("ip -brief link; nft list tables"))

n1.run("nft flush ruleset; rm /usr/sbin/nft")
n1.run(documented("how-to/install.md", "sh", "cluster init").replace("sudo ", ""))
check("on a host without nft, the image's own works", serves(n2, "192.0.2.1"))
finish()
