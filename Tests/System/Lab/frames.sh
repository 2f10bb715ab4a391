#!/bin/bash
# Frames that machines make up: tags that hide a source, a router's link-local address, hosts' addresses toward cables,
# other tenants' addresses on a shared bridge, and connections of a machine that is gone. Every check reports for
# itself.
#   frames.sh BINARY
# shellcheck disable=SC2154  # lib.sh sets selvage, here and work.
lab=test-frames${LAB_SUFFIX:-}
# shellcheck source=/dev/null
. "$(dirname "$0")/lib.sh"

mac() { printf '0e:00:00:00:00:%02x' "$1"; }
# manifest PORT GROUP: the machine with 10.0.1.21 has this port and group.
manifest() {
    cat >"$work/net.yaml" <<YAML
tenants:
  acme:
    securityGroups:
      open: { in: [{}] }
      staff: { in: [{ protocol: udp, port: [123, 7000] }] }
      guest: { in: [{ protocol: udp, port: 7000 }] }
      server: { in: [{ protocol: udp, port: 7000 }, { protocol: udp, port: 53, group: staff }] }
    bridges:
      lan:
        subnet: [10.0.1.0/24, "fd00:1::/64"]
        ports:
          bad: { mac: "$(mac 11)", security: open }
          good: { mac: "$(mac 12)", security: open }
          trunk: { mac: "$(mac 13)", security: open, trunk: [10], native: 10 }
          ten: { mac: "$(mac 14)", vlan: 10 }
          server: { mac: "$(mac 20)", security: server }
          $1: { mac: "$(mac 21)", security: $2 }
      plain:
        ports:
          tagger: { mac: "$(mac 31)", security: open }
          reader: { mac: "$(mac 32)", security: open }
          free: { mac: "$(mac 33)" }
          twin: { mac: "$(mac 34)" }
          wall: { host: h2, interface: eth7 }
    routers:
      gw:
        links:
          - { bridge: lan, mac: "$(mac 1)" }
          - { bridge: plain, mac: "$(mac 2)", address: 10.0.2.1/24 }
          - { bridge: provider/outside, name: up, mac: "$(mac 3)", address: 203.0.113.11/24 }
        routes: [{ to: default, via: 203.0.113.80 }]
        nat: [{ source: 10.0.1.0/24, outPort: gw/up, action: masquerade }]
  beta:
    routers:
      gw: { links: [{ bridge: provider/outside, address: 203.0.113.12/24 }], floating: { 203.0.113.22: 10.0.9.9 } }
  provider:
    bridges:
      outside: { subnet: 203.0.113.0/24, ports: { uplink: { host: h2, interface: eth8 } } }
lab:
  hosts: [h1, h2]
  machines:
    acme/lan/bad: { host: h1, address: [10.0.1.11/24, "fd00:1::11/64"] }
    acme/lan/good: { host: h2, address: [10.0.1.12/24, "fd00:1::12/64"] }
    acme/lan/trunk: { host: h1, address: 10.10.0.13/24 }
    acme/lan/ten: { host: h2, address: 10.10.0.14/24 }
    acme/lan/server: { host: h2, address: 10.0.1.20/24 }
    acme/lan/$1: { host: h1, address: 10.0.1.21/24 }
    acme/plain/tagger: { host: h1, address: 10.0.2.31/24 }
    acme/plain/reader: { host: h2, address: 10.0.2.32/24 }
    acme/plain/free: { host: h1, address: 10.0.2.33/24 }
    acme/plain/twin: { host: h2, address: 10.0.2.34/24 }
  lans:
    office: { ports: [acme/plain/wall], stations: { desk: { address: 10.0.2.50/24 } } }
    world: { ports: [provider/outside/uplink], stations: { far: { address: 203.0.113.80/24 } } }
YAML
}

