#!/bin/bash
# What machines on two hosts do, with each engine and each kind of tunnel: ping, TCP, IPv6, and a move to the other host.
. "$(dirname "$0")/lib.sh"

# pings ADDRESS...: each is answered, and once.
pings() { at vm1 ping -c 5 -i 0.2 -W 5 "$@" | tee /dev/stderr | grep ' 5 received, 0% packet loss'; }

# sends ADDRESS: vm1 sends by TCP as fast as it may for four seconds. How much gets through depends on who else uses the processors, from 1
# to 60 Mbit/s. A connection that stalls sends more than a tenth of its segments again.
sends() {
    at vm1 timeout 30 iperf3 -c "$1" -t 4 -f m --connect-timeout 5000 >"$work/iperf" || return
    cat "$work/iperf"
    seen=$(awk '/sender/ { again = $(NF - 1) } /receiver/ { print $(NF - 2) " Mbit/s, " again " segments sent again" }' "$work/iperf")
    awk '/sender/ { again = $(NF - 1); sent = $(NF - 3) * 4e6 / 8 / 1400 } /receiver/ { exit !($(NF - 2) >= 0.1 && again <= sent / 10) }' "$work/iperf"
}

# moves HOST INTERFACE: and there it is.
moves() { at h1 selvage migrate $port "$1" --interface "$2" && at h1 selvage get ports | grep "^$port .*$1 $2"; }
connected() { wait "$connection"; cat "$work/connection"; grep -q receiver "$work/connection"; }

traffic() {
    check "$1: ping" pings 10.0.1.12
    check "$1: ping of IPv6" pings fd00:1::12
    check "$1: a packet of 8,000 bytes" pings 10.0.1.12 -s 8000
    check "$1: TCP" sends 10.0.1.12
    check "$1: TCP by IPv6" sends fd00:1::12
    # A connection that sends a known amount, slowly: it ends well only if it went on at both hosts.
    at vm1 timeout 60 iperf3 -c 10.0.1.12 -n 2M -b 1M >"$work/connection" 2>&1 & connection=$!
    check "$1: a machine moves to the other host" cuts moves h2 eth1
    check "$1: it moves back" cuts moves h1 tap1
    check "$1: its connection went on" connected
}

at vm2 iperf3 -s -D
at h2 ip link set eth1 up
for engine in userspace kernel; do
    for host in h1 h2; do check "$host takes the $engine engine" engine $host $engine; done
    for tunnel in gre vxlan; do
        check "$engine: tunnels by $tunnel" tunnel $tunnel && traffic "$engine, $tunnel"
    done
done
at h2 ip link set eth1 down
finish
