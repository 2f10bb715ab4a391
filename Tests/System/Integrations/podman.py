#!/usr/bin/python3
"""podman 4 by CNI on Debian 12, and podman 5 by netavark on Debian 13.   podman.py BINARY"""
from rack import SERVE, check, cluster, documented, finish, life, ports, prepare, refused, serves

RUN = "podman run --network web --stop-signal KILL"


class Podman:
    run = f"{RUN} -d --name {{0}} --rootfs /srv/tiny {SERVE}"
    stop, start, kill, remove = "podman stop {0}", "podman start {0}", "podman kill {0}", "podman rm -f {0}"
    address = "podman inspect {0} --format '{{{{.NetworkSettings.Networks.web.IPAddress}}}}'"

    def __init__(self, title, owner):
        self.title, self.owner = title, owner


prepare("runtimes", "trixie")
for root, first, podman in ("runtimes", 1, Podman("podman 4", "cni")), ("trixie", 4, Podman("podman 5", "podman")):
    n1, n2, n3 = hosts = cluster(root, first)
    for host in hosts:
        host.run("cat >/etc/containers/containers.conf", '[engine]\nruntime = "runc"\n[containers]\ndefault_ulimits = []\npids_limit = 0\n')
        if root == "trixie":
            host.run("podman network create -d selvage -o bridge=acme/web -o keep=2 web")
        else:
            host.run("cat >>/etc/containers/containers.conf", documented("how-to/containers.md", "toml"))
            host.run("cat >/etc/cni/net.d/web.conflist", documented("how-to/containers.md", "json").replace('"bridge"', '"keep": 2, "bridge"'))
    life(podman, hosts)
    n3.run(f"{RUN} -d --name www --ip 10.0.1.80 --mac-address 02:00:00:00:00:80 -p 8080:80 --rootfs /srv/tiny {SERVE}")
    check("--ip, --mac-address and -p", serves(n3, "10.0.1.80", "127.0.0.1:8080") and ports(n3)["www"]["mac"] == "02:00:00:00:00:80")
    check("a container on another host finds it by name", n1.run(f"{RUN} --rm --rootfs /srv/tiny wget -qO- www") == "hello")
    check("podman shows a refusal", "belongs to acme/web/www" in n1.run(f"! {RUN} --rm --ip 10.0.1.80 --rootfs /srv/tiny true 2>&1"))
    if root == "trixie":
        n1.run(f"podman run -d --name safe --network web:selvage.security=www --rootfs /srv/tiny {SERVE}")
        check("a container names its security group", ports(n3)["safe"]["security"] == ["www"])
        refused("a network needs a bridge", "no such", 125, lambda: n1.run("podman network create -d selvage -o bridge=acme/wbe other"))
    for host in hosts:
        host.destroy()
finish()
