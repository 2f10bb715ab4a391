tenantLimits: { logLines: 50, ports: 2000 }
restrictWorkers: true
tunnel: gre
mtu: 1600
vxlanPort: 14789
zones:
  far: { tunnel: gre, mtu: 1500, encrypt: true }
  fast: { tunnel: vxlan, mtu: 9000 }
hosts:
  h1: { address: "192.0.2.11", tenants: [acme] }
  h2: { zones: { default: "192.0.2.12", fast: "198.51.100.12" }, rate: "10G" }
  h3: { zones: { fast: "198.51.100.13" } }
  h4: { address: "192.0.2.14", rate: "2500M", dnsNames: [h4.example.org] }
  n1: { zones: {} }
  n2: { zones: {} }
  n3: { zones: {} }
tenants:
  acme:
    limits: { connections: 100000, connectionsPerPort: 5000, translations: 50000, translationsPerPort: 1000, routers: 40 }
    lifetimes: { tcpOpening: 20, tcpEstablished: 7200, tcpClosing: 60, tcpClosed: 5, unanswered: 10, udp: 90, icmp: 15, other: 300, domains: 600 }
    addressGroups:
      office: ["192.0.2.1/32", "198.51.100.0/24", "2001:db8::1/128", "2001:db8:1::/48"]
    portGroups: [edge, { name: twins, stateful: true }]
    chains:
      actions:
        - { action: log }
        - { action: continue }
        - { id: others, protocol: tcp, action: "jump conditions" }
        - { protocol: udp, action: return }
        - { protocol: icmp, action: accept }
        - { protocol: icmpv6, action: reject }
        - { action: drop }
      conditions:
        - { inPort: [web/vm1, web/vm2], outPort: web/gw, action: accept }
        - { domains: "*", action: accept }
        - { notInPort: web/vm1, notOutPort: [web/vm1, web/vm2], action: accept }
        - { inPortGroup: edge, outPortGroup: twins, ingressPortGroup: web, traversed: gw, action: accept }
        - { notInPortGroup: edge, notOutPortGroup: twins, notIngressPortGroup: edge, notTraversed: web, action: accept }
        - { etherType: arp, sourceMac: "02:00:00:00:00:01", vlan: "100", action: accept }
        - { etherType: "0x88cc", destinationMac: "01:80:c2:00:00:00/ff:ff:ff:00:00:00", action: accept }
        - { notEtherType: ipv6, notSourceMac: "02:00:00:00:00:01", notVlan: "0", action: accept }
        - { notDestinationMac: "ff:ff:ff:ff:ff:ff", action: accept }
        - { source: ["10.0.0.0/8", "192.0.2.9/32"], destination: "0.0.0.0/0", dscp: "46", fragment: any, action: accept }
        - { notSource: "fd00::/8", notDestination: ["fd00:1::1/128", "fd00:2::/64"], notDscp: "0", fragment: unfragmented, action: accept }
        - { sourceGroup: office, notDestinationGroup: office, fragment: header, action: accept }
        - { notSourceGroup: office, destinationGroup: office, fragment: nonheader, action: accept }
        - { protocol: tcp, sourcePort: "1024-65535", destinationPort: [22, "80-89"], tcpFlags: "syn,!ack", action: accept }
        - { protocol: tcp, notSourcePort: "0-1023", notDestinationPort: "443", notTcpFlags: rst, action: accept }
        - { protocol: icmp, icmp: "3/4", action: accept }
        - { protocol: icmpv6, notIcmp: "128", action: accept }
        - { notProtocol: sctp, inverted: "true", action: accept }
        - { state: [new, established, related], direction: forward, action: accept }
        - { state: invalid, direction: return, action: drop }
    securityGroups:
      clients:
        out:
          - {}
      web:
        in:
          - { id: everyone, protocol: tcp, port: [80, "8000-8999"] }
          - { protocol: icmp, icmp: 8, network: ["10.0.0.0/8", "192.0.2.7/32"] }
          - { protocol: icmpv6, icmp: "1/4", network: "fd00::/8" }
          - { protocol: udp, port: 53, group: clients }
          - { protocol: sctp, port: 5000, addressGroup: office }
          - { protocol: gre, description: GRE }
        out:
          - { network: ["0.0.0.0/0", "::/0"] }
          - { id: friends, group: web, description: "web servers, among themselves" }
          - { protocol: udp, port: [53, "4000-4999"], addressGroup: office }
          - { protocol: icmpv6, icmp: 128 }
          - { protocol: tcp, port: 443, domains: ["*.example.org", git.example.com] }
    pools:
      carts:
        algorithm: least-connections
        persistence: 300
        monitor: { type: tcp, delay: "2", timeout: "1" }
        members:
          - { address: "10.0.1.11", port: 9000 }
      hosts:
        algorithm: round-robin
        monitor: { type: ping, delay: "600", timeout: "1" }
        members:
          - { address: "10.0.1.11" }
      names:
        algorithm: round-robin
        monitor: { type: udp, delay: "600", timeout: "1" }
        members:
          - { address: "10.0.1.11", port: 53 }
      shop:
        algorithm: source-hash
        monitor: { type: http, port: "8081", path: "/healthz", host: shop.example, status: ["200-299", "301"], delay: "600", timeout: "0.5", rise: "1", fall: "5" }
        members:
          - { address: "10.0.1.11" }
      vault:
        algorithm: maglev
        monitor: { type: https, delay: "600", timeout: "1" }
        members:
          - { address: "10.0.1.11", port: 443 }
      www:
        algorithm: round-robin
        members:
          - { address: "10.0.1.11" }
          - { address: "10.0.1.12", port: 8080, weight: 256 }
          - { address: "fd00:1::11", port: 8080, weight: 0, state: drain }
          - { address: "10.0.1.13", port: 8080, state: down }
    mirrors:
      flows:
        from: [web]
        direction: [both]
        to: ["ipfix 203.0.113.9 port 4739"]
        sample: ["1000"]
        idle: ["5"]
        active: ["30"]
      flows6:
        from: [gw]
        direction: [both]
        to: ["ipfix 2001:db8::9 port 4739"]
      remote:
        enabled: ["false"]
        from: [web]
        direction: [out]
        to: ["gre 203.0.113.9 key 77"]
      sampled:
        from: [gw]
        direction: [both]
        to: ["erspan 203.0.113.9 session 5"]
        sample: ["10"]
      watch:
        from: [far, web/vm1]
        direction: [in]
        to: [acme/lab/ids]
        length: ["128"]
        limit: ["100M"]
        match:
          - { protocol: tcp, destinationPort: 80 }
          - { source: ["10.0.0.0/8"], inverted: ["true"] }
    bridges:
      far:
        inbound: actions
        outbound: conditions
        ports:
          uphill: { vlan: 200, peer: acme/web/far-uphill }
      given:
        subnet: ["fd02:6::/64"]
        dhcp:
          - { subnet: ["fd02:6::/64"], stateless: ["true"] }
      joined:
        subnet: ["10.2.7.0/24"]
        multicast: { querier: ["true"], unknown: [drop] }
      lab:
        ports:
          ids: {}
          ids2: {}
          ids3: {}
          inside: {}
          outside: {}
      leased:
        subnet: ["10.2.3.0/24"]
        dhcp:
          - { subnet: ["10.2.3.0/24"] }
      metered:
        qos: { egress: ["10M"], dscp: ["10"] }
        ports:
          renamed: {}
      named:
        subnet: ["10.2.5.0/24"]
        dns: { domain: [acme.internal] }
      outside:
        ports:
          fabric: { host: h4, vxlan: { vni: ["6000"], as: ["65000"], peers: ["192.0.2.4 as 65004", "192.0.2.5"] } }
          rack: { host: h1, vxlan: { vni: ["5000"], vteps: ["192.0.2.50", "192.0.2.51"] } }
          rack2: { host: h2, segment: rack, vxlan: { vni: ["5001"], vteps: ["192.0.2.50"], local: ["192.0.2.12"], udp: ["8472"] } }
          wall1: { trunk: [100], native: none, host: h1, interface: eth2, segment: wall, preference: 200 }
          wall2: { trunk: [100], native: none, host: h2, interface: eth2, segment: wall }
      told:
        subnet: ["fd02:4::/64", "fd02:5::/64"]
        ra:
          - { prefix: ["fd02:4::/64"] }
          - { prefix: ["fd02:5::/64"] }
      web:
        subnet: ["10.0.1.0/24", "fd00:1::/64"]
        inbound: actions
        dhcp:
          - { subnet: ["10.0.1.0/24"], range: ["10.0.1.100-10.0.1.199", "10.0.1.210"], hosts: ["02:00:00:00:00:07 10.0.1.7 printer", "02:00:00:00:00:08 10.0.1.8"], server: ["10.0.1.2"], router: ["10.0.1.1"], dns: ["10.0.1.53", "9.9.9.9"], domain: [acme.example], search: [acme.example, example], ntp: ["10.0.1.123"], mtu: ["1400"], lease: ["7200"], routes: ["10.9.0.0/16 via 10.0.1.9", "10.8.0.0/16 via 10.0.1.9"], bootFile: [pxelinux.0], bootServer: ["10.0.1.69"], options: ["43 0x0102ff", "114 0x68747470733a2f2f706f7274616c2e6578616d706c65"] }
          - { subnet: ["10.0.9.0/24"] }
          - { subnet: ["fd00:1::/64"], range: ["fd00:1::100-fd00:1::1ff"], hosts: ["02:00:00:00:00:07 fd00:1::7 printer"], dns: ["fd00:1::53"], domain: [acme.example], search: [example], ntp: ["fd00:1::123"], lease: ["600"], bootFile: ["tftp://[fd00:1::69]/boot"], options: ["61 0x0007"] }
        ra:
          - { prefix: ["fd00:1::/64"], router: ["false"], dns: ["fd00:1::53"], search: [acme.example, example], mtu: ["1400"], lifetime: ["7200"] }
          - { prefix: ["fd00:9::/64"] }
        dns: { domain: [acme.test], forward: ["9.9.9.9", "2620:fe::fe"], server: ["10.0.1.2", "fd00:1::2"], ttl: ["5"] }
        multicast: { querier: ["false"], unknown: [flood] }
        ports:
          far-uphill: { peer: acme/far/uphill }
          filtered: { inbound: actions, outbound: conditions, groups: [edge, twins] }
          guest: { address: ["10.0.1.61/24"], host: n1, interface: tap9 }
          leased: { host: n1, interface: tap8 }
          limited: { qos: { egress: ["100M"], egressBurst: ["2M"], ingress: ["1G"], ingressBurst: ["4M"], dscp: ["46"] } }
          member: { address: ["10.0.1.13/24"], security: [clients, web], allowed: ["10.0.1.99/32", "10.0.9.0/24", "fd00:1::99/128 02:00:00:00:00:99"] }
          promised: { host: h2, interface: tap2, qos: { egress: ["64k"], guarantee: ["64k"] } }
          trunk1: { trunk: [10, 20, 4094] }
          trunk2: { trunk: all, native: 30 }
          trunk3: { trunk: [100], native: none }
          vm1: { mac: "02:00:00:00:01:01", address: ["10.0.1.11/24", "fd00:1::11/64"], host: h1, interface: tap1 }
          vm2: { enabled: false, address: ["10.0.1.12/24"], vlan: 10, dnsProxy: ["192.0.2.53"] }
          watched: { host: h2, interface: tap3, services: [{ through: [acme/lab/inside, acme/lab/outside], vlan: ["10"], fail: [open] }, { through: [acme/lab/ids2], direction: [in], match: [{ protocol: [tcp], destinationPort: ["443"] }, { etherType: [ipv6] }] }, { through: [acme/lab/ids3], direction: [out] }] }
    routers:
      balancing:
        vips:
          - { address: "10.2.5.80", protocol: tcp, port: 80, pool: www }
        links:
          - { bridge: named, address: ["10.2.5.1/24"] }
      core:
        routes:
          - { to: "0.0.0.0/0", via: "10.5.0.2" }
          - { to: "::/0", via: "fe80::1", port: up, weight: 5 }
          - { to: "10.6.0.0/16", from: "10.5.0.0/24", port: up }
          - { to: "10.7.0.0/16", type: blackhole }
          - { to: "10.8.0.0/16", fromGroup: edge, via: "10.5.0.2" }
          - { to: "fd07::/16", from: "fd05::/64", type: reject, weight: 65535 }
        ports:
          relay: { address: ["10.4.0.1/24"], dhcpRelay: ["10.5.0.67"] }
          up: { address: ["10.5.0.1/24", "fd05::1/64"], inbound: actions, outbound: actions, groups: [edge] }
      guarded:
        inbound: actions
        outbound: conditions
      gw:
        routes:
          - { to: "0.0.0.0/0", via: "100.64.0.1" }
        nat:
          - { id: http, protocol: tcp, destination: "203.0.113.10/32", destinationPort: 80, action: "dnat 10.0.1.11 port 8080" }
          - { destination: "203.0.113.11/32", action: "dnat 10.0.1.12", description: mail }
          - { source: "10.0.1.128/25", destination: "10.0.0.0/8", action: accept }
          - { outPort: gw/provider-edge, source: "10.0.1.0/25", action: "snat 203.0.113.5-203.0.113.6" }
          - { protocol: udp, source: "10.0.1.0/24", action: "snat 203.0.113.7 port 1-4095" }
          - { source: "fd00:1::/64", action: "snat 2001:db8::5" }
          - { outPort: gw/provider-edge, action: "masquerade port 5000-5999" }
        floating: { "10.0.1.250": "10.0.1.13", "203.0.113.20": { target: "10.0.1.12", port: provider-edge }, "2001:db8::20": { target: "fd00:1::11", port: provider-edge } }
        vips:
          - { address: "203.0.113.80", protocol: tcp, port: [80, "8000-8009"], pool: www }
          - { id: shop, address: "203.0.113.80", protocol: tcp, port: 443, pool: shop }
          - { id: names, address: "203.0.113.53", protocol: udp, port: 53, pool: names }
          - { id: signals, address: "2001:db8::80", protocol: sctp, port: 5000, pool: carts }
        links:
          - { router: provider/edge, peer: ["100.64.0.1/30", "fd64::1/64"], address: ["100.64.0.2/30", "fd64::2/64"], granted: ["203.0.113.16/28", "2001:db8:5::7/128"] }
          - { bridge: web, vlan: 10, name: second, enabled: false, mac: "02:00:00:00:aa:01", address: ["10.0.2.1/24"], inbound: actions, outbound: conditions, groups: [edge, twins] }
          - { bridge: web, address: ["10.0.1.1/24", "fd00:1::1/64"] }
      translating:
        nat:
          - { action: masquerade }
        links:
          - { bridge: leased, address: ["10.2.3.1/24"] }
  confirmed:
    bridges:
      web: {}
  declared:
    portGroups: [all, some]
    chains:
      nothing: []
      other: []
    securityGroups:
      closed: {}
      other: {}
    bridges:
      lan:
        subnet: ["10.0.1.0/24"]
        workloads:
          "db-*": { enabled: true }
          web: { address: ["10.0.1.5/24"], security: [closed], allowed: ["10.0.1.9/32"], groups: [all], inbound: nothing, outbound: nothing, egress: nothing, aliases: [www], qos: { egress: ["1M"], egressBurst: ["128k"], ingress: ["2M"], ingressBurst: ["256k"], guarantee: ["500k"], dscp: ["10"] }, labels: { app: web }, enabled: false }
    protected: strict
  home:
    chains:
      near:
        - { sender: same-host, action: accept }
        - { sender: same-port, action: accept, description: hairpin }
    pools:
      hinted:
        algorithm: round-robin
        hostZones: { h1: west }
        members:
          - { address: "10.0.1.11", forHosts: [h1], forZones: [west] }
      local:
        algorithm: round-robin
        locality: require
        members:
          - { address: "10.0.1.11", host: h1, leaving: true }
      www:
        algorithm: round-robin
        members:
          - { address: "10.0.1.11" }
    vips:
      dns:
        router: gw
        address: ["10.96.0.10"]
        protocol: udp
        port: 53
        pool: www
      public:
        router: gw
        address: ["192.0.2.100"]
        protocol: tcp
        port: 443
        pool: www
        clients: ["198.51.100.0/24"]
        publish: true
        hosts: [h1]
        externalPool: local
        announce: true
        standbyHosts: [h1]
        healthPort: 30443
      signals:
        router: gw
        address: ["10.96.0.10"]
        protocol: sctp
        port: 2905
        pool: www
    bridges:
      lan:
        ports:
          h1: { host: h1, card: eth0 }
      web:
        subnet: ["10.0.1.0/24"]
        sshKeys: ["ssh-ed25519 AAAA all"]
        userData: "#cloud-config\n"
        ports:
          client: { egress: near }
          vm: { aliases: [db], hostname: vm.example.org, sshKeys: ["ssh-ed25519 BBBB own"], userData: "#!/bin/sh\n" }
    routers:
      gw:
        near: true
        outside: hosts
        reach:
          - { to: "10.20.0.0/24" }
          - { to: "192.0.2.11/32", protocol: tcp, port: [22, "80-89"] }
          - { to: "192.0.2.11/32", protocol: udp, port: 53 }
          - { to: "192.0.2.11/32", protocol: sctp, port: 5000 }
        publish:
          - { port: 80, pool: www }
          - { protocol: udp, port: "5000-5009", to: web/vm, target: 6000, hosts: [h1], address: "192.0.2.11" }
          - { protocol: sctp, port: 7000, to: web/vm }
        providerAddresses:
          - { network: "198.51.100.64/28", host: h1 }
        hostBgp: { as: "65001", peers: [{ address: ["192.0.2.254"], as: ["65000"], bothFamilies: ["true"] }] }
        links:
          - { bridge: web, address: ["10.0.1.1/24"] }
    protected: false
    kubernetes: { kubeconfig: "/etc/selvage/home.conf", bridge: web, hosts: [h1], serviceNetworks: ["10.96.0.0/16"], hostPorts: ["30000-32767"], externalAddresses: ["203.0.113.64/28"], loadBalancerAddresses: ["192.0.2.100-192.0.2.110"], retired: true, dedicatedHosts: true, routedNetworks: ["203.0.113.128/25"], restrictLearners: true, dnsServers: ["10.96.0.10"] }
  openstack.neutron: {}
  own:
    securityGroups:
      closed: {}
    expect:
      - "outside cannot reach group closed"
  plain:
    limits: {}
    addressGroups:
      nobody: []
    portGroups: [all]
    chains:
      nothing: []
    securityGroups:
      closed: {}
    pools:
      empty:
        algorithm: round-robin
      selecting:
        algorithm: round-robin
        locality: prefer
        members:
          - { workload: quiet/b }
          - { alias: api, port: 80 }
          - { group: closed }
    bridges:
      guarded:
        security: [closed]
      guests:
        description: "VMs, by hypervisor"
        hostBridge: vmbr10
        guestRetention: 60
        ports:
          c: { labels: { app: web } }
      "off":
        enabled: false
        subnet: ["10.1.0.0/16", "fd01::/64"]
        assign: ["10.1.2.1-10.1.2.99"]
      quiet:
        ports:
          a: { uuid: "7f7e8a30-1111-4222-8333-000000000001" }
          b: {}
    routers:
      idle: {}
      stopped:
        enabled: false
    expect:
      - "outside cannot reach group closed"
    protected: true
  provider:
    routers:
      border:
        bgp: { as: ["65002"] }
      edge:
        bgp: { as: ["4200000001"], id: ["192.0.2.99"], announce: ["203.0.113.0/24", "2001:db8::/48 each", "198.51.100.0/24 local"], maxPaths: ["4"], near: ["true"], patience: ["500"], leaderless: ["120000"] }
        ports:
          isp1: { address: ["100.64.1.2/30", "fd64:1::2/64"], host: h1, interface: isp1, peers: [{ address: ["100.64.1.1"], as: ["65100"], password: [s3cret-1], hold: ["30"], bfd: ["100", "5"], gracefulRestart: ["false"], accept: ["0.0.0.0/0", "10.0.0.0/8 ge 16 le 24", "2000::/3 le 48"], refuse: ["192.168.0.0/16 ge 17 le 32"], tell: ["203.0.113.0/24"], limit: ["1000"], preference: ["200"], prepend: ["3"], metric: ["50"], communities: ["65001:77", "65535:65281", "4200000001:1:2"] }, { address: ["fe80::1"], as: ["65100"], accept: ["0.0.0.0/0", "::/0"] }, { address: ["192.0.2.77"], as: ["65300"], far: ["true"], bfd: ["false"] }], snippet: "# Kept as it is: \"quotes\", \\ and two lines.\nprotocol static { ipv4; }\n" }
          isp2: { address: ["100.64.2.2/30"], host: h2, interface: isp2, peers: [{ address: ["100.64.2.1"], as: ["65200"] }], daemon: frr }
          wan: { address: ["100.64.9.1/30"], host: h4, vxlan: { vni: ["9000"], as: ["65000"], peers: ["192.0.2.4 as 65004"] }, peers: [{ address: ["100.64.9.2"], as: ["65000"] }] }
  waiting:
    bridges:
      web: {}
