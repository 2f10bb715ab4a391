# A shop with most of what the console draws.
tenants:
  acme:
    securityGroups:
      web:
        in:
          - { id: http, protocol: tcp, port: [80, 443] }
          - { id: ping, protocol: icmp }
      db:
        in:
          - { id: sql, protocol: tcp, port: 5432, group: web }
          - { id: peers, group: db }
    bridges:
      web: { subnet: 10.0.1.0/24, ports: { www1: { security: web }, www2: { security: web } } }
      db: { subnet: 10.0.2.0/24, ports: { sql1: { security: db }, sql2: { security: db } } }
      office: { subnet: 10.0.3.0/24, ports: [desk, spare] }
    pools:
      www: { monitor: { type: ping, delay: 1 }, members: [10.0.1.11, 10.0.1.12] }
    routers:
      gw:
        ports: { wan: { host: h3, interface: wan0, address: 203.0.113.1/24 } }
        nat: [{ id: out, outPort: gw/wan, action: masquerade }]
        links: [{ bridge: web }, { bridge: db }, { bridge: office }]
        vips: [{ id: http, address: 203.0.113.10, port: 80, pool: www }]
  globex:
    bridges:
      build: { subnet: 10.0.1.0/24, ports: [runner1, runner2] }

lab:
  hosts: [h1, h2, h3]
  machines:
    acme/web/www1: { host: h1, address: 10.0.1.11/24 }
    acme/web/www2: { host: h2, address: 10.0.1.12/24 }
    acme/db/sql1: { host: h3, address: 10.0.2.21/24 }
    acme/db/sql2: { host: h1, address: 10.0.2.22/24 }
    acme/office/desk: { host: h2, address: 10.0.3.31/24 }
    globex/build/runner1: { host: h1, address: 10.0.1.11/24 }
    globex/build/runner2: { host: h3, address: 10.0.1.12/24 }
  lans:
    street: { ports: [acme/gw/wan], stations: { visitor: { address: 203.0.113.99/24 } } }
  expect:
    - acme/office/desk reaches acme/web/www1 tcp 80
    - acme/web/www2 reaches acme/db/sql1 tcp 5432
    - acme/office/desk cannot reach acme/db/sql1 tcp 5432
    - globex/build/runner1 reaches globex/build/runner2
