#!/bin/bash
# Tunnels between hosts whose network cards join packets; and tunnels that die while everything else goes on: both ends know it in
# 300 ms, and know when they work again.
#   tunnels.sh BINARY        LEAST=20 (Mbit/s by TCP)
lab=test-tunnels; . "$(dirname "$0")/lib.sh"
# state FROM TO: how FROM sees its tunnel to TO, and when that began, in milliseconds.
state() {
    "$selvage" tunnels --lab $lab --json 2>/dev/null | python3 -c '
import json, sys
answer = sys.stdin.read()
for tunnel in json.loads(answer or "{}").get(sys.argv[1], []):
    if tunnel["host"] == sys.argv[2]:
        print(tunnel["state"], tunnel["sinceMilliseconds"])' "$1" "$2"
}
is() {
    local seen; seen=$(state "$1" "$2")
    since=${seen#* }
    [ "${seen% *}" = "$3" ]
}
# becomes FROM TO STATE SECONDS: waits for it; leaves in $since when it did.
becomes() { eventually "$(bound "$4" 20)" is "$1" "$2" "$3" || { quietly "$selvage" tunnels --lab $lab; fail "the tunnel from $1 to $2 is not $3"; }; }
# received WHAT: bytes or packets that came to h2 by its card.
received() { at h2 ip -j -s link show eth0 | python3 -c 'import json, sys; print(json.load(sys.stdin)[0]["stats64"]["rx"][sys.argv[1]])' "$1"; }
# carries FROM TO ADDRESS: sends by TCP for a second; leaves in $carried how many Mbit/s came.
carries() {
    rm -f "$work/server"
    at "$2" iperf3 -s -1 --forceflush >"$work/server" 2>&1 &
    says "$work/server" listening || fail "iperf3 does not listen"
    carried=$(at "$1" iperf3 -c "$3" -t 1 -f m | awk '/receiver/ { print int($(NF - 2)) }')
    wait $!
}
for tunnel in gre vxlan; do
    cat >"$work/net.yaml" <<YAML
tunnel: $tunnel
tenants: { acme: { bridges: { web: { subnet: 10.0.1.0/24, ports: [one, two, three] } } } }
lab:
  hosts: 3
  machines:
    acme/web/one: { host: h1, address: 10.0.1.11/24 }
    acme/web/two: { host: h2, address: 10.0.1.12/24 }
    acme/web/three: { host: h3, address: 10.0.1.13/24 }
  expect: [acme/web/one reaches acme/web/two]
YAML
    quietly "$selvage" lab up "$work/net.yaml" --lab $lab || fail "$tunnel: lab up"
    for a in h1 h2 h3; do for b in h1 h2 h3; do [ $a = $b ] || becomes $a $b up 5; done; done
    carries acme/web/one acme/web/two 10.0.1.12
    echo "$tunnel: TCP carries $carried Mbit/s"
    [ "${carried:-0}" -ge "$(bound "${LEAST:-20}" 2)" ] || fail "$tunnel: TCP crawls"
    if [ $tunnel = vxlan ]; then
        # As cards do: what crosses the cable are single packets, and the host gets them joined.
        at h2 timeout 20 tcpdump -Z root -ni eth0 -c 1 'tcp and greater 3000' >"$work/joined" 2>&1 & joined=$!
        says "$work/joined" 'listening on' || fail "tcpdump does not listen"
        bytes=$(received bytes) packets=$(received packets)
        carries h1 h2 192.0.2.2
        average=$((($(received bytes) - bytes) / ($(received packets) - packets)))
        [ $average -le 1514 ] || fail "packets of $average bytes cross the cable"
        wait $joined || fail "the card joins no packets"
    fi
    # What carries tenants' packets is cut in one direction, and nothing else is.
    match=gre; [ $tunnel = vxlan ] && match="udp 4789"
    filter h2
    # shellcheck disable=SC2086
    cut=$(now); lossy h2 1 $match; done=$(now)
    for pair in "h1 h2" "h2 h1" "h3 h2"; do
        set -- $pair
        becomes "$1" "$2" down 5
        echo "$tunnel: $1 knew of its tunnel to $2 at most $((since - cut)) ms after the cut began, $((since - done)) after it ended"
        ! strict_timing || [ $((since - done)) -lt 300 ] || fail "$tunnel: $1 knew it too late"
    done
    becomes h1 h3 up 1
    eventually "$(bound 0 10)" lacks dead "$selvage" cluster list --lab $lab || fail "$tunnel: a node is dead to the others"
    "$selvage" trace acme/web/one 'icmp to 10.0.1.12' --lab $lab | grep -q 'is unreachable through its tunnel' || fail "$tunnel: trace does not tell"
    healed=$(now); sound h2
    for pair in "h1 h2" "h2 h1" "h3 h2"; do
        set -- $pair
        becomes "$1" "$2" up 5
        ! strict_timing || [ $((since - healed)) -lt 2500 ] || fail "$tunnel: $1 knew late that its tunnel works"
    done
    at acme/web/one ping -c 1 -W 2 10.0.1.12 >/dev/null || fail "$tunnel: ping"
    # A node that is killed says nothing, one that ends says so.
    cut=$(now); "$selvage" lab kill h3 --lab $lab >/dev/null; done=$(now)
    becomes h1 h3 down 5
    ! strict_timing || [ $((since - done)) -lt 300 ] || fail "$tunnel: the end of h3 was known late"
    "$selvage" lab start h3 --lab $lab >/dev/null
    becomes h1 h3 up 10; becomes h3 h2 up 10
    down
done
echo "dead tunnels are known in time"
