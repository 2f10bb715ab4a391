# IPv4 and IPv6 side by side, across a router, through VXLAN.
#   selvage lab up cluster-examples/dual-stack.yaml

tunnel: vxlan

tenants:
  acme:
    bridges:
      web:
        subnet: [10.0.1.0/24, "fd00:1::/64"]
        ports: [vm1, vm2]
      db:
        subnet: [10.0.2.0/24, "fd00:2::/64"]
        ports: [sql]
    routers:
      gw:
        links:
          - { bridge: web }                   # gets 10.0.1.1 and fd00:1::1
          - { bridge: db }
        routes:
          - { to: "fd00:dead::/32", type: reject }

lab:
  hosts: [h1, h2, h3]
  workloads:
    acme/web/vm1: { host: h1, address: [10.0.1.11/24, "fd00:1::11/64"] }
    acme/web/vm2: { host: h2, address: [10.0.1.12/24, "fd00:1::12/64"] }
    acme/db/sql: { host: h3, address: [10.0.2.21/24, "fd00:2::21/64"] }
  expect:
    - acme/web/vm1 reaches acme/web/vm2 ipv4
    - acme/web/vm1 reaches acme/web/vm2 ipv6
    - acme/web/vm1 reaches acme/db/sql ipv4
    - acme/web/vm1 reaches acme/db/sql ipv6
    - acme/db/sql reaches acme/web/vm2 tcp 80 ipv6
    - acme/db/sql reaches acme/web/vm2 udp 53 ipv6
    - acme/web/vm1 reaches fd00:1::1
    - acme/web/vm1 reaches fd00:2::1
    - acme/web/vm1 cannot reach fd00:dead::1
    - acme/web/vm1 cannot reach fd00:beef::1
