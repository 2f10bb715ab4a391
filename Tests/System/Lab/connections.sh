#!/bin/bash
# Connections as the world sends them: servers that are replaced, forged senders, half-closed ends, peers behind translators, fragments
# in any order, machines that both send.
#   connections.sh BINARY
lab=test-connections; . "$(dirname "$0")/lib.sh"
cat >"$work/net.yaml" <<'YAML'
tenants:
  acme:
    limits: { translationsPerPort: 100 }
    lifetimes: { tcpOpening: 8, tcpClosing: 2 }
    securityGroups: { shut: {}, ping: { in: [{ protocol: icmp }, { protocol: icmpv6 }] } }
    bridges:
      servers: { subnet: [10.0.1.0/24, "fd00:1::/64"], ports: { one: {}, two: {}, three: {}, west: { security: shut }, east: { security: shut }, guarded: { security: ping } } }
      clients: { subnet: 10.0.2.0/24, ports: [client] }
      outside: { subnet: 203.0.113.0/24, ports: [peer, other] }
    pools:
      p: { members: [10.0.1.11, 10.0.1.12] }
    routers:
      edge:
        links: [{ bridge: servers }, { bridge: clients }, { bridge: outside }]
        vips:
          - { id: tcp, address: 10.0.9.9, port: 2049, pool: p }
          - { id: udp, address: 10.0.9.9, protocol: udp, port: 2049, pool: p }
        nat:
          - { id: pieces, action: dnat 10.0.1.13, destination: 10.0.9.9, protocol: udp, destinationPort: 1812 }
          - { id: public, action: dnat 10.0.1.13, destination: 203.0.113.10, protocol: tcp, destinationPort: 2049 }
          - { id: some, action: masquerade port 32768-60999, protocol: tcp, source: 10.0.2.0/24, outPort: edge/outside }
          - { id: rest, action: masquerade, source: 10.0.2.0/24, outPort: edge/outside }
        floating: { 203.0.113.20: 10.0.1.13 }
lab:
  hosts: [h1, h2]
  machines:
    acme/servers/one: { host: h1, address: 10.0.1.11/24 }
    acme/servers/two: { host: h2, address: 10.0.1.12/24 }
    acme/servers/three: { host: h1, address: 10.0.1.13/24 }
    acme/servers/west: { host: h1, address: 10.0.1.21/24 }
    acme/servers/east: { host: h2, address: 10.0.1.22/24 }
    acme/servers/guarded: { host: h2, address: [10.0.1.23/24, "fd00:1::23/64"] }
    acme/clients/client: { host: h2, address: 10.0.2.21/24 }
    acme/outside/peer: { host: h1, address: 203.0.113.99/24 }
    acme/outside/other: { host: h2, address: 203.0.113.98/24 }
YAML
cat >"$work/talk.py" <<'PY'
"""A server that says its name and who asks, and clients of it. All end with status 0 only if all is well."""
import random, select, socket, struct, sys, time

def serve(name):
    datagrams, listener = socket.socket(type=socket.SOCK_DGRAM), socket.create_server(("0.0.0.0", 2049))
    datagrams.bind(("0.0.0.0", 2049))
    late = socket.socket(type=socket.SOCK_DGRAM)
    late.bind(("0.0.0.0", 1812))
    print("ready", flush=True)
    open_ends, due = [], []
    while True:
        ready, _, _ = select.select([datagrams, late, listener] + open_ends, [], [], 0.1)
        for end in ready:
            if end is listener:
                open_ends.append(listener.accept()[0])
                continue
            if end in (datagrams, late):
                data, who = end.recvfrom(65535)
                end.sendto(f"{name} {who[0]} {who[1]} {len(data)}".encode(), who)
                continue
            try:
                data = end.recv(1000)
                if data:
                    end.sendall(name.encode())
                else:       # The client has sent all: it is told the end a while later.
                    due.append((time.monotonic() + 5, end))
                    open_ends.remove(end)
            except OSError:
                open_ends.remove(end)
        for when, end in list(due):
            if when <= time.monotonic():
                try: end.sendall(b" bye")
                except OSError: pass
                end.close(); due.remove((when, end))

def datagram(source, address, port=2049, size=1):
    """One question and its answer."""
    source.settimeout(0.5)
    source.sendto(b"x" * size, (address, port))
    return source.recv(1000).decode().split()

def connect(address, port=0, timeout=3):
    end = socket.socket()
    end.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    end.bind(("", port))
    end.settimeout(timeout)
    end.connect((address, 2049))
    return end

