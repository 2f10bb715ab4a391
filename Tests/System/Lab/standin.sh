#!/bin/bash
# A node of the userspace engine is stopped: its flows go on until the next one starts, and its machines stay away from the host.
#   standin.sh BINARY
lab=test-standin; . "$(dirname "$0")/lib.sh"
cat >"$work/net.yaml" <<'YAML'
tunnel: vxlan
tenants:
  acme:
    bridges:
      web: { subnet: 10.0.1.0/24, ports: [a, b] }
lab:
  hosts: [h1, h2, h3]
  machines:
    acme/web/a: { host: h1, address: 10.0.1.11/24 }
    acme/web/b: { host: h2, address: 10.0.1.12/24 }
YAML
up
files=/run/selvage-labs/$lab
# Questions for addresses are the node's to answer.
for pair in a:b:12 b:a:11; do
    IFS=: read -r machine other number <<<"$pair"
    mac=$(at acme/web/$other ip -br link show eth0 | awk '{ print $3 }')
    at acme/web/$machine ip neighbor replace 10.0.1.$number lladdr "$mac" dev eth0 || fail "no neighbor"
done
# reached: a second of pings, each answered once.
reached() { prints ' 20 received, 0% packet loss' at acme/web/b ping -c 20 -i 0.05 -W 1 10.0.1.11; }
runs() { quietly at h1 pgrep -x "$1" -P 1 --ns "$process" --nslist net; }
process=$(process_at h1) || fail "no process at h1"
stop() {
    eventually 1 reached || fail "machines don't reach each other"
    quietly at h1 pkill -TERM -f "selvage node .*h1.data" || fail "h1 can't be stopped"
    eventually 10 runs selvage-standin || fail "nothing stands in"
    eventually 10 ended 'exe|selvage' || fail "the node does not end"
}
ended() { ! runs "$1"; }
chains=; quietly at h1 nft list table netdev selvage && chains=1
is_closed() { prints 'policy drop' at h1 nft list chains netdev; }

stop
eventually "$(bound 0 1)" reached || fail "flows do not go on while the node is away"
[ -z "$chains" ] || is_closed || fail "the machine reaches its host"
at acme/web/b ping -c 200 -i 0.01 -W 1 10.0.1.11 >"$work/ping" & ping=$!
says "$work/ping" 'bytes from' || fail "no answers"
quietly "$selvage" lab start h1 --lab $lab || fail "lab start"
eventually 5 ended selvage-standin || fail "the stand-in goes on beside the node"
wait $ping
grep -q DUP "$work/ping" && fail "packets come twice"
echo "$(longest "$work/ping" 200) pings in a row were lost when the node took over"
! strict_timing || [ "$(longest "$work/ping" 200)" -le 50 ] || fail "that is too long"
eventually "$(bound 0 1)" reached || fail "pings are lost after the node took over"
lacks problem "$selvage" status --lab $lab --host h1 || fail "the node has not taken over"

# All that a version without stand-ins does is to open the node's files.
stop
: <"$files/h1.data/log.db"
eventually 2 ended selvage-standin || fail "the stand-in goes on beside an older node"
# Somebody else has the tunnels' port for a while.
at h1 timeout 2 socat -d -d -u UDP-RECV:4789 /dev/null 2>"$work/socat" & taken=$!
says "$work/socat" 'starting data transfer' || fail "the port is not free"
quietly "$selvage" lab start h1 --lab $lab || fail "lab start"
wait $taken
eventually 1 reached || fail "the node does not try its tunnels' port again"

stop
grep -q 'forwards until the node restarts, for up to 30 s' $files/h1.log || fail "the log does not tell"
eventually 40 ended selvage-standin || fail "the stand-in does not end by itself"
[ -z "$chains" ] || is_closed || fail "the machine reaches its host when the stand-in has ended"
echo passed
