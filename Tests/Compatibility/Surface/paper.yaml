# Sets every field of every kind of object, so that `selvage get` prints them all. No packet passes here: the ports are bound to a
# host that doesn't exist.
hosts:
  far: { address: 192.0.2.99, rate: 10G }
zones:
  spare: { tunnel: gre, mtu: 1600 }
tenants:
  paper:
    limits: { connections: 1000, connectionsPerPort: 100, translations: 1000, translationsPerPort: 100 }
    lifetimes: { tcpOpening: 60, tcpEstablished: 600, tcpClosing: 60, tcpClosed: 10, unanswered: 30, udp: 60, icmp: 30, other: 60 }
    addressGroups: { offices: [192.0.2.0/24, 198.51.100.7] }
    portGroups: [plain, { name: twins, stateful: true }]
    chains:
      guard:
        - { id: web, action: accept, protocol: tcp, destinationPort: 80 }
        - { action: drop, notSource: 10.1.1.0/24 }
    securityGroups:
      servers:
        in: [{ id: web, protocol: tcp, port: 80, network: 10.1.1.0/24 }]
        out: [{ id: any, network: 0.0.0.0/0 }]
    pools:
      www:
        algorithm: maglev
        persistence: 60
        monitor: { type: http, port: 8080, path: /up, host: www.example, status: 200-299, delay: 5, timeout: 1, rise: 3, fall: 4 }
        members: [{ address: 10.1.1.11, port: 8080, weight: 2, state: up }]
    mirrors:
      copies:
        from: [web/vm1]
        direction: in
        to: web/ids
        length: 128
        limit: 20M
        enabled: false
        match: [{ protocol: tcp }]
      records: { from: [web], to: ipfix 203.0.113.9 port 4739, sample: 10, idle: 10, active: 50, enabled: false }
    bridges:
      web:
        enabled: true
        subnet: [10.1.1.0/24, "fd00:11::/64"]
        inbound: guard
        outbound: guard
        dns: { domain: paper.example, forward: [192.0.2.53], server: [10.1.1.2], ttl: 60 }
        multicast: { querier: false, unknown: drop }
        ra: { prefix: "fd00:11::/64", router: false, dns: "fd00:11::53", search: paper.example, mtu: 1400, lifetime: 3600 }
        dhcp:
          - subnet: 10.1.1.0/24
            range: 10.1.1.100-10.1.1.199
            hosts: ["02:00:00:00:00:07 10.1.1.7 printer"]
            server: 10.1.1.3
            router: 10.1.1.1
            dns: 10.1.1.53
            domain: paper.example
            search: paper.example
            ntp: 10.1.1.4
            mtu: 1400
            lease: 600
            routes: ["192.0.2.0/24 via 10.1.1.254"]
            bootFile: boot.img
            bootServer: 10.1.1.5
            options: ["43 0x0102"]
          - { subnet: "fd00:11::/64", stateless: true }
        ports:
          vm1:
            mac: "02:00:00:00:00:01"
            address: 10.1.1.11/24
            host: far
            interface: tap1
            inbound: guard
            outbound: guard
            groups: [plain]
            security: [servers]
            allowed: [10.1.1.9]
            qos: { egress: 100M, ingress: 100M, egressBurst: 2M, ingressBurst: 2M, guarantee: 50M, dscp: 46 }
            services: [{ through: [line/inside, line/outside], vlan: 10, direction: out, fail: open, match: [{ protocol: tcp }] }]
          vm2: { vlan: 7 }
          trunk: { trunk: [10, 20], native: 10 }
          ids: {}
          wall: { host: far, interface: eth2, segment: wall, preference: 200 }
          rack: { host: far, vxlan: { vni: 5000, vteps: [192.0.2.50], local: 192.0.2.99, udp: 8472 } }
      line: { ports: [inside, outside] }
    routers:
      gw:
        enabled: true
        inbound: guard
        outbound: guard
        links: [{ bridge: web }]
        routes:
          - { to: 0.0.0.0/0, from: 10.1.1.0/24, via: 100.64.9.1, port: up, weight: 10 }
          - { to: 192.0.2.128/25, type: blackhole }
        nat: [{ id: out, action: snat 203.0.113.5, outPort: gw/up }]
        floating: { 203.0.113.20: { target: 10.1.1.11, port: up } }
        vips: [{ id: www, address: 203.0.113.80, protocol: tcp, port: 80, pool: www }]
        bgp: { as: 65001, id: 192.0.2.1, announce: 203.0.113.0/24, maxPaths: 4, near: true, patience: 200, leaderless: 50000 }
        ports:
          up:
            host: far
            interface: eth1
            address: 100.64.9.2/30
            daemon: frr
            snippet: "# nothing"
            peers:
              - address: 100.64.9.1
                as: 65100
                password: secret
                hold: 10
                bfd: [300, 3]
                gracefulRestart: false
                accept: 10.0.0.0/8
                refuse: 192.168.0.0/16
                limit: 1000
                preference: 90
                tell: 203.0.113.0/24
                prepend: 1
                metric: 10
                communities: "65001:77"
              - { address: 198.51.100.1, as: 65200, far: true, defaultOnly: true }