def replaced(address, most_silent):
    """Datagrams from one socket and a connection, while somebody replaces the servers: both go on or end, and never hang."""
    source, server, silent = socket.socket(type=socket.SOCK_DGRAM), None, 0
    stream, resets = connect(address), 0
    print("ready", flush=True)
    while not select.select([sys.stdin], [], [], 0)[0]:
        try:
            name = datagram(source, address)[0]
            silent = 0
            if name != server: print("by", name, flush=True)
            server = name
        except TimeoutError:
            silent += 1
            assert silent < int(most_silent), f"datagrams are lost; {server} answered last"
        try:
            stream.sendall(b"x")
            assert stream.recv(100), "closed"
        except ConnectionError:
            resets += 1
            stream = connect(address)
        time.sleep(0.05)
    print("resets", resets, flush=True)

def pieces(target, port, order):
    """A datagram of 3000 bytes in three fragments, in an order such as 210."""
    ears = socket.socket(type=socket.SOCK_DGRAM)
    ears.connect((target, port))
    ears.settimeout(2)
    own = ears.getsockname()
    length, name = 3008, random.randrange(1, 65536)
    whole = struct.pack("!HHHH", own[1], port, length, 0) + b"x" * 3000
    ends = socket.inet_aton(own[0]), socket.inet_aton(target)
    raw = socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW)
    for place in map(int, order):
        part = whole[place * 1200:(place + 1) * 1200]
        field = place * 150 | (0x2000 if place < 2 else 0)
        raw.sendto(struct.pack("!BBHHHBBH4s4s", 69, 0, 20 + len(part), name, field, 64, 17, 0, *ends) + part, (target, 0))
    assert ears.recv(100).split()[3] == b"3000"

def meet(own, peer):
    """Sends to a peer from and to one port until something comes from there, and some more for the peer."""
    end = socket.socket(type=socket.SOCK_DGRAM)
    end.bind((own, 51820))
    end.settimeout(0.2)
    for _ in range(50):
        end.sendto(b"hello", (peer, 51820))
        try:
            if end.recv(100): break
        except TimeoutError: pass
    else: sys.exit("nothing came")
    for _ in range(5):
        end.sendto(b"hello", (peer, 51820))
        time.sleep(0.1)

command, arguments = sys.argv[1], sys.argv[2:]
if command == "serve": serve(arguments[0])
elif command == "replaced": replaced(*arguments)
elif command == "pieces": pieces(arguments[0], 1812, arguments[1])
elif command == "meet": meet(*arguments)
elif command == "mapped":       # The port by which each of these sees one socket.
    source = socket.socket(type=socket.SOCK_DGRAM)
    source.bind(("", 41641))
    print(*{datagram(source, address, int(port))[2] for address, port in (place.split(":") for place in arguments)})
elif command == "again":        # A connection from a fixed port, left open; then the client's power is gone, and it connects again.
    first = connect(arguments[0], 801)
    print("ready", flush=True)
    sys.stdin.readline()
    first.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    first.close()
    second = connect(arguments[0], 801)
    second.sendall(b"x")
    print(second.recv(100).decode())
elif command == "wait":         # The server's end is all that this client hears of.
    end = connect(arguments[0], timeout=60)
    end.sendall(b"x")
    end.recv(100)
    print("ready", flush=True)
    try: sys.exit(f"got {end.recv(100)}")
    except ConnectionResetError: pass
elif command == "half":         # All is sent; the answer comes five seconds later.
    end = connect(arguments[0], timeout=9)
    end.sendall(b"x")
    name = end.recv(100)
    end.shutdown(socket.SHUT_WR)
    assert end.recv(100) == b" bye"
PY
up
talk() { local place=$1; shift; at "acme/$place" python3 "$work/talk.py" "$@"; }
for name in one two three; do
    talk servers/$name serve $name >"$work/$name" 2>&1 &
    says "$work/$name" ready || fail "no server"
done
for name in peer other; do
    talk outside/$name serve $name >"$work/$name" 2>&1 &
    says "$work/$name" ready || fail "no server outside"
done
member() { quietly "$selvage" member acme/p "$@" --wait --lab $lab || fail "member $*"; }

# One connection waits for its late answer meanwhile.
talk outside/peer half 203.0.113.10 >"$work/half" 2>&1 & half=$!

# A STUN client finds out how its network translates, meanwhile.
at acme/outside/peer ip addr add 203.0.113.97/24 dev eth0
at acme/outside/peer stund -h 203.0.113.99 -a 203.0.113.97 >"$work/stund" 2>&1 &
at acme/clients/client stun 203.0.113.99 >"$work/stun" 2>&1 & stun=$!

