#!/usr/bin/python3
"""Two hosts lose power and one returns: podman's and Docker's containers and libvirt's guest start again.   outage.py BINARY"""
import subprocess
import time

from rack import (
    INSTALL,
    SERVE,
    TINY,
    address,
    boot,
    check,
    documented,
    domain,
    each,
    finish,
    found,
    ports,
    prepare,
    serves,
    wait_for,
)

DOCKER = "docker run -d --restart always --stop-signal KILL"
SERVICES = "selvage docker containerd libvirtd"


def page(name):
    return f"sh -c 'echo {name} >/www/name; exec {SERVE}'"


def addresses(known):
    return sorted(own for port in known.values() for own in port["addresses"])


def serves_name(name, place):
    return wait_for(lambda: n1.run(f"curl -sS -m 5 {place}/name") == name, 60, f"{name} at {place}")


prepare("runtimes")
n1, n2 = hosts = boot("runtimes", 2)
each(lambda host: host.run(f"{INSTALL} /opt/deb/selvage_*; {TINY}"), hosts)
found(hosts)
n1.run("selvage attach acme/web; /opt/tests/guest")
n1.run("cat >/etc/containers/containers.conf", '[engine]\nruntime = "runc"\n[containers]\ndefault_ulimits = []\npids_limit = 0\n'
       + documented("how-to/containers.md", "toml"))
n1.run("cat >/etc/cni/net.d/web.conflist", documented("how-to/containers.md", "json"))
n1.run(f"""systemctl start docker; tar -C /srv/tiny -c . | docker import - tiny
    docker network create -d selvage --ipam-driver selvage --ipam-opt bridge=acme/web --subnet 10.0.1.0/24 web
    {DOCKER} --name fixed --network name=web,driver-opt=selvage.security=www --ip 10.0.1.80 -p 8080:80 tiny {page("fixed")}
    for name in aa bb cc; do {DOCKER} --name $name --network web tiny sh -c "echo $name >/www/name; exec {SERVE}"; done
    podman run -d --restart always --name pod --network web --stop-signal KILL --rootfs /srv/tiny {SERVE}""")
n1.run("virsh define /dev/stdin; virsh autostart vm1; virsh start vm1", domain(1))
serves(n1, "10.0.1.11")
before = wait_for(lambda: {"aa", "bb", "cc", "fixed", "pod"} <= set(known := ports(n1)) and known, 60, "all names")

# A container's root is volatile, so it can't reboot. Instead, all processes that a power cut would end are killed.
subprocess.run(["ip", "link", "set", n2.name, "down"], check=True)
n2.run("systemctl stop selvage")
n1.run(f"""systemctl mask --runtime {SERVICES} docker.socket; systemctl kill -s KILL {SERVICES}
    kill -KILL $(cat /run/libvirt/qemu/vm1.pid) $(pgrep --ns 1 --nslist pid -x conmon) $(pgrep -x httpd); systemctl stop {SERVICES} docker.socket
    for link in $(ip -brief link | grep -o '^sv[0-9a-f]*'); do ip link delete $link || true; done
    umount /run/netns/* /run/docker/netns/* || true; rm -rf /run/libpod/* /run/runc/* /run/netns/* /run/libvirt/qemu/* /run/docker/* /run/containerd/*
    systemctl unmask --runtime {SERVICES} docker.socket; systemctl start {SERVICES} podman-restart""")
check("podman's container and the guest have their addresses", serves(n1, address(before["pod"]), "10.0.1.11"))
check("Docker's container has its fixed address and published port", serves_name("fixed", "10.0.1.80") and serves_name("fixed", "127.0.0.1:8080"))
for name in "aa", "bb", "cc":
    own = wait_for(lambda name=name: n1.run(f"docker inspect {name} --format '{{{{.NetworkSettings.Networks.web.IPAddress}}}}'"), 60, "an address")
    check(f"Docker's container {name} serves, and has its name", serves_name(name, own)
          and wait_for(lambda name=name, own=own: own in n1.run(f"busybox nslookup -type=a {name}.acme.internal 10.0.1.1"), 60, "its name"))
check("a new container needs quorum", "no quorum" in n1.run("! docker run --rm --network web tiny true 2>&1"))
n1.run("docker restart aa; podman restart pod")

subprocess.run(["ip", "link", "set", n2.name, "up"], check=True)
n2.run("systemctl start selvage")
wait_for(lambda: n1.run("selvage status --strict"), 90, "a healthy cluster")
after = ports(n2)
check("no address has two holders, and none is new", addresses(after) == addresses(before))
check("all serve at the addresses of their ports", all(serves_name(name, address(after[name])) for name in ("aa", "bb", "cc", "fixed"))
      and serves(n1, address(after["pod"]), "10.0.1.11") and after["fixed"]["security"] == ["www"])

n1.run("systemctl stop selvage")
began = time.monotonic()
n1.run("docker rm -f aa")
check("removing a container doesn't wait for the stopped node", time.monotonic() - began < 14)
n1.run("systemctl start selvage; docker run --rm --network web tiny true")
check("the stand-in ends", wait_for(lambda: not n1.run("pgrep -f '^sel-docker' || true"), 30, "the stand-in's end"))
finish()
