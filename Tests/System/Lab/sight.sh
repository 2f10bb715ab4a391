#!/bin/bash
# What operators and tenants see of a running cluster: counts, observe, capture, history, reach and expectations.
#   sight.sh BINARY [traffic]     traffic: only what depends on the engine
lab=test-sight
# shellcheck source=Tests/System/Lab/lib.sh
. "$(dirname "$0")/lib.sh"
cp "$(dirname "$0")"/{tracking,prying}.py "$work/"
cat >"$work/net.yaml" <<'YAML'
tenants:
  acme:
    securityGroups: { db: { in: [{ id: sql, protocol: tcp, port: 80 }] } }
    chains: { noise: [{ id: discard, protocol: udp, destinationPort: 9, action: reject }, { id: mute, protocol: udp, destinationPort: 10, action: drop }] }
    pools: { www: { members: [{ address: 10.0.2.21, port: 80 }], monitor: { type: tcp } } }
    bridges:
      web: { subnet: 10.0.1.0/24, dns: {}, ports: { vm1: { address: 10.0.1.11/24, inbound: noise } } }
      db: { subnet: 10.0.2.0/24, ports: { sql1: { address: 10.0.2.21/24, security: db } } }
    routers:
      gw:
        links: [{ bridge: web }, { bridge: db }, { bridge: provider/net, address: 203.0.113.11/24 }]
        nat: [{ destination: 203.0.113.22, action: masquerade }]
        floating: { 203.0.113.21: 10.0.2.21 }
        vips: [{ address: 10.0.9.1, port: 80, pool: www }]
    expect: [vm1 reaches group db tcp 80]
  provider: { bridges: { net: { subnet: 203.0.113.0/24 } } }
  veiled:
    securityGroups: { shut: {} }
    bridges: { in: { subnet: 172.29.1.0/24, ports: { box: { address: 172.29.1.5/24, security: shut } } } }
    routers: { r: { links: [{ bridge: in }, { bridge: provider/net, address: 203.0.113.12/24 }], floating: { 203.0.113.22: 172.29.1.5 } } }
lab:
  hosts: [h1, h2, h3]
  machines:
    acme/web/vm1: { host: h2, address: 10.0.1.11/24 }
    acme/db/sql1: { host: h3, address: 10.0.2.21/24 }
    veiled/in/box: { host: h2, address: 172.29.1.5/24 }
YAML
s() { "$selvage" "$@" --lab $lab; }
# sends MACHINE ADDRESS PORT COUNT: datagrams of 43 bytes, a millisecond apart.
sends() {
    at "$1" python3 -c "import socket, time
end = socket.socket(type=socket.SOCK_DGRAM)
for _ in range($4): end.sendto(b'x', ('$2', $3)); time.sleep(0.001)"
}
shows() { eventually 10 prints "$@" || fail "no '$1' from ${*:2}"; }

up
at acme/db/sql1 python3 "$work/tracking.py" serve >"$work/server" 2>&1 &
says "$work/server" ready 60 || fail "no server"
quietly at acme/web/vm1 ping -c 1 -w 10 10.0.1.1 || fail "no gateway"
# Only 16 packets wait for a neighbor, and no rule sees the others. So the router must know the MAC before a burst is counted.
quietly at acme/web/vm1 python3 "$work/tracking.py" many 10.0.2.21 1 || fail "no connection"
(cd "$work" && quietly s cluster certs --issue unused --role viewer && mv authorities.pem ca.pem) || fail "no authorities"
for role in viewer tenant:acme; do s cluster keys create "${role#*:}" --role $role >"$work/${role#*:}.key" 2>/dev/null || fail "no key"; done
as() { at h2 env SELVAGE_SERVER=192.0.2.2 SELVAGE_CA="$work/ca.pem" SELVAGE_ACCESS_KEY="$work/$1.key" "$selvage" "${@:2}"; }

# Flows for the group's drops live for a moment each; the chain's one stays.
"$selvage" observe sql1 --dropped -f --lab $lab >"$work/live" 2>&1 & follower=$!
sends acme/web/vm1 10.0.2.21 53 1000
shows 'group acme/db  *rest  *1000  *43000' s rules
shows 'dropped here  *1000  *43000  group acme/db' s describe port sql1
sends acme/web/vm1 10.0.2.21 10 1000
shows 'chain acme/noise  *mute  *1000 ' s rules
shows 'sent, dropped  *1000  *43000  chain acme/noise, rule mute' s describe port vm1
shows 'dropped: by a rule  *2000$' s datapath
shows 'reason="dropped by a rule"} 2000$' at h2 curl -s --cacert "$work/ca.pem" -H "Authorization: Bearer $(cat "$work/viewer.key")" https://192.0.2.2:7421/metrics
shows 'acme/web/vm1 10.0.1.11 .*acme/db/sql1 10.0.2.21 .*udp 53 .*x 1000 .*dropped .*no group lets it in' s observe 10.0.2.0/24 udp
has_followed() { [ "$(awk '/udp 53/ { n += $9 } END { print n }' "$work/live")" = 1000 ]; }
eventually 10 has_followed || fail "observe -f shows another number: $(cat "$work/live")"
kill $follower

