#!/bin/bash
# Connections that the datapath tracks: they cost the nodes nothing, and keep what rows promise. Scans leave few flows.
#   tracking.sh BINARY     in the environment: COUNT (500) connections of each kind; ZONES=no: the kernel has no conntrack
#                          zones; LOAD: so many programs use the processors meanwhile; TABLE=own: its size may be changed
#                          FLOWS (250): what a scan may leave. On a slow computer it is no flood at times
lab=test-tracking
# shellcheck source=Tests/System/Lab/lib.sh
. "$(dirname "$0")/lib.sh"
count=${COUNT:-500}
cp "$(dirname "$0")/tracking.py" "$work/"
cat >"$work/net.yaml" <<'YAML'
tenants:
  a:
    limits: { connections: 1000000, connectionsPerPort: 1000000 }
    securityGroups: { shut: {}, web: { in: [{ protocol: tcp, port: 80 }] } }
    pools: { www: { members: [{ address: 10.0.2.15, port: 80 }] } }
    bridges:
      one:
        subnet: [10.0.1.0/24, "fd00:1::/64"]
        ports:
          client: { address: [10.0.1.11/24, "fd00:1::11/64"], security: shut }
          server: { address: [10.0.1.12/24, "fd00:1::12/64"], security: web }
          near: { address: 10.0.1.13/24, security: web }
      two:
        subnet: 10.0.2.0/24
        ports: { far: { address: 10.0.2.14/24, security: web }, member: { address: 10.0.2.15/24, security: web } }
      world: { subnet: 203.0.113.0/24, ports: { visitor: { address: 203.0.113.99/24 } } }
    routers:
      r:
        links: [{ bridge: one }, { bridge: two }, { bridge: world }]
        floating: { 203.0.113.20: 10.0.2.15 }
        vips: [{ address: 203.0.113.10, port: 80, pool: www }]
  b:
    securityGroups: { shut: {} }
    bridges:
      one: { ports: { client: { address: 10.0.1.11/24, security: shut }, server: { address: 10.0.1.12/24, security: shut } } }
lab:
  hosts: [h1, h2, h3]
  machines:
    a/one/client: { host: h1, address: [10.0.1.11/24, "fd00:1::11/64"] }
    a/one/near: { host: h1, address: 10.0.1.13/24 }
    a/one/server: { host: h2, address: [10.0.1.12/24, "fd00:1::12/64"] }
    a/two/far: { host: h3, address: 10.0.2.14/24 }
    a/two/member: { host: h3, address: 10.0.2.15/24 }
    a/world/visitor: { host: h1, address: 203.0.113.99/24 }
    b/one/client: { host: h1, address: 10.0.1.11/24 }
    b/one/server: { host: h2, address: 10.0.1.12/24 }
YAML
does() { at "$1" python3 "$work/tracking.py" "${@:2}"; }
# total NAME: the sum of a counter of all nodes.
total() { "$selvage" datapath --lab $lab | awk -v name="$1" '$0 ~ "^ *" name ":? +[0-9]+$" { n += $NF } END { print n }'; }
tracks() { [ "$(total 'ports tracked in the datapath')" = "$1" ]; }

up
ports=8
[ "${ZONES:-}" != no ] || ports=3
eventually 10 tracks $ports || fail "$(total 'ports tracked in the datapath') ports are tracked, not $ports"
servers="a/one/server a/one/near a/two/far a/two/member"
for server in $servers; do
    does "$server" serve >"$work/${server##*/}" 2>&1 &
    says "$work/${server##*/}" ready 60 || fail "no server"
done

loads=()
for _ in $(seq "${LOAD:-0}"); do timeout 1800 sha256sum /dev/zero & loads+=($!); done
for address in 10.0.1.12 fd00:1::12 10.0.1.13 10.0.2.14 203.0.113.10; do
    before=$(total simulated) clients=()
    for _ in 1 2 3 4; do does a/one/client many $address $((count / 4)) & clients+=($!); done
    for client in "${clients[@]}"; do wait "$client" || fail "connections to $address fail"; done
    simulated=$(($(total simulated) - before))
    echo "$count connections to $address: $simulated simulations"
    # Without zones, a host tracks one port.
    [[ ${ZONES:-} = no && $address = @(10.0.1.13|203.0.113.10) ]] || [ $simulated -lt $((count / 2)) ] || fail "they went up to the nodes"
