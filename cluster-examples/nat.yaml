# NAT: workloads have private addresses, and the router maps them to a few external addresses.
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
      # Simulates the external network.
      internet:
        ports: [client, server]
    routers:
      edge:
        links:
          - { bridge: web }
          - { bridge: db }
          - { bridge: internet, address: 203.0.113.1/24 }
        nat:
          # Port forwarding: HTTP requests to 203.0.113.10 go to vm1, and DNS queries go to sql.
          - { id: http, protocol: tcp, destination: 203.0.113.10, destinationPort: 80, action: dnat 10.0.1.11 port 8080 }
          - { id: dns, protocol: udp, destination: 203.0.113.10, destinationPort: 53, action: dnat 10.0.2.21 }
          # SNAT: web servers share two addresses, and databases use the router's address.
          - { id: web, source: 10.0.1.0/24, outPort: edge/internet, action: snat 203.0.113.5-203.0.113.6 }
          - { id: db, source: 10.0.2.0/24, outPort: edge/internet, action: masquerade }
        # A floating IP maps to one workload, for all protocols.
        floating:
          203.0.113.20: 10.0.1.12

lab:
  hosts: [h1, h2, h3]
  workloads:
    acme/web/vm1: { host: h1, address: 10.0.1.11/24 }
    acme/web/vm2: { host: h2, address: 10.0.1.12/24 }
    acme/db/sql:  { host: h3, address: 10.0.2.21/24 }
    acme/internet/client: { host: h2, address: 203.0.113.99/24 }
    acme/internet/server: { host: h3, address: 203.0.113.80/24 }
  expect:
    - acme/web/vm1 reaches acme/internet/server
    - acme/db/sql reaches acme/internet/server tcp 443 as 203.0.113.1
    - acme/db/sql reaches acme/internet/server udp 53 as 203.0.113.1
    - acme/internet/client reaches 203.0.113.10 tcp 80 at acme/web/vm1 8080 as 203.0.113.99
    - acme/internet/client reaches 203.0.113.10 udp 53 at acme/db/sql
    - acme/internet/client cannot reach 203.0.113.10 tcp 22 at acme/web/vm1
    - acme/internet/client reaches 203.0.113.20
    - acme/internet/client reaches 203.0.113.20 tcp 22 at acme/web/vm2 as 203.0.113.99
    - acme/web/vm2 reaches acme/internet/server tcp 443 as 203.0.113.20
    # Hairpin NAT: the external addresses also work from inside the tenant, even from the target's own subnet.
    - acme/db/sql reaches 203.0.113.20 tcp 22 at acme/web/vm2
    - acme/web/vm1 reaches 203.0.113.20
    - acme/web/vm1 reaches 203.0.113.20 tcp 22 at acme/web/vm2
    - acme/web/vm2 reaches 203.0.113.10 tcp 80 at acme/web/vm1 8080
    - acme/web/vm1 reaches 203.0.113.10 tcp 80 at acme/web/vm1 8080
    # NAT does not apply to traffic between private addresses.
    - acme/web/vm1 reaches acme/db/sql tcp 5432 as 10.0.1.11
