#!/bin/bash
# A router relays between dnsmasq on one host and clients on another, in both address families.
#   relay.sh BINARY
lab=test-relay; . "$(dirname "$0")/lib.sh"
cat >"$work/net.yaml" <<'YAML'
tunnel: vxlan
tenants:
  acme:
    securityGroups: { closed: {} }
    bridges:
      office:
        subnet: [10.0.1.0/24, "fd00:1::/64"]
        ra: true
        ports:
          laptop: {}
          desk: { security: [closed] }
      servers: { subnet: [10.0.2.0/24, "fd00:2::/64"], ports: [dhcp] }
    routers:
      gw:
        links:
          - { bridge: office, dhcpRelay: [10.0.2.66, 10.0.2.67, "fd00:2::67"] }   # the first server is down
          - { bridge: servers }
lab:
  hosts: [h1, h2]
  machines:
    acme/office/laptop: { host: h1, address: [] }
    acme/office/desk: { host: h1, address: [] }
    acme/servers/dhcp: { host: h2, address: [10.0.2.67/24, "fd00:2::67/64"] }
YAML
cat >"$work/dnsmasq.conf" <<'CONF'
port=0
no-ping
leasefile-ro
dhcp-circuitid=set:desk,acme/office/desk
dhcp-range=tag:desk,10.0.1.50,10.0.1.50,255.255.255.0
dhcp-range=tag:!desk,10.0.1.100,10.0.1.199,255.255.255.0
dhcp-range=fd00:1::100,fd00:1::1ff,64
CONF
cat >"$work/busy.sh" <<'SH'
#!/bin/sh
[ "$1" != bound ] || { ip addr replace "$ip/$mask" dev "$interface"; ip route replace default via "$router"; }
echo "$1 $ip/$mask router $router server $serverid"
SH
chmod 755 "$work" "$work/busy.sh"
up
at acme/servers/dhcp dnsmasq --no-daemon --conf-file="$work/dnsmasq.conf" >"$work/server" 2>&1 &
says "$work/server" 'IP range' || fail "dnsmasq doesn't start: $(cat "$work/server")"

# A lease through the relay, and its renewal directly at the server.
at acme/office/laptop sh -c 'echo $$; exec udhcpc -f -n -i eth0 -s '"$work/busy.sh" >"$work/busy" 2>&1 &
says "$work/busy" '^bound 10.0.1.1../24 router 10.0.1.1 server 10.0.2.67' || fail "no lease: $(cat "$work/busy" "$work/server")"
at acme/office/laptop kill -USR1 "$(head -n 1 "$work/busy")"
says "$work/busy" '^renew ' || fail "no renewal: $(cat "$work/busy")"

# The server recognizes a port by its circuit ID. This client is in a security group, and asks for broadcast replies.
prints '^bound 10.0.1.50/24' at acme/office/desk udhcpc -f -n -q -B -i eth0 -s "$work/busy.sh" || fail "no lease for the circuit"

eventually 10 lacks tentative at acme/office/laptop ip -6 addr show dev eth0 scope link
prints 'Stateful address conf. *: *Yes' at acme/office/laptop rdisc6 -1 eth0 || fail "DHCPv6 isn't advertised"
at acme/office/laptop dhclient -6 -d -sf /bin/true -cf /dev/null -lf "$work/leases" --no-pid eth0 >"$work/isc" 2>&1 &
says "$work/leases" 'iaaddr fd00:1::1' || fail "no IPv6 lease: $(cat "$work/isc" "$work/server")"

prints 'relayed from 10.0.1.1 to 10.0.2.67' "$selvage" trace --lab $lab acme/office/laptop dhcp || fail "trace doesn't show the relay"
grep -e DHCPACK -e DHCPREPLY "$work/server"
echo passed
