#!/bin/bash
# Scenes of Cluster/balancing.py on Debian's kernel, which has conntrack zones.
# shellcheck source=Tests/System/Guests/lib.sh
. "$(dirname "$0")/lib.sh"
eventually 300 at h1 true 2>/dev/null || { echo "h1 doesn't boot"; exit 1; }
at h1 tar -xf /dev/vdb -C / --keep-directory-symlink || exit
at h1 modprobe -a openvswitch vport_vxlan nfnetlink_cttimeout nf_conntrack_netlink || exit
at h1 sysctl -qw net.netfilter.nf_conntrack_max=262144 || exit
[ $# -gt 0 ] || set -- addresses fast_path churn
status=0
for scene; do
    ssh -F "$GUESTS/ssh_config" -n h1 DATAPATH=kernel SLOWNESS=5 COUNT=1000 SELVAGE_ISOLATED=1 \
        unshare --net --mount --pid --kill-child --mount-proc python3 -Bu /opt/System/Cluster/balancing.py /usr/local/bin/selvage "$scene" || status=1
done
exit $status
