#!/bin/bash
# Connections while no node runs: the kernel's flows stay, but only a connection that went on is known after the start.
#   expired.sh      (root, a kernel with openvswitch; SELVAGE=path of the binary)
set -u
# shellcheck source=Tests/System/Kernel/lib.sh
cd "$(dirname "$0")" && . ./lib.sh
PATH=/usr/bin:$PATH
cat >"$WORK/net.yaml" <<'YAML'
hosts: { h1: { address: 192.0.2.1 } }
tenants:
  t:
    lifetimes: { udp: 5, unanswered: 5 }
    bridges:
      web: { subnet: 10.0.1.0/24, ports: { a: { host: h1, interface: va, mac: "0e:00:00:00:00:0a", address: 10.0.1.11/24 } } }
      out: { ports: { c: { host: h1, interface: vc, mac: "0e:00:00:00:00:0c", address: 203.0.113.80/24 } } }
    routers:
      gw:
        links: [{ bridge: web }, { bridge: out, address: 203.0.113.1/24 }]
        nat: [{ destination: 10.0.9.9, action: dnat 203.0.113.80 }]
YAML
# Two connections. The server goes on sending on the one to port 7001. Once the file exists, it sends on both, then
# ends.
cat >"$WORK/server.py" <<'PY'
import os, socket, sys, time
sockets = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(2)]
for port, one in enumerate(sockets, 7000):
    one.bind(("", port))
print("ready", flush=True)
for _ in range(3):
    clients = [one.recvfrom(9)[1] for one in sockets]
    for one, client in zip(sockets, clients):
        one.sendto(b"early", client)
while not os.path.exists(sys.argv[1]):
    sockets[1].sendto(b"early", clients[1])
    time.sleep(0.2)
for _ in range(5):
    for one, client in zip(sockets, clients):
        one.sendto(b"late", client)
    time.sleep(0.2)
sockets[1].sendto(b"end", clients[1])
PY
cat >"$WORK/client.py" <<'PY'
import socket
client = socket.socket(type=socket.SOCK_DGRAM)
client.settimeout(20)
for _ in range(3):
    for port in 7000, 7001:
        client.sendto(b"x", ("10.0.9.9", port))
    client.recv(9), client.recv(9)
print("talked", flush=True)
while (answer := client.recvfrom(9))[0] != b"end":
    print(answer[0].decode(), *answer[1], flush=True)
PY
hypervisor h1
hypervisor h2
cable h1 h2
machine a h1 va 0e:00:00:00:00:0a 1450 10.0.1.11/24
machine c h1 vc 0e:00:00:00:00:0c 1450 203.0.113.80/24
ip -n a route add default via 10.0.1.1
ip -n c route add default via 203.0.113.1
ip netns exec h1 "$SELVAGE" cluster init --name h1 --address 192.0.2.1 --data "$WORK/h1" >>"$WORK/h1.log" || exit 1
node h1 --datapath kernel
"$SELVAGE" apply "$WORK/net.yaml" --wait --socket "$WORK/h1.sock" >/dev/null || exit 1
check "the server is reached" eventually 10 ip netns exec a ping -c 1 -W 1 203.0.113.80

ip netns exec c python3 "$WORK/server.py" "$WORK/started" >"$WORK/server" 2>&1 &
eventually 30 grep -qs ready "$WORK/server"
ip netns exec a python3 "$WORK/client.py" >"$WORK/client" 2>&1 &
client=$!
check "both connections are answered" eventually 30 grep -qs talked "$WORK/client"
stop h1 KILL
# 35 answers take seven seconds.
seven_seconds() { [ "$(grep -c 'early 10.0.9.9 7001' "$WORK/client")" -ge 35 ]; }
check "the kernel forwards while the node is dead" eventually 30 seven_seconds
node h1 --datapath kernel
# This waits for the packet threads, which have then taken the flows over.
"$SELVAGE" flows --socket "$WORK/h1.sock" >/dev/null
touch "$WORK/started"
wait $client
check "the connection that went on is known" grep -q 'late 10.0.9.9 7001' "$WORK/client"
check "the one that expired isn't translated" test "$(grep -c 'late 10.0.9.9 7000' "$WORK/client")" = 0
finish
