#!/bin/bash
# Doctor names what an operator has got wrong on real hosts, and is content when it is mended. The hosts use the kernel's
# engine, where the port of tunnels belongs to the kernel.
# shellcheck source=lib.sh
. "$(dirname "$0")/lib.sh"

# doctor HOST STATUS: it ends with that status.
doctor() {
    at "$1" selvage doctor >"$work/doctor" 2>&1
    local status=$?
    cat "$work/doctor"
    [ $status = "$2" ]
}

# content HOST: it has tried everything in both directions, and found no problem.
content() {
    doctor "$1" 0 && [ "$(grep -c '^ok .* in 2 directions$' "$work/doctor")" = 5 ] && grep -q '^ok  *clocks differ' "$work/doctor"
}

# names PATTERN GOOD: a problem begins like this, and something else that it has tried isn't blamed.
names() { doctor h1 1 && grep -E "^problem +$1" "$work/doctor" && grep -E "^ok +$2" "$work/doctor"; }

# finds NAME PATTERN GOOD. An emulated host may stand still for longer than doctor waits, so it gets several tries.
finds() { check "doctor names $1" eventually 1 names "$2" "$3"; }

# close MATCH: a firewall of h2 drops these packets.
close() {
    at h2 nft "add table inet slip; add chain inet slip input { type filter hook input priority 0; }; add rule inet slip input $1 drop"
}

# closed NAME MATCH PATTERN GOOD
closed() {
    check "h2 closes $1" close "$2" && finds "$1" "$3" "$4"
    at h2 nft delete table inet slip
    check "doctor is content when it is open" soon content h1
}

cards() { at h1 ip link set eth0 mtu "$1" && at h2 ip link set eth0 mtu "$1"; }

for host in h1 h2; do check "$host takes the kernel engine" engine $host kernel; done

check "tunnels by gre" tunnel gre
check "gre: doctor is content" soon content h1
closed "GRE" "meta l4proto gre" 'GRE \(IP protocol 47\) of h2 at 192.0.2.2: no packet from h1 arrives' 'UDP reaches'

check "tunnels by vxlan" tunnel vxlan
for host in h1 h2; do check "vxlan: doctor is content on $host" soon content $host; done
closed "UDP 7420" "udp dport 7420" 'UDP 7420 of h2: no packet from h1 arrives' 'tunnel packets arrive'
closed "the port of tunnels" "udp dport 4789" 'UDP 4789 \(VXLAN\) of h2 at 192.0.2.2: no packet from h1 arrives' 'UDP reaches'

check "the cards get an MTU of 1400" cards 1400
finds "the MTU" "MTU of the underlay: packets of 1500 bytes don't pass .*; 1400 bytes do" 'tunnel packets arrive'
cards 1500
check "doctor is content with 1500" soon content h1

# Back and then forth: this leaves no time of the future in the cluster's records.
check "the clock of h2 goes back an hour" at h2 date --set '1 hour ago'
finds "the clock" 'clock of h2: it is 60 minutes behind h1' 'TCP reaches the peer port'
at h2 date --set '1 hour' >/dev/null
check "doctor is content with the right time" soon content h1

bundled() { at h1 sh -c 'selvage doctor --bundle /root/bundle; grep "selvage.*node h1 is ready" /root/bundle'; }
check "a bundle has the journal" bundled

stopped() {
    at h2 systemctl stop selvage && doctor h2 1 && grep '^problem  *node h2: no node answers' "$work/doctor" &&
        grep '^ok  *no other program' "$work/doctor"
}
check "with a stopped node, the kernel's tunnel interface is no other program" stopped
at h2 systemctl start selvage
check "both are well" soon both_ready
check "the machines reach each other" soon reaches vm2 10.0.1.11
finish
