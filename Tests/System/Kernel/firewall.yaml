tunnel: gre
hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
tenants:
  t:
    chains:
      out:
        - { etherType: arp, action: accept }
        - { state: [new, established, related], action: accept }
        - { action: drop }
      in:
        - { etherType: arp, action: accept }
        - { state: [established, related], action: accept }
        - { protocol: tcp, destinationPort: [22, 8000-8099], state: new, action: accept }
        - { protocol: tcp, action: reject }
        - { action: drop }
    bridges:
      web:
        subnet: 10.0.1.0/24
        ports:
          a: { host: h1, interface: va, mac: "0e:00:00:00:00:0a", address: 10.0.1.11/24, inbound: out, outbound: in }
      db:
        subnet: 10.0.2.0/24
        ports:
          c: { host: h2, interface: vc, mac: "0e:00:00:00:00:0c", address: 10.0.2.21/24 }
    routers: { gw: { links: [{ bridge: web }, { bridge: db }] } }
