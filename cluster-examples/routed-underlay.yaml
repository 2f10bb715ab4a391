# A routed (layer 3) underlay, as in a rack with two leaf switches. Each host has its address on its loopback interface
# rather than on a NIC, and advertises it to both leaves over BGP. BFD detects a failed NIC, link or leaf in about 0.3
# s. The node sets this up (selvage node --underlay FILE). For an example file, see h1.underlay.yaml in the lab's
# directory.
#
#   selvage bgp status                                     sessions with both leaves
#   selvage lab exec h1 -- ip route                        two paths to every other host
#   selvage lab exec h1 -- ip link set eth1 down           fail a NIC on h1
#   selvage lab exec leaf1 -- ip link set h2 down          fail a link at the switch
# Requires the Debian packages bird2 (for the hosts) and frr (for the leaf switches).
tunnel: vxlan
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
  fabric: [leaf1, leaf2]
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
