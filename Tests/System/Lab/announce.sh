#!/bin/bash
# Addresses of routers that get another MAC. Neighbors on a cable and machines take the new one at once, and a node that
# starts announces nothing.
#   announce.sh BINARY
lab=${LAB:-test-announce}
# shellcheck source=Tests/System/Lab/lib.sh
. "$(dirname "$0")/lib.sh"
# draw MAC ROUTER: the last byte of the first router's MACs, and the router that has the floating addresses.
draw() {
    local first='' second=''
    if [ "$2" = r1 ]; then
        first='floating: { 10.6.0.9: 10.5.0.10, "fd06::9": "fd05::10" }'
    else
        second='floating: { 10.6.0.9: 10.4.0.10, "fd06::9": "fd04::10" }'
    fi
    cat >"$work/net.yaml" <<YAML
tenants:
  t:
    bridges:
      a: { ports: [vm] }
      b: { ports: [other] }
      hall:
        ports:
          one: { host: h1, interface: lan0, segment: s }
          two: { host: h2, interface: lan0, segment: s }
    routers:
      r1:
        links:
          - { bridge: a, address: [10.5.0.1/24, "fd05::1/64"], mac: "02:00:00:00:05:$1" }
          - { bridge: hall, address: [10.6.0.1/24, "fd06::1/64"], mac: "02:00:00:00:06:$1" }
        $first
      r2:
        links:
          - { bridge: b, address: [10.4.0.1/24, "fd04::1/64"] }
          - { bridge: hall, address: [10.6.0.2/24, "fd06::2/64"], mac: "02:00:00:00:06:ff" }
        $second
lab:
  hosts: [h1, h2]
  machines:
    t/a/vm: { host: h2, address: [10.5.0.10/24, "fd05::10/64"] }
    t/b/other: { host: h1, address: [10.4.0.10/24, "fd04::10/64"] }
  lans:
    hall:
      ports: [t/hall/one, t/hall/two]
      stations: { desk: { address: [10.6.0.50/24, "fd06::50/64"] } }
  expect: [t/a/vm reaches 10.5.0.1, desk reaches 10.6.0.1]
YAML
}
change() {
    draw "$@"
    quietly "$selvage" lab apply "$work/net.yaml" --lab "$lab" || fail "lab apply"
}
# reaches PLACE ADDRESS...
reaches() {
    local address
    for address in "${@:2}"; do
        eventually 5 quietly at "$1" ping -c 1 -W 1 "$address" || fail "$1 doesn't reach $address"
    done
}
# knows PLACE MAC ADDRESS...: its entries get this MAC, although it sends nothing.
knows() {
    local address
    for address in "${@:3}"; do
        eventually 3 prints "lladdr $2" at "$1" ip neighbor show "$address" ||
            fail "$1 isn't told that $address is at $2"
    done
}
draw 01 r1
up
reaches desk 10.6.0.1 fd06::1 10.6.0.9 fd06::9
reaches t/a/vm 10.5.0.1 fd05::1

at desk timeout 120 tcpdump -Z root -lnei eth0 'arp or icmp6' >"$work/heard" 2>"$work/heard.log" &
says "$work/heard.log" listening || fail "nobody listens at the desk"
change 02 r1
knows desk 02:00:00:00:06:02 10.6.0.1 fd06::1 10.6.0.9 fd06::9
knows t/a/vm 02:00:00:00:05:02 10.5.0.1 fd05::1
change 02 r2
knows desk 02:00:00:00:06:ff 10.6.0.9 fd06::9
reaches desk 10.6.0.1 fd06::1 10.6.0.9 fd06::9

thrice() { counted 3 '02:00:00:00:06:02 > ff.*who-has 10.6.0.1 tell 10.6.0.1,' cat "$work/heard"; }
eventually 5 thrice || fail "the address isn't announced three times"
quietly "$selvage" lab kill h1 --lab "$lab" || fail "h1 can't be killed"
quietly "$selvage" lab start h1 --lab "$lab" || fail "h1 doesn't start"
reaches desk 10.6.0.9
thrice || fail "the address is announced again"
echo passed
