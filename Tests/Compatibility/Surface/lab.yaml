# A lab with something of everything that commands report: connections, translations, leases, multicast groups, uplinks, health
# checks. Some of it is wrong on purpose, so that problems are reported too: an interface, a snippet, a peer's AS, a collector.
tunnel: vxlan
tenants:
  acme:
    limits: { connections: 1000, translations: 1000 }
    chains:
      guard:
        - { id: known, action: accept, state: established }
        - { id: rest, action: accept }
    pools:
      www:
        monitor: { type: ping, delay: 0.3, timeout: 0.2 }
        members: [{ address: 10.0.1.11, port: 8080 }, { address: 10.0.1.12, port: 8080 }]
    mirrors:
      records: { from: [web], to: ipfix 198.51.100.10 port 4739, sample: 1, idle: 1, active: 1 }
    bridges:
      web:
        subnet: 10.0.1.0/24
        multicast: true
        dhcp: { range: 10.0.1.100-10.0.1.199 }
        ports:
          vm1: { inbound: guard }
          vm2: {}
          spare: {}
          lost: { host: h1, interface: nothere }
          chained: { services: [{ through: [line/inside, line/outside] }] }
      line: { ports: [inside, outside] }
    routers:
      gw:
        links:
          - { bridge: web }
          - { router: provider/edge, address: 100.64.0.2/30, peer: 100.64.0.1/30 }
        routes: [{ to: default, via: 100.64.0.1 }]
        nat: [{ source: 10.0.1.0/24, outPort: gw/provider-edge, action: snat 203.0.113.5 }]
        vips: [{ address: 203.0.113.80, port: 80, pool: www }]
  provider:
    routers:
      edge:
        bgp: { as: 65001, announce: 203.0.113.0/24 }
        routes: [{ to: 203.0.113.0/24, via: 100.64.0.2 }]
        ports:
          isp:
            host: h1
            interface: isp
            address: 100.64.1.2/30
            snippet: "this is no configuration"
            peers: [{ address: 100.64.1.1, as: 65100, bfd: [75, 3] }]
          wrong: { host: h2, interface: isp, address: 100.64.2.2/30, peers: [{ address: 100.64.2.1, as: 65999 }] }
lab:
  hosts: [h1, h2, h3]
  machines:
    acme/web/vm1: { host: h1, address: 10.0.1.11/24, declared: false }
    acme/web/vm2: { host: h2, address: 10.0.1.12/24 }
    acme/web/chained: { host: h2, address: 10.0.1.13/24 }
    acme/line/inside: { host: h3, wire: line/outside }
  outside:
    address: 198.51.100.10/24
    routers:
      isp1: { daemon: bird, as: 65100, links: { provider/edge/isp: 100.64.1.1/30, provider/edge/wrong: 100.64.2.1/30 } }
  expect:
    - acme/web/vm1 reaches acme/web/vm2
    - acme/web/vm1 reaches acme/web/vm2 tcp 80
    - acme/web/vm2 reaches 198.51.100.10 tcp 80 at outside
