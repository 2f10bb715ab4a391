#!/bin/bash
# Runs a part of the benchmark on Debian's kernel.   bench.sh PART TOOL [EARLIER-BINARY]
# shellcheck source=Tests/System/Guests/lib.sh
. "$(dirname "$0")/lib.sh"
eventually 300 at h1 true 2>/dev/null || { echo "h1 doesn't boot" >&2; exit 1; }
guest() { ssh -F "$GUESTS/ssh_config" h1 "$@"; }
guest tar -xf /dev/vdb -C / --keep-directory-symlink || exit
guest install /dev/stdin /opt/tool <"$2" || exit
[ -z "${3:-}" ] || guest install /dev/stdin /opt/before <"$3" || exit
[ ! -x /usr/bin/wg ] || guest install /dev/stdin /usr/local/bin/wg </usr/bin/wg || exit
guest modprobe -a openvswitch vport_vxlan nfnetlink_cttimeout nf_conntrack_netlink || exit
# As on a host with more than 4 GB.
guest sysctl -qw net.netfilter.nf_conntrack_{max,buckets}=262144 || exit
guest python3 -B /opt/bench/bench.py /usr/local/bin/selvage /opt/tool ${3:+--before /opt/before} --runs 2 --lane kernel --only "$1" --output /dev/null
