# One drop for each kind of filter that "Allow this" can open.
tenants:
  shop:
    securityGroups:
      all: {}
      locked: { out: [{ id: dns, protocol: udp, port: 53 }] }
      web: { in: [{ id: https, protocol: tcp, port: 443 }] }
    chains:
      edge:
        - { protocol: udp, destinationPort: 5000-5999, action: drop }
        - { protocol: tcp, destination: 10.0.2.22, action: reject }
    pools:
      www: { members: [{ address: 10.0.2.21, port: 8080 }] }
    bridges:
      lan: { subnet: [10.0.1.0/24, "fd00:1::/64"], ports: { desk: {}, kiosk: { security: [all, locked] } } }
      dmz: { subnet: [10.0.2.0/24, "fd00:2::/64"], ports: { www: { security: [all, web] }, open: {} } }
    routers:
      gw:
        inbound: edge
        outside: hosts
        links: [{ bridge: lan }, { bridge: dmz }]
        vips: [{ id: http, address: 10.0.9.9, port: 80, pool: www }]
        publish: [{ port: 81, pool: www }, { port: 82, to: dmz/open, target: 8080 }]

lab:
  hosts: [h1, h2]
  machines:
    shop/lan/desk: { host: h1, address: [10.0.1.11/24, "fd00:1::11/64"] }
    shop/lan/kiosk: { host: h1, address: 10.0.1.12/24 }
    shop/dmz/www: { host: h2, address: [10.0.2.21/24, "fd00:2::21/64"] }
    shop/dmz/open: { host: h2, address: 10.0.2.22/24 }