# start PLACE [PORT...]: from now on it can send, and $work/NAME has the words that arrive there.
declare -A input
start() {
    local pipe
    exec {pipe}> >(at "$1" python3 "$here/frames.py" "${@:2}" >"$work/${1##*/}" 2>&1)
    input[$1]=$pipe
    says "$work/${1##*/}" ready || fail "nobody listens at $1"
}
# send PLACE WORD MAC SOURCE DESTINATION [OPTION...]
count=0
send() {
    count=$((count + 1))
    echo "$count ${*:2}" >&"${input[$1]}"
    says "$work/${1##*/}" "^sent $count\$" || fail "$1 can't send"
}
has() { grep -q "<$2>" "$work/$1"; }
# sent_to RECEIVER SENDER WORD ARGUMENT...: sends the frame, and tells whether one like it has arrived.
sent_to() { send "${@:2}"; eventually 1 has "$1" "$3"; }
# arrives RECEIVER SENDER WORD ARGUMENT...: the frame gets through. So what took the same path before it has arrived,
# too.
arrives() {
    for _ in $(seq 20); do sent_to "$@" && return; done
    fail "$3 doesn't reach $1"
}
failed=0
report() {
    if [ "$1" = 0 ]; then echo "ok      $2"; else echo "FAILED  $2"; failed=1; fi
}
# stopped RECEIVER WORD TEXT
stopped() {
    if has "$1" "$2"; then report 1 "$3"; else report 0 "$3"; fi
}
address_of() { at "$1" ip -4 -br address show eth0 | sed 's|.* \([0-9.]*\)/.*|\1|'; }
mac_of() { at "$1" ip -br link show eth0 | awk '{ print $3 }'; }

manifest old staff
up
h1=$(address_of h1) h2=$(address_of h2) desk=$(mac_of desk) all=ff:ff:ff:ff:ff:ff
start acme/plain/reader 7000
start acme/lan/ten 7000
start acme/lan/good 7000 123
start acme/lan/server 7000 53
start acme/lan/old 123
start acme/plain/twin all
start desk all
start far all 53
for sender in lan/bad lan/trunk plain/tagger plain/free; do start acme/$sender; done

# Tags
for tags in 81000000 88a80000 8100000081000000; do
    send acme/plain/tagger "tags-$tags" "$(mac 32)" 10.0.2.99 10.0.2.32 --tags $tags
done
send acme/plain/tagger dhcp "$(mac 32)" 10.0.2.31 10.0.2.32 --tags 81000000 --ports 67 7000
arrives reader acme/plain/tagger own "$(mac 32)" 10.0.2.31 10.0.2.32 --tags 8100a000
stopped reader tags-81000000 "a priority tag hides no source"
stopped reader tags-88a80000 "nor does one of 802.1ad"
stopped reader tags-8100000081000000 "nor do two"
stopped reader dhcp "a priority tag hides no DHCP server"
send acme/plain/tagger three "$(mac 34)" 10.0.2.99 10.0.2.34 --tags 810000008100000088a80000
arrives twin acme/plain/tagger own "$(mac 34)" 10.0.2.31 10.0.2.34
stopped twin three "three tags hide no source"
send acme/lan/trunk native "$(mac 14)" 10.10.0.99 10.10.0.14 --tags 8100000a
arrives ten acme/lan/trunk own "$(mac 14)" 10.10.0.13 10.10.0.14 --tags 8100000a
stopped ten native "the tag of a trunk's native VLAN hides no source"

# Link-local addresses
router=fe80::c00:ff:fe00:1
at acme/lan/good ip -6 neighbor replace $router lladdr "$(mac 1)" dev eth0 nud stale router
send acme/lan/bad claim "$(mac 12)" fd00:1::11 fd00:1::12 --advertise $router
send acme/lan/bad as-router "$(mac 12)" $router fd00:1::12
send acme/lan/bad as-neighbor "$(mac 12)" fe80::c00:ff:fe00:14 fd00:1::12
arrives good acme/lan/bad own "$(mac 12)" fe80::1234 fd00:1::12
lacks "$(mac 11)" at acme/lan/good ip -6 neighbor show $router
report $? "a machine doesn't get the router's link-local address by advertising it"
stopped good as-router "a machine doesn't send from the router's link-local address"
stopped good as-neighbor "nor from that of another port"