# Servers are replaced one after another.
mkfifo "$work/go"
talk clients/client replaced 10.0.9.9 "$(bound 4 16)" <"$work/go" >"$work/replaced" 2>&1 & client=$!
exec 9>"$work/go"
says "$work/replaced" ready || { cp "$work/replaced" "$work/out"; fail "no client"; }
member 10.0.1.13 --add
member 10.0.1.11 --remove
member 10.0.1.12 --remove
served_by() { eventually 10 sh -c "tail -n 1 '$work/replaced' | grep -qx 'by $1'" || { cp "$work/replaced" "$work/out"; fail "datagrams don't go to $1"; }; }
served_by three
member 10.0.1.11 --add
member 10.0.1.13 --state down
served_by one
echo >&9; exec 9>&-
wait $client || { cp "$work/replaced" "$work/out"; fail "a client hung while servers were replaced"; }
grep -q '^resets [12]$' "$work/replaced" || { cp "$work/replaced" "$work/out"; fail "a connection to a removed server went on"; }

# A client that only listens hears of it, too.
talk clients/client wait 10.0.9.9 >"$work/wait" 2>&1 & waits=$!
says "$work/wait" ready || fail "no waiting client"
member 10.0.1.11 --remove
wait $waits || { cp "$work/wait" "$work/out"; fail "a client waits for a server that was removed"; }
member 10.0.1.11 --add

# A client lost its power while its server died: it connects again from the same port.
member 10.0.1.12 --add
talk clients/client again 10.0.9.9 <"$work/go" >"$work/again" 2>&1 & client=$!
exec 9>"$work/go"
says "$work/again" ready || fail "no connection from port 801"
before=$("$selvage" state :801 --lab $lab | grep -o '10\.0\.1\.1[12]:2049' | head -n 1)
member "${before%:*}" --state down
hold_resets acme/clients/client || fail "resets aren't held back"
echo >&9; exec 9>&-
wait $client || { cp "$work/again" "$work/out"; fail "a SYN went to a server that is down"; }

# A source has one port towards all (RFC 4787), and rules with ranges work beside rules for all ports.
[ "$(talk clients/client mapped 203.0.113.99:2049 203.0.113.98:2049 203.0.113.99:1812 | wc -w)" = 1 ] || fail "the external port depends on the destination"
wait $stun
grep -q "Independent Mapping" "$work/stun" || { cp "$work/stun" "$work/out"; fail "a STUN client finds no endpoint-independent mapping"; }
for _ in 1 2 3 4 5; do
    quietly at acme/clients/client python3 -c 'import socket; socket.create_connection(("203.0.113.99", 2049), 3)' || fail "a rule with a range of ports lets nothing through"
done

# Fragments in any order; a guarded machine gets long answers and questions of both families.
for order in 012 210 102; do quietly talk clients/client pieces 10.0.9.9 $order || fail "fragments $order"; done
quietly at acme/servers/one ping -c 3 -i 0.2 -W 2 -s 4000 10.0.1.23 || fail "long pings to a guarded machine"
quietly at acme/servers/guarded ping -c 3 -i 0.2 -W 2 -s 4000 10.0.1.11 || fail "long answers to a guarded machine"
at acme/servers/three ip addr add fd00:1::13/64 dev eth0 nodad
quietly at acme/servers/three ping -c 3 -i 0.2 -W 2 -s 4000 fd00:1::23 || fail "long IPv6 pings to a guarded machine"

# Two machines that let nothing in meet, since both send.
talk servers/west meet 10.0.1.21 10.0.1.22 >"$work/west" 2>&1 & west=$!
quietly talk servers/east meet 10.0.1.22 10.0.1.21 || fail "guarded machines don't meet"
wait $west || { cp "$work/west" "$work/out"; fail "guarded machines don't meet"; }

# A machine with a floating address answers by whichever it is asked by.
at acme/outside/peer ip route add 10.0.1.0/24 via 203.0.113.1
for address in 203.0.113.20 10.0.1.13; do
    quietly at acme/outside/peer ping -c 2 -i 0.2 -W 2 $address && ! grep -q DIFFERENT "$work/out" || fail "ping $address"
    quietly at acme/outside/peer python3 -c 'import socket, sys; socket.create_connection((sys.argv[1], 2049), 3)' $address || fail "TCP to $address"
done

# Forged senders take all places of a port, and lose them when the time for a handshake is over.
hold_resets acme/outside/peer || fail "resets"
at acme/outside/peer python3 "$here/forge.py" 203.0.113.99 203.0.113.10 2049 3000 200 >"$work/forged" 2>&1 & forger=$!
connects() { quietly at acme/outside/peer python3 -c 'import socket; socket.create_connection(("203.0.113.10", 2049), 1)'; }
refused() { ! connects; }
eventually 14 refused || fail "the limit of translations doesn't hold"
wait $forger || { cp "$work/forged" "$work/out"; fail "nobody forged"; }
eventually 25 connects || fail "forged senders keep a public server closed"
wait $half || { cp "$work/half" "$work/out"; fail "the answer to a half-closed connection was lost"; }
echo passed