for port in sql1 acme/gw/db; do
    "$selvage" capture $port -w "$work/frames" --lab $lab 2>"$work/capture" & capture=$!
    says "$work/capture" "capturing at .*$port" || fail "no capture at $port"
    quietly at acme/web/vm1 python3 "$work/tracking.py" many 10.0.2.21 20 || fail "a capture stops connections"
    has_handshakes() { counted 40 Flags tcpdump -nr - 'host 10.0.1.11 and tcp[tcpflags] & tcp-syn != 0' <"$work/frames"; }
    eventually 10 has_handshakes || fail "the capture at $port lacks frames"
    shows 'copied to a capture' s trace vm1 sql1 tcp 80
    kill -KILL $capture
    eventually 10 lacks 'capture' s trace vm1 sql1 tcp 80 || fail "the capture outlives its client"
done 2>/dev/null

sed 's/protocol: tcp, port: 80/protocol: tcp, port: 81/' "$work/net.yaml" >"$work/closed.yaml"
for end in 10.0.2.21:20001 10.0.9.1:20002; do
    at acme/web/vm1 python3 "$work/tracking.py" hold "${end%:*}" "${end#*:}" "$work/go$end" >"$work/holder" 2>&1 & holder=$!
    connection="tcp 10.0.1.11:${end#*:} > ${end%:*}:80"
    shows "$connection  *open" s describe port vm1
    shows '^closes .*vm1.* -> acme/db/sql1.* tcp 80  (1 open connection)' s diff "$work/closed.yaml"
    ! quietly as viewer state end "$connection" --tenant acme || fail "a viewer ends a connection"
    quietly as acme state end "$connection" || fail "state end"
    touch "$work/go$end"
    if wait $holder || ! grep -q ConnectionReset "$work/holder"; then fail "$connection goes on"; fi
done
[ -z "${2:-}" ] || { echo passed; exit; }

shows 'names: vm1.web.acme.internal' s describe port vm1
shows '10.0.9.1 .*10.0.2.21 port 80' s get vips
shows 'acme/gw  *10.0.2.0/24  *db  *connected' s get routes gw
for list in state observe; do
    shows '192\.0\.0\.2' s $list --checks
    lacks '192\.0\.0\.2' s $list || fail "$list shows health checks"
done

sends veiled/in/box 203.0.113.21 7 5
sends acme/web/vm1 203.0.113.22 7 5
shows 'outside  *acme/db/sql1  *udp 7 ' as acme observe --dropped
shows 'dropped outside the tenant' as acme describe port vm1
shows 'leaves the tenant' as acme trace vm1 203.0.113.22
for question in observe "observe --top" "describe port vm1" "describe port sql1" rules reach "history --all" "trace vm1 203.0.113.22" "get routes" "get vips" "get leases" \
    "get workloads -o wide" "describe security-group db"; do
    read -ra words <<<"$question"
    lacks 'veiled\|172\.29\.' as acme "${words[@]}" --json || fail "$question shows another tenant"
    quietly as viewer "${words[@]}" || fail "a viewer can't ask $question"
done
for question in "describe port veiled/in/box" "trace box 10.0.1.11" "trace vm1 box" "capture box -c 1" "reach --to box" "get routes --tenant veiled" "get port box" datapath; do
    read -ra words <<<"$question"
    ! quietly as acme "${words[@]}" || fail "a tenant may ask $question"
done
pries() { at h2 python3 "$work/prying.py" 192.0.2.2 "$work/ca.pem" "$work/$1.key"; }
quietly pries acme || fail "an answer tells of another tenant"
prints 'AssertionError: SELVAGE_SEED' pries viewer || fail "the search doesn't find what a viewer sees"
prints 'is read-only' as viewer capture vm1 --seconds 1 || fail "a viewer may capture"

chosen() { at h2 env XDG_CONFIG_HOME="$work" "$selvage" "$@"; }
quietly chosen use --server 192.0.2.2 --ca "$work/ca.pem" --access-key "$work/acme.key" || fail use
prints 'would break: tcp 10.0.1.11:40000 > 10.0.2.21:80' chosen delete port acme/gw/db --cascade || fail "an expectation doesn't hold a change up"
prints 'needs --ca' chosen get ports --server 192.0.2.3 || fail "credentials go to another server"
quietly chosen delete port acme/gw/db --cascade --force || fail "--force"
shows 'expectation .* is broken.*no route' s status
shows 'icmp .* is dropped at acme/gw/web: no route' s reach --from vm1 --to 10.0.2.21
prints 'matches no port' s observe vm9 || fail "a typing error looks like silence"
shows '^revision .* key acme (192.0.2.2)' s history port gw/db
quietly s undo "$(awk '{ print $2; exit }' "$work/out")" || fail undo
eventually 10 lacks expectation s status || fail "the expectation stays broken"
shows '^acme .*Z$' s cluster keys list

s export >"$work/first"
sed 's/action: reject/action: accept/' "$work/first" >"$work/trial.yaml"
quietly s cluster transfer h1
prints 'rolled back in 3 s' s apply "$work/trial.yaml" --confirm 3 || fail "apply --confirm"
quietly s lab kill h1 || fail kill
is_as_first() { s export 2>/dev/null | cmp -s - "$work/first"; }
eventually 30 is_as_first || fail "the new leader doesn't take the change back"
for step in "start h1" "kill h3"; do quietly s lab "${step% *}" "${step#* }" || fail "$step"; done
eventually 30 prints 'expectation .* is broken' s status || fail "a dead host breaks no expectation"
shows 'revision .* taken back' s history
shows 'key  *acme  created' s history keys
echo passed
