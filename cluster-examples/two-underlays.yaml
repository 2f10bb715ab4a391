# Redundant underlays: each host has two NICs on independent switches, with one tunnel zone per switch. Every pair of
# hosts has a tunnel in each zone, and flows are balanced across the working tunnels. Traffic fails over about 0.3 s
# after a NIC, link or switch fails.
#
#   selvage tunnels                                   two paths to each host
#   selvage lab exec h1 -- ip link set eth1 down      fail a NIC on h1
#   selvage lab partition --zone default h1 h2 h3     fail the first switch: Raft traffic also fails over
#   selvage lab heal
tunnel: vxlan
zones:
  second: { tunnel: gre }
tenants:
  acme:
    bridges:
      app: { subnet: 10.0.1.0/24, ports: { app1: {}, app2: {}, app3: {} } }
      db: { subnet: 10.0.2.0/24, ports: { db1: {}, db2: {}, db3: {} } }
    routers:
      edge:
        links: [{ bridge: app }, { bridge: db }]
        nat: [{ source: 10.0.1.0/24, destination: 10.0.2.0/24, action: masquerade }]
lab:
  hosts: [h1, h2, h3]
  workloads:
    acme/app/app1: { host: h1, address: 10.0.1.11/24 }
    acme/app/app2: { host: h2, address: 10.0.1.12/24 }
    acme/app/app3: { host: h3, address: 10.0.1.13/24 }
    acme/db/db1: { host: h1, address: 10.0.2.11/24 }
    acme/db/db2: { host: h2, address: 10.0.2.12/24 }
    acme/db/db3: { host: h3, address: 10.0.2.13/24 }
  expect:
    - acme/app/app1 reaches acme/app/app2
    - acme/app/app1 reaches acme/db/db3
    - acme/app/app2 reaches acme/db/db1
    - acme/app/app3 reaches acme/db/db2
