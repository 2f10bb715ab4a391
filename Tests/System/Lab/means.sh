#!/bin/bash
# A lab's means for mishaps do what the manual says, to the named hosts only: cuts, clocks, disks.
lab=test-means
# shellcheck source=lib.sh
. "$(dirname "$0")/lib.sh"
cat >"$work/net.yaml" <<'YAML'
tenants:
  t:
    bridges:
      a: { subnet: 10.5.0.0/24, ports: [vm] }
lab:
  hosts: [h1, h2, h3]
  machines:
    t/a/vm: { host: h1, address: 10.5.0.10/24 }
YAML
quietly "$selvage" lab up "$work/net.yaml" --lab "$lab" --disks || fail "lab up"
labs() { quietly "$selvage" lab "$1" --lab "$lab" "${@:2}"; }
address() { at "$1" ip -4 -br address show eth0 | awk '{ sub("/.*", "", $3); print $3 }'; }

for host in h1 h2; do
    at $host python3 -uc '
import select, socket
sockets = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(2)]
for port, one in enumerate(sockets, 5000):
    one.bind(("", port))
print("ready")
while True:
    print(select.select(sockets, [], [])[0][0].recv(2000).decode().strip())' >"$work/$host" &
    says "$work/$host" ready || fail "no listener"
done
# send FROM TO PORT WORD [BYTES]
send() { at "$1" bash -c "printf '%-${5:-10}s' $4 >/dev/udp/$(address "$2")/$3"; }
# arrives FROM TO PORT WORD [BYTES]: whatever was sent before has had its time then.
arrives() {
    send "$@"
    says "$work/$2" "^$4$" 10 || fail "$4 doesn't arrive"
}

labs cut h1 h2 || fail "lab cut"
send h1 h2 5000 lost-one-way
arrives h2 h1 5000 other-way
arrives h3 h2 5000 other-sender
prints 'cut: packets from h1 to h2$' "$selvage" lab status --lab "$lab" || fail "the status lacks the cut"
labs cut h1 h2 --end || fail "lab cut --end"
labs cut h1 h2 --both --port udp/5001 || fail "lab cut --port"
labs cut h1 h2 --mtu 1400 || fail "lab cut --mtu"
send h1 h2 5001 lost-port
send h2 h1 5001 lost-port
send h1 h2 5000 lost-large 1373
arrives h1 h2 5000 fits 1372
# With UDP_SEGMENT (103), two small datagrams leave as one batch, as TCP segments do.
at h1 python3 -c 'import socket, sys
sender = socket.socket(type=socket.SOCK_DGRAM)
sender.setsockopt(socket.SOL_UDP, 103, 1000)
sender.sendto(b"batch".ljust(1000) * 2, (sys.argv[1], 5000))' "$(address h2)"
says "$work/h2" '^batch$' 10 || fail "a batch of small packets is cut"
labs heal || fail "lab heal"
arrives h1 h2 5001 healed 1400
absent lost "$work/h1" "$work/h2"
prints 'there is no cut of packets from h1 to h2' "$selvage" lab cut --lab "$lab" h1 h2 --end || fail "an unknown cut ends"
prints 'expected tcp/NUMBER' "$selvage" lab cut --lab "$lab" h1 h2 --port 7420 || fail "a port without protocol"
prints 'h9: no such host' "$selvage" lab cut --lab "$lab" h1 h9 || fail "an unknown host"

files=/run/selvage-labs/$lab
[ "$(id -u)" = 0 ] || files=${XDG_RUNTIME_DIR:+$XDG_RUNTIME_DIR/selvage-labs/$lab}
files=${files:-/tmp/selvage-labs-$(id -u)/$lab}
# The header Date has the time of the node's clock.
years() {
    local date
    date=$(curl -s -D - -o /dev/null --unix-socket "$files/$1.sock" http://node/healthz | sed -n 's/^date: //Ip')
    echo $((($(date -d "$date" +%s) - $(date +%s) + 3600) / 86400 / 365))
}
labs clock h2 --ahead 2y || fail "lab clock"
[ "$(years h1) $(years h2)" = "0 2" ] || fail "the clocks are $(years h1) and $(years h2) years ahead"
labs clock h2 || fail "lab clock"
[ "$(years h2)" = 0 ] || fail "the clock stays wrong"

labs disk h3 full || fail "lab disk"
prints 'No space left' at h3 dd if=/dev/zero of="$files/h3.data/more" bs=1M count=8 || fail "the disk isn't full"
quietly at h2 dd if=/dev/zero of="$files/h2.data/more" bs=1M count=8 || fail "another disk is full"
labs disk h3 ok || fail "lab disk"
quietly at h3 dd if=/dev/zero of="$files/h3.data/more" bs=1M count=8 || fail "the disk stays full"
prints 'selvage lab disk h3 save' "$selvage" lab disk --lab "$lab" h3 rollback || fail "a rollback without a copy"

for host in h1 h2; do labs disk $host hang || fail "lab disk"; done
echo 'tenants: { u: { bridges: { b: {} } } }' >"$work/change.yaml"
if quietly timeout 2 "$selvage" apply "$work/change.yaml" --lab "$lab"; then fail "two disks hang, and a change is stored"; fi
for host in h1 h2; do labs disk $host ok || fail "lab disk"; done
eventually 20 quietly "$selvage" apply "$work/change.yaml" --lab "$lab" || fail "no change after the disks work"

[ "$(cd "$work" && at t/a/vm pwd)" = "$work" ] || fail "lab exec runs in another directory"
prints 'selvage lab apply' "$selvage" diff "$work/net.yaml" --lab "$lab" || fail "diff doesn't name lab apply"
echo "cuts, clocks and disks"
