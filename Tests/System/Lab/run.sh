#!/bin/bash
# Labs, checked by their own expectations and by clients that are not ours.
#   run.sh BINARY [beside | alone] [full]    only those that may run beside others, or only those that load the machine; full: each
#                                            example as an unprivileged user as well, uplinks by both routing daemons, a long flood
# Labs wait most of the time and see nothing of each other, so several run at once: `quiet` ones beside each other, and beside them
# one that is `timed`, as it measures gaps of milliseconds. Where what is `loud` runs nothing else does. A check that fails by `fail_timed`
# beside others may have missed its deadline because of them, so its lab runs again alone. Any other failure is final.
set -u
binary=$1 part=${2:-all} depth=${3:-}
here=$(cd "$(dirname "$0")/../../.." && pwd)
work=$(mktemp -d); chmod 755 "$work"
trap 'code=$?; trap "" TERM; kill $(jobs -rp) 2>/dev/null; wait; rm -rf "$work"; exit $code' EXIT
trap 'exit 130' INT TERM HUP
# A place that an unprivileged user can read, wherever the repository is.
cp "$binary" "$work/selvage"; cp -r "$here/cluster-examples" "$here/Tests/System/Lab/"{clients,eventually,verdicts}.sh "$work/"; chmod -R a+rX "$work"
python3 "$here/Tests/System/Lab/together.py" "$work" "$work"/cluster-examples/*.yaml >"$work/clusters" || exit

scripts=$here/Tests/System/Lab
. "$scripts/runner.sh"

# A lab takes a fifth of a processor on average, and more while it starts.
at_once=$(($(nproc) + 1))
quiet() {
    while [ "$(jobs -rp | wc -l)" -ge $at_once ]; do wait -n; done
    whole modestly "$@" &
}
# modestly COMMAND...: in a subshell; it yields the processors to the lab that is timed.
modestly() { renice --priority 5 --pid $BASHPID >/dev/null; "$@"; }

unprivileged="setpriv --reuid=nobody --regid=nogroup --clear-groups --no-new-privs env -u XDG_RUNTIME_DIR HOME=/nonexistent"
example() {     # example NAME USER: a lab of the example, as this user (self) or an unprivileged one (nobody)
    local name=$1 user=$2 lab=test-$1-$2 as= unit="example $1 $2"
    [ "$user" = nobody ] && as=$unprivileged
    # A run that was interrupted leaves its labs behind.
    $as "$work/selvage" lab down --lab "$lab" >/dev/null 2>&1
    # shellcheck disable=SC2086
    run "$name: all expectations, as $user" $as "$work/selvage" lab up "$work/cluster-examples/$name.yaml" --lab "$lab"
    [ "$user" = nobody ] || run "$name: real clients" bash "$work/clients.sh" "$work/selvage" "$name" "$lab"
    # shellcheck disable=SC2086
    run "$name: down leaves nothing, as $user" leaves_nothing "$lab" $as
}
# together TUNNEL EXAMPLE...: tenants of one cluster have the same addresses, and see nothing of each other.
together() {
    local tunnel=$1 lab=test-together-$1 unit="together $*" name; shift
    "$work/selvage" lab down --lab "$lab" >/dev/null 2>&1
    run "tenants of one cluster, by $tunnel: all expectations of $*" "$work/selvage" lab up "$work/$tunnel.yaml" --lab "$lab"
    for name; do
        run "$name: real clients, beside other tenants" env MANIFEST="$work/$tunnel.yaml" TENANTS="$name-" bash "$work/clients.sh" "$work/selvage" "$name" "$lab"
    done
    run "tenants of one cluster, by $tunnel: down leaves nothing" leaves_nothing "$lab"
}

# Each run has another daemon for uplinks that fail, and the other one for sessions that go wrong.
if [ $((RANDOM % 2)) = 0 ]; then daemon=bird other=frr; else daemon=frr other=bird; fi
# Without root tunnels, uplinks and VLANs are made by other means.
differing="encrypted two-tenants multihomed routed-underlay vlan-trunk"

quiet_labs() {
    local cluster names file name
    while read -r cluster names; do
        # shellcheck disable=SC2086
        if [ "$cluster" != alone ]; then quiet together "$cluster" $names; else for name in $names; do quiet example "$name" self; done; fi
    done <"$work/clusters"
    if [ "$(id -u)" = 0 ]; then
        for name in $differing; do quiet example "$name" nobody; done
        [ -z "$depth" ] || for file in "$work"/cluster-examples/*.yaml; do
            name=$(basename "$file" .yaml)
            grep -q "^alone.* $name\>" "$work/clusters" || quiet example "$name" self
            case " $differing " in *" $name "*) ;; *) quiet example "$name" nobody ;; esac
        done
    fi
    quiet script "changes to a running lab" apply.sh
    quiet script "cuts, clocks and disks of a lab" means.sh
    quiet script "what operators do to their clusters" operators.sh
    quiet script "doctor, and its bundle" doctor.sh
    quiet script "machines that ask for addresses" dhcp.sh
    quiet script "machines that make themselves addresses" slaac.sh
    quiet script "machines that ask for IPv6 addresses" dhcp6.sh
    quiet script "a DHCP server behind a relay" relay.sh
    quiet script "connections as the world sends them" connections.sh
    quiet script "connections that the datapath tracks" tracking.sh
    quiet script "what operators and tenants see" sight.sh
    quiet script "frames that machines make up" frames.sh
    quiet script "next hops as the world has them" nexthops.sh
    [ -z "$depth" ] || quiet script "a public server under forged connections" forged.sh
    quiet script "names of machines and of the world" names.sh
    quiet script "groups that machines join" multicast.sh
    quiet script "firewalls in line" services.sh
    quiet script "other programs on the same host" others.sh
    quiet script "the boundary of hosts" boundary.sh STEPS="$([ -z "$depth" ] && echo 22 || echo 300)"
    quiet script "a node that is stopped while its flows go on" standin.sh
    quiet script "copies for analyzers" mirrors.sh
    quiet script "records of flows" records.sh
    quiet script "an address that two machines stand for" failover.sh
    quiet script "hosts of a segment that lose each other" standby.sh DEPTH="$depth"
    quiet script "ports that firewalls close between hosts" closed.sh DEPTH="$depth"
    quiet script "addresses of routers that get another MAC" announce.sh
    quiet script "hosts in two parts that meet again" partition.sh
    quiet script "the host that is left of two" survivors.sh
    [ -z "$depth" ] || quiet script "health checks for long without a leader" survivors.sh LAB=test-lasting CASES=lasting_checks
    quiet script "uplinks that step back for others" rivals.sh DAEMON=$other
    quiet script "uplinks of hosts with machines of their own, both families" near.sh
    wait
    # By now the machine has room for a second one. And the kernel has one limit for what all namespaces refuse by ICMP, which scans of
    # ports use up: a closed UDP port looks open then.
    quiet script "sessions that go wrong, and 10,000 routes, by $other" sessions.sh DAEMON=$other
    script "members that are checked, and die" health.sh
    script "networks outside that two hosts reach" segments.sh
    script "networks that go on elsewhere by EVPN" evpn.sh
    wait
}

timed_labs() {
    script "hosts that die and come back" failing.sh
    script "a machine that moves to another host" migrate.sh
    script "answers that come back by another host" asymmetric.sh
    script "tunnels that die and work again" tunnels.sh
    script "hosts on two underlays, each of which may fail" underlay.sh
    script "hosts in a routed network, each part of which may fail" fabric.sh
    script "a tunnel whose other end is BIRD" bfd.sh
    script "a machine that goes elsewhere by itself" wander.sh
    script "VXLAN end points of others" vteps.sh
    script "uplinks to two providers, each of which may fail, by $daemon" gateways.sh DAEMON=$daemon
    [ -n "$depth" ] || return 0
    script "sessions that go wrong, and 10,000 routes, by $daemon" sessions.sh DAEMON=$daemon
    script "uplinks to two providers, by $other" gateways.sh DAEMON=$other
}

loud_labs() {
    script "a storm of questions for addresses" storm.sh
    script "floods of one tenant, and a group of thousands that changes" flood.sh
    script "what machines are promised on the way to other hosts" promises.sh
    script "limits of what machines send and get" qos.sh
    script "a virtual address under load" balance.sh
    script "nodes that die with 100,000 connections, and one after another" restarts.sh
    [ -z "$depth" ] || script "a million connections on busy hosts" tracking.sh COUNT=200000 LOAD=2
}

if [ "$part" != alone ]; then
    beside=1
    whole timed_labs &
    whole quiet_labs &
    wait
    second_tries
fi
[ "$part" = beside ] || whole loud_labs
summary
