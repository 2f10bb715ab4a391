#!/bin/bash
# Forged senders open connections to a public server all the time, and never complete one: whoever means it is served. All come by
# one port, as from the internet, and share its places.
#   forged.sh BINARY     SECONDS_LONG (180) and RATE (100) a second
lab=test-forged; . "$(dirname "$0")/lib.sh"
long=${SECONDS_LONG:-180} rate=${RATE:-100}
cat >"$work/net.yaml" <<'YAML'
tenants:
  acme:
    limits: { translationsPerPort: 10000 }
    bridges:
      servers: { subnet: 10.0.1.0/24, ports: [server] }
      outside: { subnet: 203.0.113.0/24, ports: [world] }
    routers:
      edge:
        links: [{ bridge: servers }, { bridge: outside }]
        nat: [{ id: public, action: dnat 10.0.1.11, destination: 203.0.113.10, protocol: tcp, destinationPort: 80 }]
lab:
  hosts: [h1, h2]
  machines:
    acme/servers/server: { host: h1, address: 10.0.1.11/24 }
    acme/outside/world: { host: h2, address: 203.0.113.99/24 }
YAML
cat >"$work/clients.py" <<'PY'
"""A hundred clients, one after another, each with a question and an answer."""
import socket, sys, time
target, seconds = sys.argv[1], int(sys.argv[2])
served, began = 0, time.monotonic()
for number in range(100):
    time.sleep(max(0, began + number * seconds / 100 - time.monotonic()))
    try:
        # This machine's resets are held back, so the server keeps each connection: a port that came twice would meet the old one.
        with socket.create_connection((target, 80), 3, ("203.0.113.99", 20000 + number)) as end:
            end.settimeout(3)
            end.sendall(b"GET / HTTP/1.0\r\n\r\n")
            served += end.recv(12) == b"HTTP/1.0 200"
    except OSError as error: print(number, error, flush=True)
print(served, "of 100 served")
PY
up
at acme/servers/server sysctl -qw net.ipv4.tcp_max_syn_backlog=65536 net.core.somaxconn=65535
at acme/servers/server python3 -m http.server 80 -d "$work" >"$work/server" 2>&1 &
eventually 20 quietly at acme/outside/world python3 -c 'import socket; socket.create_connection(("203.0.113.10", 80), 1)' || fail "no server"
at acme/outside/world ip addr add 203.0.113.98/24 dev eth0
hold_resets acme/outside/world || fail "resets aren't held back"
at acme/outside/world python3 "$here/forge.py" 203.0.113.98 203.0.113.10 80 $((rate * long)) "$rate" >"$work/forged" 2>&1 & forger=$!
quietly at acme/outside/world python3 "$work/clients.py" 203.0.113.10 "$long"
grep -qx "100 of 100 served" "$work/out" || fail "forged senders keep others out"
wait $forger || { cp "$work/forged" "$work/out"; fail "nobody forged"; }
cat "$work/out" "$work/forged"
echo passed
