# Two tenants with overlapping addresses on the same hosts, and a provider router that links them to a shared network.
#   selvage lab up cluster-examples/two-tenants.yaml

tunnel: gre

tenants:
  acme:
    bridges:
      web:
        subnet: 10.0.1.0/24
        ports: [vm1, vm2]
      db:
        subnet: 10.0.2.0/24
        ports: [sql]
    routers:
      gw:
        links:
          - { bridge: web, address: 10.0.1.1/24 }
          - { bridge: db, address: 10.0.2.1/24 }
          - { router: provider/edge, address: 100.64.0.2/30, peer: 100.64.0.1/30 }
        routes:
          - { to: 0.0.0.0/0, via: 100.64.0.1 }

  globex:                          # the same addresses, isolated from acme
    bridges:
      web:
        subnet: 10.0.1.0/24
        ports: [vm1, vm2]
    routers:
      gw:
        links:
          - { bridge: web }        # the address defaults to the first in the subnet
          - { router: provider/edge, address: 100.64.0.6/30, peer: 100.64.0.5/30 }
        routes:
          - { to: 0.0.0.0/0, via: 100.64.0.5 }

  provider:                        # shared by the tenants
    bridges:
      services:
        subnet: 198.51.100.0/24
        ports: [mirror]
    routers:
      edge:
        links:
          - { bridge: services, address: 198.51.100.1/24 }
        routes:
          - { to: 10.0.2.0/24, via: 100.64.0.2 }      # acme's databases are reachable from here
          - { to: 10.66.0.0/16, type: reject }        # dropped with an ICMP error
          - { to: 10.67.0.0/16, type: blackhole }     # dropped silently

lab:
  hosts: [h1, h2, h3]
  workloads:
    acme/web/vm1: { host: h1, address: 10.0.1.11/24 }
    acme/web/vm2: { host: h2, address: 10.0.1.12/24 }
    acme/db/sql: { host: h3, address: 10.0.2.21/24 }
    globex/web/vm1: { host: h2, address: 10.0.1.11/24 }
    globex/web/vm2: { host: h3, address: 10.0.1.12/24 }
    provider/services/mirror: { host: h3, address: 198.51.100.80/24 }
  expect:
    - acme/web/vm1 reaches acme/web/vm2                      # one bridge, two hosts
    - acme/web/vm1 reaches acme/db/sql                       # across a router
    - acme/web/vm1 reaches acme/db/sql tcp 5432
    - globex/web/vm1 reaches globex/web/vm2 tcp 80           # the same addresses, the other tenant
    - acme/web/vm1 reaches 10.0.1.1                          # routers reply to ping
    - acme/db/sql reaches provider/services/mirror           # two routers: acme/gw, provider/edge
    - provider/services/mirror reaches acme/db/sql tcp 5432
    - acme/db/sql reaches 100.64.0.5
    - globex/web/vm1 cannot reach acme/db/sql                # provider/edge has no return route to globex
    - acme/web/vm1 cannot reach 10.66.0.1
    - acme/web/vm1 cannot reach 10.67.0.1
    - acme/web/vm1 cannot reach 203.0.113.1
