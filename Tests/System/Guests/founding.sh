#!/bin/bash
# Two Debian hosts become a cluster as README says: the binary and its unit by `make install`, founding and joining by command.
. "$(dirname "$0")/lib.sh"

# The userspace engine comes first: what the kernel's would leave behind is looked at elsewhere.
installed() {
    tar -xf /dev/vdb -C / --keep-directory-symlink
    echo "OPTIONS=--datapath userspace" >/etc/selvage/node.env
    systemctl daemon-reload
}

# machine NUMBER: a container, with the interface and the random MAC that podman gives it. The machine's eth0 is a bridge, so that a
# machine that moves can have a cable to both hosts for a while.
machine() {
    install -D /bin/busybox /srv/machine/sleep
    podman network create --internal --disable-dns --ipam-driver none --opt mtu=1450 machines
    podman run --detach --pidfile /run/machine --network machines:interface_name=cable1 --rootfs /srv/machine /sleep 1d
    ip netns attach "vm$1" "$(cat /run/machine)"
    # The host's end leaves podman's bridge, to become a port.
    veth=$(ls /sys/class/net/podman1/brif)
    ip link set "$veth" down nomaster
    ip link set "$veth" name "tap$1"
    ip -n "vm$1" addr flush dev cable1
    ip addr add fe80::1/64 dev "tap$1" nodad       # Here a machine would find its host's services.
    ip link set "tap$1" up
    ip netns exec "vm$1" bash --norc -euc "
        ip link add eth0 address \$(cat /sys/class/net/cable1/address) mtu 1450 type bridge
        ip link set cable1 addrgenmode none master eth0 up
        ip link set lo up
        ip link set eth0 up
        ip addr add 10.0.1.1$1/24 dev eth0
        ip addr add fd00:1::1$1/64 dev eth0 nodad"
}

# The machine's second cable ends at eth1 of the other host.
second_cable() {
    ip link set eth1 netns vm1
    ip -n vm1 link set eth1 mtu 1450 addrgenmode none master eth0 up
    ip netns exec vm1 bridge link set dev eth1 isolated on
    ip netns exec vm1 bridge link set dev cable1 isolated on
}

for host in h1 h2; do
    # An emulated host takes a minute to boot, and longer where others use the processors.
    eventually 100 at $host true 2>"$work/ssh" || { echo "$host doesn't boot"; tail -n 20 "$work/ssh" "$GUESTS/$host.console"; exit 1; }
    check "$host has booted" at $host systemctl is-system-running --wait
    check "$host has the service" call $host installed || exit 1
    check "$host has a machine" call $host machine ${host#h} || exit 1
done
check "vm1 has a second cable" call h1 second_cable || exit 1
check "a machine reaches its host while its interface isn't a port" soon reaches vm1 fe80::1%eth0

founded() { at h1 selvage cluster init --name h1 --address 192.0.2.1 && at h1 systemctl enable --now selvage; }
invited() { token=$(at h1 selvage cluster token) && [ -n "$token" ]; }
joined() { at h2 selvage cluster join "$token" --name h2 --address 192.0.2.2 && at h2 systemctl enable --now selvage; }
check "h1 founds a cluster" founded || exit 1
check "h1 makes a token" soon invited || exit 1
check "h2 joins" joined || exit 1
check "both are well" soon both_ready

at h1 sh -c "echo $(base64 -w 0 net.yaml) | base64 -d >/root/net.yaml"
bound() {
    at h1 selvage apply /root/net.yaml --wait && at h1 selvage bind acme/web/vm1 h1 tap1 --wait &&
        at h1 selvage bind acme/web/vm2 h2 tap2 --wait
}
check "a network with both machines" bound || exit 1
check "both are well" soon both_ready
check "the machines reach each other" soon reaches vm2 10.0.1.11
finish
