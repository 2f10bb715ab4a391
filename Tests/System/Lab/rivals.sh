#!/bin/bash
# Of three hosts, h1 and h2 have uplinks to one provider. Each steps back only while the other one takes the traffic.
#   rivals.sh BINARY    in the environment: DAEMON (bird: of the uplinks), CASES (all of the functions below)
lab=${LAB:-test-rivals}; . "$(dirname "$0")/lib.sh"
cat >"$work/net.yaml" <<YAML
tunnel: vxlan
tenants:
  t:
    bridges:
      a: { subnet: 198.18.0.0/24, ports: [vm1, vm2] }
    routers:
      r:
        bgp: { as: 64601, announce: [198.18.0.0/24] }
        links: [{ bridge: a }]
        ports:
          out1: { host: h1, interface: wan, daemon: ${DAEMON:-bird}, address: 100.64.1.2/30, peers: [{ address: 100.64.1.1, as: 64700 }] }
          out2: { host: h2, interface: wan, daemon: ${DAEMON:-bird}, address: 100.64.2.2/30, peers: [{ address: 100.64.2.1, as: 64700 }] }
lab:
  hosts: [h1, h2, h3]
  machines:
    t/a/vm1: { host: h1, address: 198.18.0.11/24 }
    t/a/vm2: { host: h2, address: 198.18.0.12/24 }
  outside:
    address: 198.51.100.10/24
    routers:
      peer: { as: 64700, links: { t/r/out1: 100.64.1.1/30, t/r/out2: 100.64.2.1/30 } }
YAML
ask() { "$selvage" "$@" --lab "$lab"; }
# goes_by NUMBERS: the provider sends to exactly these hosts, as in "1 2".
goes_by() {
    quietly at peer ip route show 198.18.0.0/24
    [ "$(sed -n 's/.*via 100\.64\.\(.\)\.2 .*/\1/p' "$work/out" | sort | xargs)" = "$1" ]
}
becomes() { eventually 20 goes_by "$1" || fail "$2"; }
reached() { eventually 10 quietly at outside ping -c 1 -W 1 "198.18.0.1$1" || fail "vm$1 isn't reached"; }
explains() { eventually 10 prints "$1" ask status --host h1 || fail "status doesn't say: $1"; }
whole() {
    becomes "1 2" "not both hosts announce"
    eventually 10 lacks 'uplink t/r' ask status || fail "the alarm stays"
}

closed_tunnels() {
    lossy h1 1 udp 4789
    becomes 2 "a host without tunnels announces"
    explains 'withdraws its routes in favor of h2, because all tunnels'
    at h2 ip link set wan down
    becomes 1 "it steps back for an uplink that doesn't work"
    reached 1
    at h2 ip link set wan up
    sound h1
    whole
}

power_cut() {
    quietly ask lab partition h1 h2,h3 || fail partition
    becomes 2 "a host that is cut off announces"
    explains 'only a last resort behind h2'
    reached 2
    goes_by 2 || fail "the last resort draws traffic"
    # To h1, this is the same as before.
    quietly ask lab kill h2 || fail "lab kill"
    quietly ask lab kill h3 || fail "lab kill"
    becomes 1 "the last host of three announces nothing"
    reached 1
    quietly ask lab heal || fail heal
    eventually 10 lacks 'why:' ask bgp status --host h1 || fail "it steps back for nodes that are stopped"
    goes_by 1 || fail "the last host of three announces nothing"
}

up
whole
for one in ${CASES:-closed_tunnels power_cut}; do
    $one
    echo "$one: passed after $SECONDS s"
done
echo passed