done
[ ${#loads[@]} = 0 ] || kill "${loads[@]}"
lacks 'dropped: .*\(filter\|rule\|room\|translation\)' "$selvage" datapath --lab $lab || fail "valid packets were dropped"
for machine in a/one/client $servers; do echo "$machine: $(does "$machine" counter TCPTimeouts) timeouts"; done

quietly does a/world/visitor from_one_port 5001 203.0.113.20 203.0.113.10 || fail "floating, then virtual address"
quietly does a/world/visitor from_one_port 5002 203.0.113.10 203.0.113.20 || fail "virtual, then floating address"

if [ "${TABLE:-}" = own ]; then
    size=$(sysctl -n net.netfilter.nf_conntrack_max)
    # The machines' own tables get this size, too.
    sysctl -qw net.netfilter.nf_conntrack_max=8192
    does h1 scan 127.0.0.1 127.0.0.1 udp 4200
    before=$(total simulated)
    quietly does a/one/client many 10.0.1.12 200 || fail "connections fail when the table is half full"
    [ $(($(total simulated) - before)) -lt 100 ] || fail "a half full table moved connections to the slow path"
    # Linux's own timeouts are 120 seconds, and Selvage's 60 while the table has room.
    closes_briefly() {
        quietly does a/one/client many 10.0.1.12 1
        at h1 conntrack -L -p tcp --dport 80 --state TIME_WAIT 2>/dev/null | awk '$3 <= 3 { found = 1 } END { exit !found }'
    }
    eventually 10 closes_briefly || fail "closed connections stay long in a half full table"
    connects() { quietly at a/one/client timeout 1 bash -c ': </dev/tcp/10.0.1.12/80'; }
    is_refused() { ! connects; }
    does h1 scan 127.0.0.1 127.0.0.1 udp 7400
    eventually 10 is_refused || fail "a tenant uses the host's eighth of the table"
    eventually 10 prints 'tenant a has reached its share' "$selvage" status --lab $lab || fail "the refusal raises no alarm"
    sysctl -qw net.netfilter.nf_conntrack_max="$size"
    eventually 10 connects || fail "a larger table doesn't end the refusals"
fi

holders=()
for end in "10.0.1.12 20000" "10.0.2.14 20001"; do
    does a/one/client hold "${end% *}" "${end#* }" "$work/go" >"$work/$end" 2>&1 & holders+=($!)
    says "$work/$end" open 60 || fail "no connection to hold"
done
eventually 5 prints ':20000 .* open' "$selvage" state :20000 --lab $lab --host h3 || fail "a third host doesn't learn of it"
before=$(does a/one/client counter InSegs)
for tenant in b a; do does $tenant/one/server answer 10.0.1.12 10.0.1.11; done
has_arrived() { [ "$(does a/one/client counter InSegs)" -gt "$before" ]; }
eventually 5 has_arrived || fail "the made-up segment doesn't pass in its own tenant"
for kind in syn ack udp; do
    before=$(total installed)
    does b/one/server scan 10.0.1.12 10.0.1.11 $kind 5000
    installed=$(($(total installed) - before))
    echo "a scan of 5000 ports by $kind: $installed flows"
    [ $installed -lt "${FLOWS:-250}" ] || fail "a scan fills the table"
done
[ "$(does b/one/client counter InSegs NoPorts)" = 0 ] || fail "the other tenant's connection, or a scan, got in"

sed -i 's/protocol: tcp, port: 80/protocol: tcp, port: 81/' "$work/net.yaml"
quietly "$selvage" lab apply "$work/net.yaml" --lab $lab || fail apply
! quietly at a/one/client timeout 2 bash -c ': </dev/tcp/10.0.1.12/80' || fail "a closed port is open"
for host in h1 h2 h3; do
    for step in kill start; do quietly "$selvage" lab $step $host --lab $lab || fail "$step $host"; done
done
touch "$work/go"
for holder in "${holders[@]}"; do wait "$holder" || fail "a connection didn't outlive its rule and the restarts"; done
echo passed
