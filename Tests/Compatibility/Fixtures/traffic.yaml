# A lab whose machines teach their hosts something for every table of flow state, in IPv4 and IPv6. write.py starts it with the
# program of a release and keeps the journal of h1.
tunnel: vxlan

tenants:
  shop:
    chains:
      # Rules that read states make hosts keep connections.
      answers:
        - { state: [established, related], action: accept }
        - { state: invalid, action: drop }
    securityGroups:
      # These connections take the fast path, so hosts record their conntrack entries.
      ssh: { in: [{ protocol: tcp, port: 22 }] }
      # Hosts store the names that this group's members resolve.
      mirror: { out: [{ protocol: tcp, port: 80, domains: "*.mirror.example" }] }
    pools:
      # Clients come back to their server; members are checked.
      www: { persistence: 3600, monitor: { type: tcp, delay: 0.5, timeout: 0.5 }, members: [{ address: 10.0.1.11, port: 8080 }] }
      www6: { persistence: 3600, members: [{ address: "fd00:1::11", port: 8080 }] }
    bridges:
      web:
        subnet: [10.0.1.0/24, "fd00:1::/64"]
        inbound: answers
        multicast: true
        ra: true
        dhcp: [{ range: 10.0.1.100-10.0.1.199, lease: 86400 }, { subnet: "fd00:1::/64", range: "fd00:1::100-fd00:1::1ff", lease: 86400 }]
        ports: [www, guest]
      clients:
        subnet: [10.0.2.0/24, "fd00:2::/64"]
        dns: { forward: 192.0.2.1 }
        ports: { client: {}, busy: {}, guarded: { security: ssh }, sandbox: { security: mirror } }
      gone: {}
    routers:
      gw:
        bgp: { as: 65001, announce: [203.0.113.0/24, "2001:db8:1::/48"] }
        links: [{ bridge: web }, { bridge: clients }]
        ports:
          isp:
            host: h1
            interface: isp
            address: [100.64.1.2/30, "2001:db8:64::2/64"]
            peers: [{ address: 100.64.1.1, as: 65100 }, { address: "2001:db8:64::1", as: 65100 }]
        nat:
          - { source: 10.0.0.0/8, outPort: gw/isp, action: snat 203.0.113.5 }
          - { source: "fd00::/8", outPort: gw/isp, action: "snat 2001:db8:1::5" }
        vips:
          - { address: 203.0.113.80, port: 80, pool: www }
          - { address: "2001:db8:1::80", port: 80, pool: www6 }

lab:
  hosts: [h1, h2]
  machines:
    # Nobody says where these are: bridges learn their MACs, routers ask for them.
    shop/web/www: { host: h1, address: [10.0.1.11/24, "fd00:1::11/64"], declared: false }
    shop/clients/client: { host: h2, address: [10.0.2.11/24, "fd00:2::11/64"], declared: false }
    shop/web/guest: { host: h1 }
    # Only a workload with declared addresses borrows SNAT ports.
    shop/clients/busy: { host: h2, address: [10.0.2.12/24, "fd00:2::12/64"] }
    shop/clients/guarded: { host: h1, address: [10.0.2.13/24, "fd00:2::13/64"] }
    shop/clients/sandbox: { host: h1, address: [10.0.2.14/24, "fd00:2::14/64"] }
  outside:
    address: [198.51.100.10/24, "2001:db8:ffff::10/64"]
    routers:
      isp: { as: 65100, links: { shop/gw/isp: [100.64.1.1/30, "2001:db8:64::1/64"] } }
  expect:
    - shop/clients/client reaches 10.0.1.11
    - shop/clients/client reaches fd00:1::11
    - shop/clients/client reaches 10.0.1.11 tcp 22 at shop/web/www
    - shop/clients/client reaches fd00:1::11 udp 53 at shop/web/www
    - shop/clients/client reaches 198.51.100.10 tcp 80 at outside as 203.0.113.5
    - shop/clients/client reaches 2001:db8:ffff::10 tcp 80 at outside as 2001:db8:1::5
    - shop/clients/client reaches 203.0.113.80 tcp 80 at shop/web/www 8080
    - shop/clients/client reaches 2001:db8:1::80 tcp 80 at shop/web/www 8080
