#!/bin/bash
# Firewalls between hosts that close one port. Connections that need shared state go on, or `status` names the port.
#   closed.sh BINARY        DEPTH=full: also UDP in both directions, TCP, and an underlay that drops large packets
lab=${LAB:-test-closed}
# shellcheck source=Tests/System/Lab/lib.sh
. "$(dirname "$0")/lib.sh"
cat >"$work/net.yaml" <<'YAML'
tenants:
  t:
    securityGroups: { closed: { in: [] }, web: { in: [{ protocol: tcp, port: 8080 }] } }
    bridges:
      a: { subnet: 10.5.0.0/24, ports: { client: { security: [closed] } } }
      b: { subnet: 10.6.0.0/24, ports: { server: { security: [web] } } }
    pools: { p: { members: [10.6.0.11] } }
    routers:
      r:
        links: [{ bridge: a }, { bridge: b }]
        vips: [{ id: web, address: 10.9.0.1, port: 8080, pool: p }]
        nat: [{ destination: 10.9.0.2, protocol: tcp, destinationPort: 8080, action: dnat 10.6.0.11 }]
lab:
  hosts: [h1, h2]
  machines:
    t/a/client: { host: h1, address: 10.5.0.10/24 }
    t/b/server: { host: h2, address: 10.6.0.11/24 }
  expect: [t/a/client reaches 10.5.0.1]
YAML
cat >"$work/server.py" <<'PY'
import socket
listener = socket.create_server(("0.0.0.0", 8080))
print("ready", flush=True)
while True:
    with listener.accept()[0] as connection:
        connection.sendall(b"hello")
PY
cat >"$work/client.py" <<'PY'
import socket, sys
for address in ["10.6.0.11", "10.9.0.1", "10.9.0.2"] * 8:
    with socket.create_connection((address, 8080), timeout=float(sys.argv[1])) as connection:
        assert connection.recv(5) == b"hello"
PY
up
at t/b/server python3 "$work/server.py" >"$work/server" 2>&1 &
says "$work/server" ready || fail "the server doesn't start"

# connects SECONDS: connections through groups, a virtual address and NAT are answered within this time each.
connects() { quietly at t/a/client python3 "$work/client.py" "$1"; }
# close HOST MATCH: the host drops these packets when they arrive.
close() {
    quietly at "$1" nft "add table inet t; add chain inet t i { type filter hook input priority 0; }; add rule inet t i $2 drop" ||
        fail "$1 can't drop packets"
    closed=$(now)
}
# alarm HOST PATTERN: its status says this; with strict timing, within ten seconds of the last `close`.
alarm() {
    eventually 60 prints "$2" "$selvage" status --lab "$lab" --host "$1" || fail "$1 doesn't say: $2"
    echo "$1 after $(($(now) - closed)) ms: $(grep -m 1 -- "$2" "$work/out")"
    ! strict_timing || [ $(($(now) - closed)) -le 10000 ] || fail "the alarm of $1 is late"
}
calm() { lacks problem "$selvage" status --lab "$lab"; }
reopen() {
    local host
    for host; do quietly at "$host" nft delete table inet t; done
    eventually 10 calm || fail "alarms stay"
    connects 5 || fail "connections don't come back"
}

connects 5 || fail "no connection works"
calm || fail "a healthy cluster has problems"
close h2 'udp dport 7420'
connects 5 || fail "connections fail without UDP to h2"
connects "$(bound 0.9 5)" || fail "connections are slow without UDP to h2"
alarm h2 'no datagrams come from h1.*open UDP 7420 on this host'
alarm h1 'h2 gets no datagrams.*open UDP 7420 on h2'
"$selvage" cluster status --lab "$lab" >"$work/out" 2>&1 && fail "cluster status ends with 0"
close h2 'udp dport 4789'
alarm h2 'tunnel to h1 .* although its node responds.*open UDP 4789'
alarm h1 'tunnel to h2 .* it receives none from this host.*open UDP 4789'
reopen h2
if [ -z "${DEPTH:-}" ]; then
    echo passed
    exit
fi

for host in h1 h2; do close $host 'udp dport 7420'; done
connects 5 || fail "connections fail without UDP"
alarm h1 'no datagrams come from h2'
connects "$(bound 0.9 5)" || fail "connections are slow without UDP"
reopen h1 h2

close h2 'udp dport 4789 meta length gt 1400'
alarm h2 'small tunnel packets from h1 .* 1500 bytes'
reopen h2

for host in h1 h2; do close $host 'tcp dport 7420'; done
eventually 20 prints "can't reach" "$selvage" status --lab "$lab" --host h1 || fail "h1 doesn't miss TCP"
connects "$(bound 0.9 5)" || fail "connections are slow without TCP"
lacks 'tunnel\|datagrams' "$selvage" status --lab "$lab" --host h1 || fail "h1 blames UDP"
for host in h2 h1; do
    quietly "$selvage" lab kill $host --lab "$lab" || fail "$host can't be killed"
    "$selvage" lab start $host --lab "$lab" >/dev/null 2>&1 &
    eventually 20 quietly "$selvage" status --lab "$lab" --host $host || fail "$host doesn't start"
    connects 10 || fail "connections fail after $host has restarted without TCP"
done
reopen h1 h2
echo passed
