#!/bin/bash
# Work that machines leave to their cards, between two hosts: segments inside a tunnel of their own, SCTP's checksum, UDP to be cut.
# The userspace engine is tested here too, because this kernel has SCTP, and its packet sockets can't describe UDP to be cut.
#   offloads.sh kernel|userspace
set -u
cd "$(dirname "$0")" && . ./lib.sh
need socat ethtool
hypervisor h1; hypervisor h2; cable h1 h2
machine a h1 va 0e:00:00:00:00:0a 1458 10.0.1.11/24
machine b h2 vb 0e:00:00:00:00:0b 1458 10.0.1.12/24
machine c h2 vc 0e:00:00:00:00:0c 1458 10.0.2.21/24
cluster two-hosts.yaml --datapath "$1"
at() { ip netns exec "$@"; }
reached() { at a ping -c 1 -W 1 10.0.1.12; }
check "ping before" eventually 5 reached

# carries TCP|SCTP ADDRESS SIZE: b gets a file from a, unchanged.
carries() {
    head -c "$3" /dev/urandom >"$WORK/sent"
    at b timeout 20 socat -u "$1-LISTEN:9000" "CREATE:$WORK/got.$1" &
    at a timeout 20 socat -u "$WORK/sent" "$1:$2:9000,retry=50,interval=0.1" && wait $! && cmp "$WORK/sent" "$WORK/got.$1"
}
at b sysctl -qw net.sctp.cookie_hmac_alg=none      # The guest loads no modules for hashes.
# Packet sockets drop SCTP that is left to be cut. docs/how-to/underlay.md tells users to do this.
[ "$1" = kernel ] || at a ethtool -K eth0 tx-sctp-segmentation off
check "SCTP carries a file" carries SCTP 10.0.1.12 60K

overlay() {     # overlay MACHINE PEER ADDRESS
    at "$1" sh -e -c "ip link add own type vxlan id 7 dstport 8472 dev eth0 remote $2; ip addr add $3 dev own; ip link set own up"
}
overlay a 10.0.1.12 10.7.0.1/24; overlay b 10.0.1.11 10.7.0.2/24
check "TCP carries a file inside the machines' own VXLAN" carries TCP 10.7.0.2 2M

# 17 is SOL_UDP, 103 UDP_SEGMENT.
check "a machine sends UDP to be cut" at a socat -u /dev/zero,readbytes=3000 UDP:10.0.1.12:9,setsockopt-int=17:103:1000
# Enough to go round the port's ring.
at a ping -q -c 300 -i 0.002 -w 2 10.0.1.12 >/dev/null
check "its port works after that" eventually 1 reached
finish
