#!/bin/bash
# Other programs on the same host remove the kernel's datapath, or take parts of it. Then the node runs with the userspace engine,
# which nothing of the kernel's may disturb.
set -u
cd "$(dirname "$0")" && . ./lib.sh
need ovs-vswitchd ovsdb-server ovs-vsctl
hypervisor h1; hypervisor h2; cable h1 h2
machine a h1 va 0e:00:00:00:00:0a 1458 10.0.1.11/24
machine b h2 vb 0e:00:00:00:00:0b 1458 10.0.1.12/24
machine c h2 vc 0e:00:00:00:00:0c 1458 10.0.2.21/24
ip -n a route add default via 10.0.1.1; ip -n c route add default via 10.0.2.1
cluster two-hosts.yaml --datapath kernel
at() { ip netns exec "$@"; }
reached() { at a ping -c 1 -W 1 10.0.2.21; }
datapaths() { at h1 ovs-dpctl dump-dps | sort | xargs; }
told() { "$SELVAGE" status --host h1 --socket "$WORK/h1.sock" | grep "$1"; }
check "ping before" eventually 5 reached

# One ping all the way through shows for how long machines are cut off.
at a ping -i 0.05 -c 400 -W 1 10.0.2.21 >"$WORK/ping" 2>&1 &
ping=$!
eventually 5 grep -qs 'icmp_seq=20 ' "$WORK/ping"
# Open vSwitch's own daemon removes datapaths that it does not know when it starts with a bridge.
export OVS_RUNDIR=$WORK OVS_LOGDIR=$WORK OVS_DBDIR=$WORK
{
    ovsdb-tool create "$WORK/conf.db" /usr/share/openvswitch/vswitch.ovsschema
    at h1 ovsdb-server "$WORK/conf.db" --remote="punix:$WORK/db.sock" --pidfile="$WORK/db.pid" --detach -vconsole:off
    ovs-vsctl --db="unix:$WORK/db.sock" --no-wait -- init -- add-br br0
    at h1 ovs-vswitchd "unix:$WORK/db.sock" --pidfile="$WORK/vs.pid" --detach -vconsole:off --unixctl="$WORK/vs.ctl"
} >"$WORK/ovs" 2>&1 || cat "$WORK/ovs"
there() { [ "$(datapaths)" = "system@ovs-system system@selvage" ]; }
check "the datapath is there beside Open vSwitch's" eventually 5 there
check "an alarm names the program" eventually 5 told 'ovs-vswitchd removed the kernel datapath'
check "machines reach each other" eventually 2 reached
wait $ping
grep 'packet loss' "$WORK/ping"
check "they were cut off for less than a second" test "$(grep -c 'bytes from' "$WORK/ping")" -ge 380

# Parts of it: a machine's port, and the tunnels' interface.
at h1 ovs-dpctl del-if selvage va
check "a port that was taken is added again" eventually 2 reached
check "an alarm tells of it" eventually 2 told 'were restored: va'
at h1 ip link del sel-gre
check "the tunnels' interface is made again" eventually 2 reached
check "an alarm tells of that, too" eventually 2 told 'were restored: sel-gre'

# What the kernel's engine left would give machines each packet twice, and keep ports of tunnels.
stop h1
node h1 --datapath userspace
gone() { [ "$(datapaths)" = system@ovs-system ] && ! ip -n h1 link show sel-gre; }
check "the userspace engine removes what the kernel's left" gone
check "machines reach each other through it" eventually 10 reached
at a ping -c 3 -i 0.2 -W 2 10.0.2.21 >"$WORK/ping"
check "no packet comes twice" test "$(grep -c 'DUP!' "$WORK/ping")" = 0

# Back again. The stand-in of the userspace engine forwards while the next node starts.
: >"$WORK/ping"
at a ping -c 100 -i 0.05 -W 2 10.0.2.21 >"$WORK/ping" & ping=$!
eventually 5 grep -q 'bytes from' "$WORK/ping"
stop h1
node h1 --datapath kernel
wait $ping
grep 'packet loss' "$WORK/ping"
# In this guest, opening the ports takes one to two seconds and the whole start four, which a missing stand-in would lose.
check "a change of the engine cuts machines off only while ports are opened" test "$(grep -c 'bytes from' "$WORK/ping")" -gt 55
check "no packet comes twice then" test "$(grep -c 'DUP!' "$WORK/ping")" = 0
kill "$(cat "$WORK/vs.pid")" "$(cat "$WORK/db.pid")"
finish
