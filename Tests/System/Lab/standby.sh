#!/bin/bash
# Hosts of a segment that lose their tunnel to each other. Only one of them speaks for the router, each serves the
# machines that it reaches, and a survivor takes over. The machines are quiet: one that sends would teach the switch
# again.
#   standby.sh BINARY        DEPTH=full: also two hosts that lose only each other, and a survivor
lab=${LAB:-test-standby}
# shellcheck source=Tests/System/Lab/lib.sh
. "$(dirname "$0")/lib.sh"
cat >"$work/net.yaml" <<'YAML'
tenants:
  t:
    bridges:
      a: { subnet: 10.5.0.0/24, ports: [vm1, vm2, vm3] }
      hall:
        ports:
          one: { host: h1, interface: lan0, segment: s }
          two: { host: h3, interface: lan0, segment: s }
          near1: {}
          near3: {}
    routers:
      r: { links: [{ bridge: a }, { bridge: hall, address: 10.6.0.1/24 }] }
lab:
  hosts: [h1, h2, h3]
  machines:
    t/a/vm1: { host: h1, address: 10.5.0.11/24 }
    t/a/vm2: { host: h2, address: 10.5.0.12/24 }
    t/a/vm3: { host: h3, address: 10.5.0.13/24 }
    t/hall/near1: { host: h1, address: 10.6.0.11/24 }
    t/hall/near3: { host: h3, address: 10.6.0.13/24 }
  lans:
    hall:
      ports: [t/hall/one, t/hall/two]
      stations: { desk: { address: 10.6.0.50/24 } }
  expect: [t/hall/near1 reaches desk, t/hall/near3 reaches desk]
YAML
up
quietly at desk ip route replace 10.5.0.0/24 via 10.6.0.1 || fail "the desk has no route"

reached() { quietly at desk ping -c 1 -W 0.5 "$1"; }
# steady WORDS ADDRESS...: the desk reaches them soon, and then loses hardly any of 30 pings to each, although it asks for
# MACs again.
steady() {
    local words=$1 address jobs=()
    shift
    for address; do eventually 3 reached "$address" || fail "$words: $address isn't reached"; done
    for address; do
        at desk ping -c 30 -i 0.05 -W 2 "$address" >"$work/ping.$address" 2>&1 &
        jobs+=($!)
    done
    for address in 10.6.0.1 10.6.0.11 10.6.0.13; do at desk arping -c 1 -w 1 -I eth0 $address >/dev/null & done
    wait "${jobs[@]}"
    for address; do
        cp "$work/ping.$address" "$work/out"
        answered "$work/out" "$(bound 30 25)" || fail "$words: pings to $address are lost"
    done
    echo "$words: traffic is steady"
}
logged() { says "/run/selvage-labs/$lab/$1.log" "$2" 10 || fail "$1 doesn't log: $2"; }
whole() { counted 6 ' up ' "$selvage" tunnels --lab "$lab"; }
calm() { lacks problem "$selvage" status --lab "$lab"; }
healed() {
    eventually 15 whole || fail "the tunnels don't come back"
    eventually 10 calm || fail "alarms stay"
}

quietly "$selvage" lab partition h3 h1,h2 --lab "$lab" || fail "h3 can't be cut off"
logged h3 "t/hall/two is active for its segment"
# A machine on the host that is cut off sends through the router all the time.
at t/a/vm3 sh -c "until [ -e $work/enough ]; do ping -q -c 50 -i 0.02 -W 0.02 10.6.0.50; done" >/dev/null 2>&1 &
steady "the standby is cut off" 10.5.0.11 10.5.0.12 10.6.0.11 10.6.0.13
touch "$work/enough"
eventually 10 prints "routers can't reach the network at t/hall/two" "$selvage" status --lab "$lab" --host h3 ||
    fail "h3 doesn't say that it yields"
eventually 10 prints "tunnel to h3 .* its node doesn't respond" "$selvage" status --lab "$lab" --host h1 ||
    fail "h1 doesn't say that h3 is gone"

quietly "$selvage" lab partition h1 h2,h3 --lab "$lab" || fail "h1 can't be cut off"
logged h1 "routers can't reach the network at t/hall/one"
steady "the carrier is cut off" 10.5.0.12 10.5.0.13 10.6.0.11 10.6.0.13
quietly "$selvage" lab heal --lab "$lab"
healed
eventually 5 reached 10.5.0.11 || fail "h1's machine stays away"
if [ -z "${DEPTH:-}" ]; then
    echo passed
    exit
fi

eventually 10 prints 'out .*t/hall/one' "$selvage" trace t/a/vm2 'icmp to 10.6.0.50' --lab "$lab" ||
    fail "h1 doesn't carry again"
quietly at h3 nft 'add table ip t; add chain ip t i { type filter hook input priority 0; }; add rule ip t i ip saddr 192.0.2.1 drop' ||
    fail "h3 can't drop packets"
eventually 10 prints "routers can't reach" "$selvage" status --lab "$lab" --host h3 || fail "h3 doesn't yield"
steady "h1 and h3 lose each other" 10.5.0.11 10.5.0.12 10.6.0.11 10.6.0.13
quietly "$selvage" lab kill h2 --lab "$lab" || fail "h2 can't be killed"
steady "two hosts are left, without a tunnel" 10.5.0.11 10.6.0.11 10.6.0.13
quietly "$selvage" lab kill h1 --lab "$lab" || fail "h1 can't be killed"
steady "h3 is the last host" 10.5.0.13 10.6.0.13
echo passed
