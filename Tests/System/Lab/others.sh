#!/bin/bash
# Other programs on the same host: rules of nftables are reloaded, or loaded as they were saved once; interfaces are replaced while many
# others come; a card that a port is bound to serves VLANs of the host itself as well.
#   others.sh BINARY
lab=test-others; . "$(dirname "$0")/lib.sh"
cat >"$work/net.yaml" <<'YAML'
tunnel: vxlan
tenants:
  acme:
    bridges:
      web: { subnet: 10.0.1.0/24, ports: { a: {}, b: {}, lan: { host: h1, interface: card0 } } }
lab:
  hosts: [h1, h2, h3]
  machines:
    acme/web/a: { host: h1, address: 10.0.1.11/24 }
    acme/web/b: { host: h2, address: 10.0.1.12/24 }
YAML
up
tap=$(at h1 ip -br link | sed -n 's/^\(a-[^@ ]*\).*/\1/p')
status() { "$selvage" status --lab $lab --host h1; }
# Not every kernel has chains at interfaces, or 802.1Q. The kernel's engine needs no chains.
engine=kernel; prints ' userspace datapath' status && engine=userspace
chains=; quietly at h1 nft 'add table netdev probe; delete table netdev probe' && chains=1
vlans=; quietly at h1 ip link add link eth0 name probe type vlan id 1 && quietly at h1 ip link del probe && vlans=1

# A card of h1: what it is connected to is an interface of h2 here.
other=$(process_at h2) || fail "no process at h2"
quietly at h1 sh -e -c "ip link add card0 type veth peer name card1 netns $other; ip addr add 10.9.0.1/24 dev card0
    ip addr add fd00:9::1/64 dev card0 nodad" || fail "the card"
quietly at h2 sh -e -c "ip link set card1 up; ip addr add 10.9.0.2/24 dev card1; ip addr add fd00:9::2/64 dev card1 nodad" || fail "the other end of the card"
vlan() {    # vlan ID: both ends of the cable have an interface of a VLAN
    quietly at h2 sh -e -c "ip link add link card1 name card1.$1 type vlan id $1; ip addr add 10.$1.0.2/24 dev card1.$1; ip link set card1.$1 up" &&
        quietly at h1 sh -e -c "ip link add link card0 name card0.$1 type vlan id $1; ip addr add 10.$1.0.1/24 dev card0.$1; ip link set card0.$1 up" ||
        fail "VLAN $1"
}
[ -z "$vlans" ] || vlan 10
quietly at h1 ip link set card0 up

host_reached() { quietly at h2 ping -c 1 -W 1 "$1"; }
host_hears() { host_reached 10.9.0.1 || host_reached fd00:9::1; }
# closed INTERFACE...: exactly these have a chain that closes them to h1's own stack; none with the kernel's engine.
closed() {
    [ -n "$chains" ] || return 0
    [ $engine = userspace ] || set --
    [ "$(at h1 nft list chains netdev | sed -n 's/^.chain \(.*\) {/\1/p' | sort | xargs)" = "$*" ]
}
bound() { prints '2 of 2 ports up\|card0 *link down$' status; }
eventually 10 bound || fail "the card is not bound"
eventually 10 closed "$tap" card0 || fail "other interfaces are closed than those of ports: $(at h1 nft list ruleset)"
[ $engine$chains = userspace ] || ! host_hears || fail "the host hears what comes in by a port"
if [ -n "$vlans" ]; then
    eventually 5 host_reached 10.10.0.1 || fail "a VLAN of the host's own is cut off where a port is bound to its card"
    prints "VLAN 10 goes to this host's card0.10" status || fail "status says nothing of the VLAN"
    vlan 20
    eventually 5 host_reached 10.20.0.1 || fail "a VLAN that came later is cut off"
    echo "VLANs of the host pass, all else is kept from it"
fi
# Any other interface of the host on the card gets nothing. The kernel's engine, and some kernels, allow none.
if quietly at h1 ip link add link card0 name card0.mac type macvlan; then
    eventually 5 prints "card0.mac receives no traffic through card0" status || fail "status says nothing of another interface on the card"
    quietly at h1 ip link del card0.mac
fi
lacks 'removed the nftables chains' status || fail "an alarm without a cause"

if [ $engine$chains = userspace1 ]; then
    # As systemctl reload nftables does.
    quietly at h1 nft flush ruleset || fail "nft flush"
    eventually 1 closed "$tap" card0 || fail "interfaces stay open when rules are reloaded: $(at h1 nft list ruleset)"
    host_hears && fail "a machine reaches the host"
    [ -z "$vlans" ] || eventually 5 host_reached 10.10.0.1 || fail "VLANs are cut off after that"
    eventually 5 prints 'nft removed the nftables chains.*they were restored' status || fail "no alarm"
    quietly grep 'alarm: nft removed the nftables chains' /run/selvage-labs/$lab/h1.log || fail "no alarm in the log"
    echo "interfaces are closed again after a flush"
fi

# A machine's interface is replaced while others come and go.
process=$(process_at acme/web/a) || fail "no process at the machine"
mac=$(at acme/web/a ip -br link show eth0 | awk '{ print $3 }')
mtu=$(at acme/web/a ip link show eth0 | sed -n 's/.* mtu \([0-9]*\).*/\1/p')
{
    for i in $(seq 150); do echo "link add x$i type veth peer name y$i"; done
    for i in $(seq 150); do echo "link set x$i up"; done
    echo "link del $tap"
    echo "link add $tap mtu $mtu type veth peer name eth0 address $mac mtu $mtu netns $process"
    for i in $(seq 150); do echo "link del x$i"; done
} >"$work/burst"
quietly at h1 ip -batch "$work/burst" || fail "the burst"
quietly at acme/web/a sh -e -c 'ip addr add 10.0.1.11/24 dev eth0; ip link set eth0 up' || fail "the machine's new interface"
reached() { quietly at acme/web/a ping -c 1 -W 1 10.0.1.12; }
eventually 5 reached || fail "a machine whose interface was replaced is cut off"
echo "a replaced interface is bound"

# The card is no port's any more. Its chain comes back with rules that somebody saved, and is there when a node starts.
quietly "$selvage" delete port acme/web/lan --wait --lab $lab || fail "delete port"
host_hears && fail "the card is open before it is released"
quietly "$selvage" release h1 card0 --lab $lab || fail "release"
eventually 5 closed "$tap" || fail "the card is not given back"
for address in 10.9.0.1 fd00:9::1; do
    eventually 5 host_reached $address || fail "the host is deaf on a card that is its own again"
done
if [ -n "$chains" ]; then
    {
        echo "table netdev selvage {"
        for interface in "$tap" card0; do
            echo "chain $interface { type filter hook ingress device $interface priority 0; policy drop; }"
        done
        echo "}"
    } >"$work/rules"
    quietly at h1 nft -f "$work/rules" || fail "nft -f"
    eventually 2 closed "$tap" || fail "a chain that nobody needs comes back: $(at h1 nft list ruleset)"
    host_reached 10.9.0.1 || fail "the host is deaf because of saved rules"
    quietly "$selvage" lab kill h1 --lab $lab || fail "lab kill"
    quietly at h1 nft -f "$work/rules" || fail "nft -f"
    quietly "$selvage" lab start h1 --lab $lab || fail "lab start"
    eventually 10 closed "$tap" || fail "a chain is left that nobody needs: $(at h1 nft list ruleset)"
    eventually 5 reached || fail "the machine is cut off"
    echo "chains that nobody needs are removed"
fi