# A closed group
send acme/lan/bad decoy "$(mac 12)" 10.0.1.11 10.0.1.20 --ports 4000 53
send acme/lan/bad opened "$(mac 20)" 10.0.1.11 10.0.1.20 --ports 4000 53
arrives server acme/lan/bad own "$(mac 20)" 10.0.1.11 10.0.1.20
stopped server opened "a packet to another MAC opens no group"

# Hosts' addresses
send acme/plain/free as-host "$desk" "$h2" 10.0.2.50
send acme/plain/free flooded $all "$h2" 10.0.2.255
send acme/plain/free vxlan "$desk" 10.0.2.33 "$h1" --ports 4000 4789
send acme/plain/free gre "$desk" 10.0.2.33 "$h1" --gre
arrives desk acme/plain/free other-port "$desk" 10.0.2.33 "$h1"
stopped desk as-host "no host's address leaves by a cable"
stopped desk flooded "nor in a flood"
stopped desk vxlan "no VXLAN for a host leaves by a cable"
stopped desk gre "nor does GRE"
arrives twin acme/plain/free among-machines "$(mac 34)" "$h1" "$h2" --ports 4000 4789
has twin flooded
report $? "machines may use the hosts' addresses among themselves"
arrives twin desk host-as-client "$(mac 34)" "$h1" 10.0.2.34
arrives far acme/lan/bad warm "$(mac 1)" 10.0.1.11 8.8.8.8
send acme/lan/bad masqueraded "$(mac 1)" 10.0.1.11 "$h1" --ports 4000 4789
send acme/plain/free routed "$(mac 2)" "$h2" 8.8.8.8
send acme/plain/free as-beta "$(mac 2)" 203.0.113.22 8.8.8.8
send acme/plain/free as-gateway "$(mac 2)" 203.0.113.1 8.8.8.8
arrives far acme/plain/free own "$(mac 2)" 10.0.2.33 8.8.8.8
stopped far masqueraded "no VXLAN for a host leaves through NAT"
stopped far routed "no host's address leaves through a router"
stopped far as-beta "a router doesn't send as another tenant's floating address"
stopped far as-gateway "nor as another address of the shared subnet"

# A machine that takes another's address
arrives server acme/lan/old asked "$(mac 20)" 10.0.1.21 10.0.1.20 --ports 123 53
arrives old acme/lan/server answered "$(mac 21)" 10.0.1.20 10.0.1.21 --ports 53 123
arrives old acme/lan/good called "$(mac 21)" 10.0.1.12 10.0.1.21 --ports 123 123
arrives good acme/lan/old answered "$(mac 12)" 10.0.1.21 10.0.1.12 --ports 123 123
arrives far acme/lan/old asked "$(mac 1)" 10.0.1.21 203.0.113.80 --ports 123 53
says "$work/far" '<asked> from port' || fail "far has no datagram"
translated=$(sed -n 's/<asked> from port //p' "$work/far" | tail -n 1)
arrives old far translated "$(mac 3)" 203.0.113.80 203.0.113.11 --ports 53 "$translated"
manifest new guest
quietly "$selvage" lab apply "$work/net.yaml" --lab "$lab" || fail "lab apply"
start acme/lan/new 123 7000
arrives new acme/lan/good first "$(mac 21)" 10.0.1.12 10.0.1.21
send acme/lan/new inherited "$(mac 20)" 10.0.1.21 10.0.1.20 --ports 123 53
arrives server acme/lan/new new "$(mac 20)" 10.0.1.21 10.0.1.20
send acme/lan/good inherited "$(mac 21)" 10.0.1.12 10.0.1.21 --ports 123 123
send far translated "$(mac 3)" 203.0.113.80 203.0.113.11 --ports 53 "$translated"
arrives new acme/lan/good last "$(mac 21)" 10.0.1.12 10.0.1.21
stopped server inherited "a new machine doesn't send by the connections of its address"
stopped new inherited "nor does it receive by them"
stopped new translated "nor by their translations"

[ $failed = 0 ] || exit 1
echo passed
