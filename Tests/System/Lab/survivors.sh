#!/bin/bash
# Of two hosts, h1 has the only uplink. It announces whatever happens to h2 or to the majority, but no address that nobody serves.
# Members on a lost host get no connections, and health checks go on without a majority.
#   survivors.sh BINARY    in the environment: CASES (the functions below, but for lasting_checks)
lab=${LAB:-test-survivors}; . "$(dirname "$0")/lib.sh"
cat >"$work/net.yaml" <<'YAML'
tenants:
  t:
    bridges:
      a: { subnet: 198.18.0.0/24, ports: [vm1, vm2, spare1, spare2] }
    pools:
      dns: { monitor: { type: ping, delay: 0.3, timeout: 0.3 }, members: [198.18.0.99] }
      plain: { members: [198.18.0.11, 198.18.0.12] }
      checked: { monitor: { type: tcp, port: 80, delay: 0.5, timeout: 0.5 }, members: [198.18.0.11, 198.18.0.12] }
    routers:
      r:
        bgp: { as: 64601, announce: [198.18.0.0/24, "198.18.53.0/24 each", "198.18.54.0/24 local"], leaderless: 1000 }
        links: [{ bridge: a }]
        ports:
          out: { host: h1, interface: wan, address: 100.64.7.2/30, peers: [{ address: 100.64.7.1, as: 64700 }] }
        floating:
          198.18.54.1: { target: 198.18.0.21, port: out }
        vips:
          - { address: 198.18.53.53, protocol: udp, port: 53, pool: dns }
          - { address: 198.18.53.80, port: 80, pool: plain }
          - { address: 198.18.53.81, port: 80, pool: checked }
lab:
  hosts: [h1, h2]
  machines:
    t/a/vm1: { host: h1, address: 198.18.0.11/24 }
    t/a/vm2: { host: h2, address: 198.18.0.12/24 }
    t/a/spare1: { host: h1, address: 198.18.0.21/24 }
    t/a/spare2: { host: h2, address: 198.18.0.22/24 }
  outside:
    address: 198.51.100.10/24
    routers:
      peer: { as: 64700, links: { t/r/out: 100.64.7.1/30 } }
YAML
cat >"$work/connect.py" <<'PY'
import socket, sys
for _ in range(10):
    socket.create_connection((sys.argv[1], 80), timeout=3).close()
