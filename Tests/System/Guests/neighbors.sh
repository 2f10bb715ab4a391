#!/bin/bash
# What else runs on a host, restarts, and is upgraded: with both engines machines are cut off for less than a second, stay away from their
# host's services, and `selvage status` names what another program took away.
. "$(dirname "$0")/lib.sh"

# mended: the machines reach each other. Where they don't, the operator restarts the node, so that the next check counts for itself.
mended() { eventually 1 reaches vm2 10.0.1.11 >/dev/null || { at h1 systemctl restart selvage; soon reaches vm2 10.0.1.11 >/dev/null; }; }

# happens NAME COMMAND...: something on h1 that may cut machines off for less than a second.
happens() { check "$engine: $1" cuts at h1 "${@:2}"; mended; }

# kept_away: vm1's host doesn't answer it.
kept_away() { at vm1 ping -c 5 -i 0.2 -W 2 fe80::1%eth0 | tee /dev/stderr | grep ' 0 received'; }

# says PATTERN: a line of the node's problems has it.
says() { at h1 selvage status --host h1 | grep ^problem | tee /dev/stderr | grep -qiE -- "$1"; }

restarted() { call h1 restart && soon runs h1 "$engine"; }

for engine in kernel userspace; do
    for host in h1 h2; do check "$host takes the $engine engine" engine $host $engine; done
    check "$engine: tunnels by gre" tunnel gre

    check "$engine: machines don't reach their host" kept_away
    happens "a reload of nftables" systemctl reload nftables
    check "$engine: machines don't reach their host after it" eventually 1 kept_away
    [ $engine = kernel ] || check "$engine: the node names nftables" soon says 'nft|firewall'

    happens "Open vSwitch gets a bridge of its own" ovs-vsctl --timeout=30 --may-exist add-br br0
    happens "Open vSwitch restarts" systemctl restart openvswitch-switch
    [ $engine = userspace ] || check "$engine: the node names the datapath" soon says 'datapath|open ?vswitch'
    if [ $engine = kernel ]; then
        check "another service keeps h1 busy" at h1 systemd-run --unit busy --nice=-10 sh -c 'yes >/dev/null & yes >/dev/null'
        happens "the datapath is removed on the busy host" ovs-dpctl del-dp selvage
        at h1 systemctl stop busy
    fi

    happens "systemd-networkd restarts" systemctl restart systemd-networkd
    check "$engine: the node restarts" cuts restarted; mended
    check "$engine: machines don't reach their host in the end" kept_away
    at h1 ovs-vsctl --timeout=30 --if-exists del-br br0
done

check "tunnels by vxlan" tunnel vxlan
for engine in kernel userspace kernel; do
    check "h1 changes to the $engine engine" cuts engine h1 $engine; mended
    check "machines don't reach their host after that" kept_away
done
finish
