#!/bin/bash
# Neighbors of a router as the world has them: outside its networks, replaced without a word, dead, late, behind VXLAN, or two of equal
# cost. And answers that may be faster than the news of their connection.
#   nexthops.sh BINARY
lab=test-nexthops; . "$(dirname "$0")/lib.sh"
cat >"$work/net.yaml" <<'YAML'
tunnel: gre
tenants:
  t:
    securityGroups: { shut: {} }
    chains:
      asked: [{ state: new, action: accept }]
      answers: [{ state: [established, related], action: accept }, { etherType: arp, action: accept }, { action: drop }]
    bridges:
      a: { subnet: 10.0.1.0/24, ports: { vm: {}, guarded: { security: shut }, mute: { inbound: answers, outbound: asked } } }
      b: { subnet: 10.0.2.0/24, ports: [isp, dead, late, left, right] }
      c: { subnet: 10.0.3.0/24, ports: { near: {}, far: { host: h1, vxlan: { vni: 100, vteps: [192.0.2.2] } } } }
    routers:
      r:
        links: [{ bridge: a, address: [10.0.1.1/24, 203.0.113.7/32] }, { bridge: b }, { bridge: c }]
        routes:
          - { to: default, via: 172.31.1.1, port: b }
          - { to: 198.51.100.0/24, via: 10.0.2.61 }
          - { to: 198.51.100.0/24, via: 10.0.2.62 }
lab:
  hosts: [h1, h2]
  machines:
    t/a/vm: { host: h1, address: 10.0.1.11/24 }
    t/a/guarded: { host: h2, address: 10.0.1.12/24 }
    t/a/mute: { host: h2, address: 10.0.1.13/24 }
    t/b/isp: { host: h2, address: 172.31.1.1/32, declared: false }
    t/b/dead: { host: h2, address: 10.0.2.40/24, declared: false }
    t/b/late: { host: h2, address: 10.0.2.50/24, declared: false }
    t/b/left: { host: h1, address: 10.0.2.61/24 }
    t/b/right: { host: h2, address: 10.0.2.62/24 }
    t/c/near: { host: h1, address: 10.0.3.11/24 }
YAML
cat >"$work/talk.py" <<'PY'
"""A server with long answers, and clients that end with status 0 if all is well."""
import socket, sys

def ask(address):
    with socket.socket(type=socket.SOCK_DGRAM) as end:
        end.settimeout(2)
        end.connect((address, 7))
        end.send(b"x")
        try: return len(end.recv(9000))
        except ConnectionRefusedError: return "refused"

command, address = sys.argv[1:]
if command == "serve":          # It begins with a long datagram that nobody asked for.
    end, listener = socket.socket(type=socket.SOCK_DGRAM), socket.create_server(("", 7), backlog=4096)
    end.bind(("", 7))
    end.sendto(bytes(4000), (address, 7))
    print("ready", flush=True)
    while True: end.sendto(bytes(4000), end.recvfrom(1)[1])
elif command == "long": assert all(ask(address) == 4000 for _ in range(5))
elif command == "refused": assert all(ask(address) == "refused" for _ in range(40))
elif command in ("left", "right"):
    first = 10000 if command == "left" else 20000
    for port in range(first, first + 300): socket.create_connection((address, 7), 10, ("198.51.100.1", port))
PY
up
talk() { at "$1" python3 "$work/talk.py" "${@:2}"; }
pings() { quietly at "$1" ping -c 1 -W 2 "${@:2}"; }

pings t/a/vm 203.0.113.7 || fail "the router doesn't answer at its /32"
at t/b/isp sh -c 'ip route add 10.0.2.1 dev eth0; ip route add 10.0.1.0/24 via 10.0.2.1'
pings t/a/vm 172.31.1.1 || fail "a gateway outside the port's networks isn't reached"

# One neighbor gets another MAC and one dies, while both are in use. The router needs half a minute, so the results are read last.
pings t/a/vm 10.0.2.40 || fail "a neighbor isn't reached"
at t/b/isp ip link set eth0 address 0e:00:00:00:77:01
at t/b/dead ip addr flush dev eth0
at t/a/vm ping -c 1 -i 0.5 -w "$(bound 30 60)" 172.31.1.1 >"$work/replaced" 2>&1 & replaced=$!
at t/a/vm ping -i 0.5 -w 60 10.0.2.40 >"$work/dead" 2>&1 &

# An address is pinged in vain, as DHCP servers do. Then a machine on another host takes it.
prints Unreachable at t/a/vm ping -c 1 -w 10 10.0.2.51 || fail "an unused address isn't unreachable"
quietly at t/b/late sh -c 'ip addr add 10.0.2.51/24 dev eth0; ip neigh flush dev eth0; ping -c 1 -i 0.1 -w '"$(bound 1 5)"' -I 10.0.2.51 10.0.1.11' ||
    fail "a machine that came late is cut off"

# Machines may send 1458 bytes, and VXLAN takes 1450.
at h2 sh -c 'ip link add vx mtu 1450 type vxlan id 100 dstport 4789 local 192.0.2.2 remote 192.0.2.1
    ip addr add 10.0.3.9/24 dev vx; ip link set vx up; ip route add 10.0.1.0/24 via 10.0.3.1'
eventually 1 pings t/c/near 10.0.3.9 || fail "nobody answers behind the VXLAN port"
pings t/c/near -M dont -s 1423 10.0.3.9
pings t/c/near 10.0.3.9 || fail "one long packet stops short ones"
for size in 1423 4000; do pings t/a/vm -M dont -s $size 10.0.3.9 || fail "the router doesn't fragment $size bytes for the VXLAN port"; done

talk t/a/vm serve 10.0.1.12 >"$work/server" 2>&1 &
says "$work/server" ready || fail "no server"
quietly talk t/a/guarded long 10.0.1.11 || fail "long answers are lost after a long datagram that nobody asked for"
at t/a/mute sysctl -qw net.ipv4.icmp_ratemask=0
quietly talk t/a/vm refused 10.0.1.13 || fail "an error about a question is dropped"

# Both next hops have the client's address, so an answer by the wrong one is reset.
for hop in left right; do at t/b/$hop ip addr add 198.51.100.1/32 dev lo; done
loads=()
for _ in 1 2; do timeout 60 sha256sum /dev/zero & loads+=($!); done
for hop in left right; do quietly talk t/b/$hop $hop 10.0.1.11 || fail "answers don't return by the $hop next hop"; done
kill "${loads[@]}"
for hop in left right; do prints 'TcpOutRsts  *0 ' at t/b/$hop nstat -saz TcpOutRsts || fail "under load, answers stray to the $hop next hop"; done

wait $replaced || { cp "$work/replaced" "$work/out"; fail "a replaced gateway isn't found in time"; }
says "$work/dead" Unreachable || fail "a dead neighbor isn't given up"
quietly at t/b/late sh -c 'ip addr add 10.0.2.40/24 dev eth0; arping -U -c 1 -I eth0 10.0.2.40'
# Only the sender's host marked it as unreachable, and that host asks again after 3 s.
eventually 4 pings t/a/vm 10.0.2.40 || fail "the successor of a dead neighbor isn't heard"
echo passed
