# Port mirroring: copy traffic to an analyzer.
#
# `watch` copies the first 128 bytes of a server's packets to an analyzer on another host. Packets from the server are
# copied before filtering, and packets to it after filtering. `edge` copies matching packets that leave through one
# router port, at up to 20 Mbit/s per host. Mirroring pauses while the analyzer's host is unreachable. An operator can
# also mirror to an external collector such as tshark: `outside` does so over ERSPAN once it is enabled.
tunnel: vxlan
tenants:
  shop:
    bridges:
      web: { subnet: 10.0.1.0/24, ports: [www1, www2] }
      db: { subnet: 10.0.2.0/24, ports: [main] }
      security: { ports: [ids] }
    routers:
      gw: { links: [{ bridge: web }, { bridge: db }] }
    mirrors:
      watch: { from: web/www1, to: security/ids, length: 128 }
      edge:
        from: gw/db
        direction: out
        to: security/ids
        limit: 20M
        match:
          - { protocol: tcp, destinationPort: 5432 }
          - { protocol: icmp }
      outside: { from: [web, db], to: erspan 203.0.113.9 session 7, enabled: false }
lab:
  hosts: [h1, h2, h3]
  workloads:
    shop/web/www1: { host: h1, address: 10.0.1.11/24 }
    shop/web/www2: { host: h2, address: 10.0.1.12/24 }
    shop/db/main: { host: h2, address: 10.0.2.21/24 }
    shop/security/ids: { host: h3 }
  expect:
    - shop/web/www1 reaches shop/web/www2
    - shop/web/www1 reaches shop/db/main tcp 5432
    - shop/db/main reaches shop/web/www2 tcp 80
