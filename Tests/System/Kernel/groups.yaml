tunnel: vxlan
hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
tenants:
  t:
    securityGroups:
      web: { in: [{ protocol: tcp, port: 5201 }, { protocol: icmp, icmp: 8, group: web }] }
      db: { in: [{ protocol: tcp, port: 5202, group: web }], out: [{ group: db }] }
    bridges:
      one:
        subnet: 10.0.1.0/24
        ports:
          a: { host: h1, interface: va, mac: "0e:00:00:00:00:0a", address: 10.0.1.11/24, security: web }
          b: { host: h2, interface: vb, mac: "0e:00:00:00:00:0b", address: 10.0.1.12/24, security: web, allowed: 10.0.1.50 }
      two:
        subnet: 10.0.2.0/24
        ports:
          c: { host: h2, interface: vc, mac: "0e:00:00:00:00:0c", address: 10.0.2.21/24, security: db }
          d: { host: h1, interface: vd, mac: "0e:00:00:00:00:0d", address: 10.0.2.22/24 }
    routers: { gw: { links: [{ bridge: one }, { bridge: two }] } }
