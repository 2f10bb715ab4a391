#!/bin/bash
# Scenes of Cluster/adoption.py, renames.py and attachments.py with the kernel datapath. User-Mode Linux has no nftables for single interfaces.
# shellcheck source=Tests/System/Guests/lib.sh
. "$(dirname "$0")/lib.sh"
eventually 300 at h1 true 2>/dev/null || { echo "h1 doesn't boot"; exit 1; }
at h1 tar -xf /dev/vdb -C / --keep-directory-symlink || exit
# Under emulation, loading these on demand outlasts `--wait`.
at h1 modprobe -a openvswitch vport_vxlan nfnetlink_cttimeout nf_conntrack_netlink nft_{ct,nat,masq,chain_nat,fib_inet,reject_inet,fwd_netdev,meta_bridge} || exit
[ $# -gt 0 ] || set -- life identity search renames routes
status=0
for scene; do
    script=adoption
    [ "$scene" != renames ] || script=renames
    [ "$scene" != routes ] || script=attachments
    ssh -F "$GUESTS/ssh_config" -n h1 DATAPATH=kernel SLOWNESS=5 SELVAGE_ISOLATED=1 \
        unshare --net --mount --pid --kill-child --mount-proc python3 -Bu "/opt/System/Cluster/$script.py" /usr/local/bin/selvage "$scene" || status=1
done
exit $status
