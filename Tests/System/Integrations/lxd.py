#!/usr/bin/python3
"""LXD and systemd-nspawn, with ports that are bound in advance.   lxd.py BINARY"""
from rack import NETWORK, SERVE, check, cluster, each, finish, prepare, serves, wait_for

prepare("runtimes")
n1, n2, n3 = hosts = cluster("runtimes")
many = range(20, 70)
n3.run("selvage apply -", NETWORK.replace("        ports:\n", "        ports:\n" + "".join(f"          c{n}: {{ address: 10.0.1.{n}/24 }}\n" for n in many)))
each(lambda host: host.run(f"""cd /srv
    printf '#!/bin/sh\\n[ $1 != bound ] || ip address add $ip/$mask dev eth0\\n' >tiny/lease
    printf '#!/bin/sh\\ntrap exit PWR; ip link set eth0 up; udhcpc -q -t 200 -T 1 -s /lease; {SERVE} & wait\\n' >tiny/sbin/init
    chmod +x tiny/lease tiny/sbin/init; cp -a tiny rootfs; printf 'architecture: x86_64\\ncreation_date: 1\\n' >metadata.yaml
    tar -cf image.tar metadata.yaml rootfs; systemctl start lxd.socket; lxc storage create default dir
    lxc profile device add default root disk path=/ pool=default; lxc profile set default security.privileged=true
    lxc image import image.tar --alias tiny"""), hosts[:2])

n1.run("selvage bind acme/web/vm1 n1 sv-vm1; systemd-run systemd-nspawn --register=no --keep-unit -D /srv/tiny --network-veth-extra=sv-vm1:eth0 /sbin/init")
check("systemd-nspawn: a container gets its address, and serves", serves(n3, "10.0.1.11"))


def do(command, numbers):
    each(lambda n: hosts[n % 2].run(command.format(f"c{n}", f"n{n % 2 + 1}"), timeout=600), numbers)


def all_serve():
    return serves(n3, *(f"10.0.1.{n}" for n in many))


for pair in zip(many[::2], many[1::2]):
    do("lxc init tiny {0}; lxc config device add {0} eth0 nic nictype=p2p host_name=sv-{0} mtu=1450; selvage bind acme/web/{0} {1} sv-{0}", pair)
do("lxc start {0}", many)
check("LXD: 50 start at once on two hosts, and serve at their addresses", all_serve())
do("lxc stop {0}; lxc start {0}", many[:2])
do("lxc restart {0}", many[2:4])
do("lxc stop --force {0}; lxc start {0}", many[4:6])
check("LXD: stopped, restarted and killed ones come back", all_serve())
n1.run("systemctl stop selvage; lxc restart --force c20; systemctl start selvage")
check("LXD: also one that started while the node was away", all_serve())
n2.run("lxc init tiny c20; lxc config device add c20 eth0 nic nictype=p2p host_name=sv-c20 mtu=1450 hwaddr=" + n1.run("lxc config get c20 volatile.eth0.hwaddr"))
n2.run("selvage bind acme/web/c20 n2 sv-c20 --on-first-frame")
n1.run("lxc stop c20")
n2.run("lxc start c20")
check("LXD: a port follows its container to another host", wait_for(lambda: "n2" in n3.run("selvage get port acme/web/c20"), 30, "the move") and all_serve())
finish()
