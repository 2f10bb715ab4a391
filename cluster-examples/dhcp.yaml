# Distributed DHCP: each host replies to its own workloads' requests, and leases are replicated to all hosts. There is
# no DHCP server to deploy.
tunnel: vxlan

tenants:
  acme:
    bridges:
      office:
        subnet: [10.0.1.0/24, "fd00:1::/64"]
        # Router advertisements give workloads an IPv6 prefix for SLAAC and a default route.
        ra: { dns: ["fd00:2::53"], search: office.example }
        # Serves DNS names such as desk.office.acme.internal at 10.0.1.1.
        dns: true
        dhcp:
          range: 10.0.1.100-10.0.1.199
          dns: [10.0.2.53, 10.0.2.54]
          domain: office.example
          lease: 120
          routes: ["192.0.2.0/24 via 10.0.1.254"]
          hosts: ["02:00:00:00:00:07 10.0.1.7 printer"]
        ports:
          # DHCP assigns the address that is set on the port.
          desk: { mac: "02:00:00:00:00:01", address: 10.0.1.11/24 }
          # These get an address from the range, except for the printer, which has a reservation above.
          laptop: { mac: "02:00:00:00:00:02" }
          phone: { mac: "02:00:00:00:00:03" }
          printer: { mac: "02:00:00:00:00:07" }
      servers:
        subnet: [10.0.2.0/24, "fd00:2::/64"]
        ports: [web]
      lobby:
        # Workloads on this bridge get IPv6 addresses from DHCPv6 instead of SLAAC.
        subnet: "fd00:3::/64"
        ra: true
        dhcp: { range: "fd00:3::100-fd00:3::1ff", dns: ["fd00:2::53"] }
        ports: [kiosk]
    routers:
      gw: { links: [{ bridge: office }, { bridge: servers }, { bridge: lobby }] }

lab:
  hosts: [h1, h2, h3]
  workloads:
    acme/office/desk: { host: h1 }
    acme/office/laptop: { host: h2 }
    acme/office/phone: { host: h3 }
    acme/office/printer: { host: h2 }
    acme/lobby/kiosk: { host: h1 }
    acme/servers/web: { host: h3, address: [10.0.2.21/24, "fd00:2::21/64"] }
  expect:
    - acme/servers/web reaches 10.0.2.1
    # The laptop has not requested a lease yet.
    - acme/office/laptop cannot reach 10.0.1.1