PY
ask() { "$selvage" "$@" --lab "$lab"; }
routed() { eventually 20 prints "^$1 " at peer ip route; }
unrouted() { eventually 10 lacks "^$1 " at peer ip route; }
reached() { quietly at outside ping -c 1 -W 1 198.18.0.11; }
# has_majority: a change is accepted.
has_majority() { eventually 30 quietly ask member t/plain 198.18.0.11 --weight 1 || fail "there is no majority again"; }
# lossless WORDS COMMAND...: pings from outside are answered while the command runs, and for three seconds in all.
lossless() {
    at outside ping -c 30 -i 0.1 -W 2 198.18.0.11 >"$work/pings" 2>&1 &
    local pings=$!
    quietly "${@:2}" || fail "${*:2}"
    wait $pings
    cp "$work/pings" "$work/out"
    answered "$work/pings" 30 || fail "$1: pings are lost"
}
checking_host() { ask get port t/r/selvage-monitor -o json | sed -n 's/.*"host" : "\(.*\)".*/\1/p'; }
health() { at "$1" curl -s --unix-socket "/run/selvage-labs/$lab/$1.sock" http://x/metrics | grep "member_up.*t/checked.*$2\""; }

unserved() {
    routed 198.18.53.80 || fail "a virtual address with members isn't announced"
    unrouted 198.18.53.53 || fail "a virtual address whose members are down is announced"
    prints 'why: no pool member.*198.18.53.53/32' ask bgp status || fail "bgp status doesn't say why"
    quietly ask member t/dns 198.18.0.11 --add || fail member
    routed 198.18.53.53 || fail "it isn't announced when it has a member"
    quietly ask member t/dns 198.18.0.11 --state drain || fail member
    unrouted 198.18.53.53 || fail "a virtual address whose members drain is announced"
}

reported() {
    eventually 10 prints 'VIP 198.18.53.53 .* has no member' ask status || fail "status doesn't report the dead pool"
    prints '^t/dns  *198.18.0.99 .* down ' ask member || fail "member doesn't list all pools"
    grep -q '^t/plain ' "$work/out" || fail "member doesn't list all pools"
    quietly ask member t/dns 198.18.0.12 --add || fail member
    eventually 10 lacks 'has no member' ask status || fail "the alarm stays"
}

leaderless() {
    local host
    for host in h1 h2; do lossy $host 1 tcp 7420; done
    eventually 20 prints STALE ask status --host h1 || fail "there is still a leader"
    lossless "without a majority" true
    for host in h1 h2; do sound $host; done
    has_majority
}

lost_members() {
    local checker other own
    checker=$(checking_host)
    [ "$checker" = h1 ] && own=2 || own=1
    other=h$own
    eventually 10 prints ' 1$' health "$other" "198.18.0.1$own" || fail "the member isn't up"
    quietly ask lab partition h1 h2 || fail partition
    eventually 10 prints ' down ' ask tunnels --host "$other" || fail "the tunnel stays up"
    for address in 198.18.53.80 198.18.53.81; do
        quietly at "t/a/spare$own" python3 "$work/connect.py" $address || fail "connections to $address go to the lost host"
    done
    at "t/a/vm$own" nft 'add table ip t; add chain ip t i { type filter hook input priority 0; }; add rule ip t i tcp dport 80 drop'
    eventually 15 prints ' 0$' health "$other" "198.18.0.1$own" || fail "nobody checks without a majority"
    at "t/a/vm$own" nft delete table ip t
    eventually 15 prints ' 1$' health "$other" "198.18.0.1$own" || fail "the member isn't found well again"
    quietly ask lab heal || fail heal
    has_majority
    eventually 20 counted 2 ' up  *responded' ask member t/checked || fail "the members aren't up after the partition"
}

# Each check takes a port for two minutes, and without a leader a host gets no more ports.
lasting_checks() {
    local checker own tens
    checker=$(checking_host)
    [ "$checker" = h1 ] && own=2 || own=1
    quietly ask lab partition h1 h2 || fail partition
    at "t/a/vm$own" nft 'add table ip c; add chain ip c i { type filter hook input priority 0; }; add rule ip c i tcp flags == syn counter'
    for tens in {1..10}; do
        eventually 15 prints "packets ${tens}[0-9] " at "t/a/vm$own" nft list table ip c || fail "checks pause before ${tens}0"
    done
    prints ' 1$' health "h$own" "198.18.0.1$own" || fail "the member isn't up after a hundred checks"
    quietly ask lab heal || fail heal
    has_majority
}

# The other host leads for a moment, and tries in vain to move the checks.
stopped_checker() {
    local checker own process stopped
    checker=$(checking_host)
    [ "$checker" = h1 ] && own=2 || own=1
    process=$(at "$checker" curl -s --unix-socket "/run/selvage-labs/$lab/$checker.sock" http://x/v1/node/status |
        sed -n 's/.*"processID" *: *\([0-9]*\).*/\1/p')
    quietly ask cluster transfer "h$own" || fail "cluster transfer"
    quietly ask lab cut h1 h2 --both --port tcp/7420 || fail "lab cut"
    at "$checker" kill "$process"
    eventually 10 prints ' unknown ' ask tunnels --host "h$own" || fail "the node doesn't stop"
    stopped=$SECONDS
    eventually 3 quietly at "t/a/spare$own" timeout 2 python3 "$work/connect.py" 198.18.53.80 || fail "connections fail"
    [ $((SECONDS - stopped)) -lt "$(bound 8 20)" ] || fail "connections went to the stopped host for $((SECONDS - stopped)) s"
    quietly ask lab heal || fail heal
    eventually 15 quietly ask lab start "$checker" || fail "lab start"
    has_majority
    routed 198.18.0.0/24 || fail "nothing is announced"
    eventually 10 reached || fail "the machine isn't reached"
}

unbound() {
    routed 198.18.54.1 || fail "the local floating address isn't announced"
    at t/a/spare1 ip link delete eth0
    unrouted 198.18.54.1 || fail "a floating address without an interface is announced"
}

alone() {
    lossless "the other host is killed" ask lab kill h2
    quietly ask lab kill h1 || fail "lab kill"
    unrouted 198.18.0.0/24 || fail "the route outlives its node"
    quietly ask lab start h1 || fail "lab start"
    routed 198.18.0.0/24 || fail "the first host after a power cut announces nothing"
    eventually 10 reached || fail "the first host after a power cut forwards nothing"
}

up
for number in 1 2; do at t/a/vm$number python3 "$here/talkers.py" serve 80 >"$work/vm$number" 2>&1 & done
for number in 1 2; do says "$work/vm$number" ready || fail "no server"; done
routed 198.18.0.0/24 || fail "nothing is announced"
eventually 10 reached || fail "the machine isn't reached"
for one in ${CASES:-unserved reported leaderless lost_members stopped_checker unbound alone}; do
    $one
    echo "$one: passed after $SECONDS s"
done
echo passed
