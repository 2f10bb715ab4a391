tunnel: gre
hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
tenants:
  t:
    bridges:
      web:
        subnet: 10.0.1.0/24
        ports:
          a: { host: h1, interface: va, mac: "0e:00:00:00:00:0a", address: 10.0.1.11/24 }
          b: { host: h2, interface: vb, mac: "0e:00:00:00:00:0b", address: 10.0.1.12/24 }
      out:
        ports:
          c: { host: h2, interface: vc, mac: "0e:00:00:00:00:0c", address: 203.0.113.80/24 }
    routers:
      gw:
        links: [{ bridge: web }, { bridge: out, address: 203.0.113.1/24 }]
        nat:
          - { protocol: tcp, destination: 203.0.113.10, destinationPort: [80, 5201], action: dnat 10.0.1.11 port 5201 }
          - { protocol: udp, destination: 203.0.113.10, destinationPort: 53, action: dnat 10.0.1.11 }
          - { outPort: gw/out, source: 10.0.1.0/24, action: snat 203.0.113.5 }
        floating: { 203.0.113.20: 10.0.1.12 }
