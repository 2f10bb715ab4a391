#!/bin/bash
# The scene `forwarding` of Kubernetes/mocked.py with the kernel datapath.
# shellcheck source=Tests/System/Guests/lib.sh
. "$(dirname "$0")/lib.sh"
eventually 300 at h1 true 2>/dev/null || { echo "h1 doesn't boot"; exit 1; }
at h1 tar -xf /dev/vdb -C / --keep-directory-symlink || exit
at h1 modprobe -a openvswitch vport_vxlan nfnetlink_cttimeout nf_conntrack_netlink sctp || exit
ssh -F "$GUESTS/ssh_config" -n h1 DATAPATH=kernel SLOWNESS=2 PROBE_SECONDS=20 SELVAGE_ISOLATED=1 \
    "SELVAGE_SEED=${SELVAGE_SEED:-1}" "STEPS='$*'" unshare --net --mount --pid --kill-child --mount-proc \
    python3 -Bu /opt/System/Kubernetes/mocked.py /usr/local/bin/selvage forwarding
