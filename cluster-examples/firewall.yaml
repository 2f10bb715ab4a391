# A distributed firewall: all rule chains on a packet's path are evaluated on the host where it enters the overlay.
tunnel: gre

tenants:
  acme:
    addressGroups:
      offices: [198.51.100.0/28, 203.0.113.7]
    portGroups: [web]
    chains:
      # Workloads may open any connection. Connections are tracked so that replies are allowed.
      from-machine:
        - { id: replies, state: [established, related], action: accept }
        - { id: arp, etherType: arp, action: accept }
        - { id: new, state: new, action: accept }
        - { id: rest, action: drop }
      # Traffic allowed to the web servers.
      to-web:
        - { id: replies, state: [established, related], action: accept }
        - { id: arp, etherType: arp, action: accept }
        - { id: http, protocol: tcp, destinationPort: [80, 443], state: new, action: accept }
        - { id: ping, protocol: icmp, icmp: 8, state: new, action: accept }
        - { id: offices, sourceGroup: offices, protocol: tcp, destinationPort: 22, state: new, action: accept }
        - { id: rest, action: drop }
      # Only web servers may reach the databases. Other traffic is rejected.
      to-db:
        - { id: replies, state: [established, related], action: accept }
        - { id: arp, etherType: arp, action: accept }
        - { id: web, ingressPortGroup: web, action: jump for-web }
        - { id: rest, action: reject }
      for-web:
        - { id: sql, protocol: tcp, destinationPort: 5432, state: new, action: accept }
        - { id: dns, protocol: udp, destinationPort: 53, state: new, action: accept }
    bridges:
      web:
        subnet: 10.0.1.0/24
        ports:
          vm1: { inbound: from-machine, outbound: to-web, groups: [web] }
          vm2: { inbound: from-machine, outbound: to-web, groups: [web] }
      db:
        subnet: 10.0.2.0/24
        ports:
          sql: { inbound: from-machine, outbound: to-db }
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
    acme/web/vm1:      { host: h1, address: 10.0.1.11/24 }
    acme/web/vm2:      { host: h2, address: 10.0.1.12/24 }
    acme/db/sql:       { host: h3, address: 10.0.2.21/24 }
    acme/inside/office: { host: h2, address: 198.51.100.5/24 }
    acme/inside/guest: { host: h3, address: 198.51.100.77/24 }
  expect:
    - acme/inside/guest reaches acme/web/vm1 tcp 80
    - acme/inside/guest reaches acme/web/vm2
    - acme/inside/guest cannot reach acme/web/vm1 tcp 22
    - acme/inside/office reaches acme/web/vm1 tcp 22
    - acme/inside/office cannot reach acme/web/vm2 udp 514
    - acme/web/vm1 reaches acme/db/sql tcp 5432
    - acme/web/vm2 reaches acme/db/sql udp 53
    - acme/web/vm1 cannot reach acme/db/sql tcp 22
    - acme/web/vm1 cannot reach acme/db/sql
    - acme/inside/office cannot reach acme/db/sql tcp 5432
    - acme/db/sql reaches acme/inside/guest
    - acme/db/sql reaches acme/inside/office tcp 8080
    - acme/web/vm1 reaches acme/web/vm2 tcp 443
    - acme/web/vm1 cannot reach acme/web/vm2 tcp 8080
