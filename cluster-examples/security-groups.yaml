# Security groups: a workload receives only the traffic that its groups allow, and replies to its own connections.
tunnel: vxlan

tenants:
  acme:
    addressGroups:
      offices: [198.51.100.0/28]
    securityGroups:
      web:
        in:
          - { id: http, protocol: tcp, port: [80, 443] }
          - { id: ping, protocol: icmp, icmp: 8 }
          - { id: ssh, protocol: tcp, port: 22, addressGroup: offices }
      db:
        in:
          - { id: sql, protocol: tcp, port: 5432, group: web }
          - { id: peers, group: db }
        out:
          - { id: peers, group: db }
          - { id: dns, protocol: udp, port: 53, network: 198.51.100.5 }
    bridges:
      web:
        subnet: 10.0.1.0/24
        ports:
          vm1: { security: [web] }
          vm2: { security: [web] }
      db:
        subnet: 10.0.2.0/24
        ports:
          sql1: { security: [db], allowed: 10.0.2.50 }
          sql2: { security: [db], allowed: 10.0.2.50 }
      inside:
        subnet: 198.51.100.0/24
        ports: [office, guest]
    routers:
      gw:
        links:
          - { bridge: web }
          - { bridge: db }
          - { bridge: inside, address: 198.51.100.1/24 }

lab:
  hosts: [h1, h2, h3]
  workloads:
    acme/web/vm1:       { host: h1, address: 10.0.1.11/24 }
    acme/web/vm2:       { host: h2, address: 10.0.1.12/24 }
    acme/db/sql1:       { host: h3, address: 10.0.2.21/24 }
    acme/db/sql2:       { host: h1, address: 10.0.2.22/24 }
    acme/inside/office: { host: h2, address: 198.51.100.5/24 }
    acme/inside/guest:  { host: h3, address: 198.51.100.77/24 }
  expect:
    - acme/inside/guest reaches acme/web/vm1 tcp 80
    - acme/inside/guest reaches acme/web/vm2
    - acme/inside/guest cannot reach acme/web/vm1 tcp 22
    - acme/inside/office reaches acme/web/vm1 tcp 22
    - acme/web/vm1 reaches acme/db/sql1 tcp 5432
    - acme/inside/office cannot reach acme/db/sql1 tcp 5432
    - acme/web/vm1 cannot reach acme/db/sql1 tcp 22
    - acme/db/sql1 reaches acme/db/sql2 tcp 7000
    - acme/db/sql1 reaches acme/db/sql2
    - acme/db/sql2 reaches acme/inside/office udp 53
    - acme/db/sql2 cannot reach acme/inside/office tcp 443
    - acme/db/sql1 cannot reach acme/web/vm1 tcp 80
    - acme/web/vm1 reaches acme/inside/guest tcp 8080
    - acme/web/vm1 cannot reach acme/web/vm2 tcp 8080
