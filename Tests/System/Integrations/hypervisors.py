#!/usr/bin/python3
"""Debian 13's Incus and libvirt, which only name a `hostBridge`.   hypervisors.py BINARY"""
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

NETWORK = """
tenants:
  acme:
    securityGroups: { www: { in: [{ protocol: tcp, port: [23, 80] }] }, closed: {} }
    bridges: { web: { subnet: 10.0.1.0/24, dhcp: true, dns: true, security: www, hostBridge: vmbr10, guestRetention: 0 } }
    routers: { gw: { links: web, outside: hosts } }
"""

prepare("hypervisors")
*hosts, far = boot("hypervisors", 3)
n1, n2 = hosts
far.run(f"{TINY}\nip address add 198.51.100.10 dev lo; systemd-run busybox httpd -f -h /srv/tiny/www")
each(lambda host: host.run(f"ip route add default via 192.0.2.3; {INSTALL} /opt/deb/selvage_*; {TINY}"), hosts)
found(hosts, network=NETWORK)
n1.run("selvage attach acme/web")
each(lambda host: host.run(f"""/opt/tests/guest; cd /srv; cp guest/lease tiny
    printf '#!/bin/sh\\ntrap exit PWR; ip link set eth0 up; udhcpc -q -t 200 -T 1 -s /lease; {SERVE} & wait\\n' >tiny/sbin/init
    chmod +x tiny/sbin/init; cp -a tiny rootfs; printf 'architecture: x86_64\\ncreation_date: 1\\n' >metadata.yaml
    tar -cf image.tar metadata.yaml rootfs; systemctl start incus.socket; incus storage create default dir
    incus profile device add default root disk path=/ pool=default; incus profile set default security.privileged=true
    incus image import image.tar --alias tiny
    {documented("how-to/host-bridges.md", "").splitlines()[0]}""", timeout=600), hosts)


def fetches(host, instance, place):
    return host.run(f"incus exec {instance} -- timeout 3 wget -qO- {place} || true") == "hello"


def until(condition, what):
    check(what, wait_for(condition, 90, what))


each(lambda n: hosts[n % 2].run(f"incus launch tiny c{n}", timeout=600), range(6))
until(lambda: set(ports(n1, "incus")) == {f"c{n}" for n in range(6)}, "Incus: instances on two hosts get ports of their names")
until(lambda: fetches(n1, "c0", "c1.acme.internal") and fetches(n2, "c1", "c2.acme.internal"), "they reach each other by name")
until(lambda: fetches(n1, "c0", "198.51.100.10") and fetches(n2, "c1", "198.51.100.10"), "and the outside")
check("they have the overlay's MTU", "mtu 1450" in n1.run("incus exec c0 -- ip link show eth0"))
n1.run("selvage set port c1 security=closed --wait")
before = ports(n1)["c1"]
n2.run("incus stop -f c1; incus rename c1 db; incus start db")
until(lambda: fetches(n2, "db", "c0.acme.internal"), "one restarts under a new name")
check("with its address and its group", address(before) in n1.run("incus exec c0 -- nslookup -type=a db.acme.internal")
      and not fetches(n1, "c0", address(before)))
n2.run("incus copy db copy; incus start copy")
until(lambda: fetches(n1, "c0", "copy.acme.internal"), "a copy gets a port of its own")
n1.run("systemctl stop selvage; incus restart -f c2; systemctl start selvage")
until(lambda: fetches(n2, "c3", "c2.acme.internal"), "one that starts while the node is stopped is adopted later")
n2.run("incus delete -f c3; incus launch tiny c3")
until(lambda: fetches(n1, "c0", "c3.acme.internal"), "a new instance gets the name of a deleted one")
each(lambda host: host.run("incus list -f csv -c n | xargs incus delete -f"), hosts)
until(lambda: not ports(n1, "incus"), "deleted instances lose their ports")

n1.run("virsh define /dev/stdin; virsh start vm1", domain(1, interface=documented("how-to/host-bridges.md", "xml")))
vm = wait_for(lambda: ports(n1, "libvirt").get("vm1"), 60, "the guest's port")
check("libvirt: a guest with a plain bridge interface serves", wait_for(lambda: serves(n1, address(vm)), 300, "the boot"))
n1.run(f"mkfifo /run/commands; systemd-run sh -c 'busybox nc {address(vm)} 23 <>/run/commands >/run/replies'")


def session_answers(word):
    n1.run(f"echo echo {word} >/run/commands", timeout=10)
    return wait_for(lambda: word in n1.run("cat /run/replies"), 60, "a reply in the open connection")


n1.run("systemctl restart libvirtd; virsh list")
check("also after a restart of libvirtd", session_answers("before"))
for number, (host, target) in enumerate([(n1, 2), (n2, 1)] * 2):
    wait_for(lambda: sum("vm1" in one.run("virsh list --all") for one in hosts) == 1, 30, "one guest")
    host.run(f"virsh migrate --live --persistent --undefinesource vm1 qemu+tcp://192.0.2.{target}/system tcp://192.0.2.{target}")
    check(f"it migrates to n{target} with its connection",
          session_answers(f"after{number}") and (ports(n1)["vm1"]["host"], ports(n1)["vm1"]["created"]) == (f"n{target}", vm["created"]))
n1.run("virsh destroy vm1")
until(lambda: "host" not in ports(n1)["vm1"], "a stopped guest keeps its port")
n1.run("virsh undefine vm1")
until(lambda: "vm1" not in ports(n1), "an undefined one loses it")
finish()
