# Two hypervisors in two network namespaces, joined by a cable: tests of the kernel lane put a datapath in each.
tunnel: gre

hosts:
  h1: { address: 192.0.2.1 }
  h2: { address: 192.0.2.2 }

tenants:
  acme:
    bridges:
      web:
        subnet: [10.0.1.0/24, "fd00:1::/64"]
        ports:
          a: { host: h1, interface: va, mac: "0e:00:00:00:00:0a", address: [10.0.1.11/24, "fd00:1::11/64"] }
          b: { host: h2, interface: vb, mac: "0e:00:00:00:00:0b", address: [10.0.1.12/24, "fd00:1::12/64"] }
      db:
        subnet: [10.0.2.0/24, "fd00:2::/64"]
        ports:
          c: { host: h2, interface: vc, mac: "0e:00:00:00:00:0c", address: [10.0.2.21/24, "fd00:2::21/64"] }
    routers:
      gw:
        links:
          - { bridge: web }
          - { bridge: db }
