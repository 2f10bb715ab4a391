// SPDX-License-Identifier: Apache-2.0
import Wire

/// A cluster in which an operator has connected the tenant acme to others in every way there is.
///
/// Names that acme must never learn begin with `veiled`.
enum Neighborhood {
    static let manifest = """
        hosts: { h1: { address: 192.0.2.1 }, veiled-host: { address: 192.0.2.2 } }
        tenantLimits: {}
        restrictWorkers: false
        tenants:
          provider:
            bridges:
              outside:
                subnet: [203.0.113.0/24, "2001:db8::/64"]
                ports:
                  veiled-cable: { host: h1, interface: eth1 }
                  veiled-server: { host: h1, interface: p1, mac: "02:00:00:00:00:05", address: 203.0.113.5/24 }
              sec:
                ports: { ids: { host: h1, interface: p2 }, guard: { host: h1, interface: p3 }, veiled-spare: {} }
            routers:
              edge:
                links: [{ bridge: outside, name: veiled-leg, address: 203.0.113.2/24 }]
            mirrors: { veiled-copy: { from: [sec/veiled-spare], to: acme/web/tap } }
          veiled-beta:
            chains: { veiled-chain: [{ action: accept }] }
            bridges:
              veiled-web:
                subnet: 10.0.1.0/24
                ports: { veiled-vm: { host: h1, interface: b1, mac: "02:00:00:00:0b:01", address: 10.0.1.11/24 } }
            routers:
              veiled-gw:
                links:
                  - { bridge: veiled-web }
                  - { bridge: provider/outside, address: [203.0.113.12/24, "2001:db8::12/64"], mac: "02:00:00:00:00:12" }
                routes: [{ to: default, via: 203.0.113.1 }]
                floating: { 203.0.113.22: 10.0.1.11, 203.0.113.34: 10.0.1.12 }
              veiled-way: { outside: hosts, publish: [{ port: 443, to: veiled-web/veiled-vm }] }
          acme:
            chains: { web: [{ id: all, action: accept }] }
            portGroups: [all]
            addressGroups: { office: [10.0.2.0/24] }
            securityGroups: { open: { in: [{}] } }
            pools: { www: { members: [{ address: 10.0.1.11, port: 80 }] } }
            kubernetes: { kubeconfig: /acme.conf, serviceNetworks: 10.96.0.0/16 }
            vips:
              inner: { router: way, address: 10.96.0.1, port: 80, pool: www }
              outer: { router: door, address: 0.0.0.0, port: 30080, pool: www, publish: true, clients: 10.0.0.0/8 }
            mirrors:
              audit: { from: [web/vm1], to: provider/sec/ids }
              records: { from: [web], to: ipfix 198.51.100.9 port 4739 }
              own: { from: [web/vm2], to: web/tap }
            bridges:
              web:
                subnet: 10.0.1.0/24
                ports:
                  vm1: { host: h1, interface: a1, mac: "02:00:00:00:0a:01", address: 10.0.1.11/24, qos: { ingress: 10M } }
                  vm2: { host: h1, interface: a2, mac: "02:00:00:00:0a:02", address: 10.0.1.12/24 }
                  vm3: { host: h1, interface: a3, mac: "02:00:00:00:0a:03", address: 10.0.1.13/24,
                         services: [{ through: provider/sec/guard }] }
                  tap: { host: h1, interface: a4 }
                  spare: {}
              guests: { hostBridge: vmbr10 }
              pods: { subnet: 10.244.0.0/16 }
              floor:
                ports:
                  wall: { host: h1, interface: eth2, trunk: [100], native: none }
                  desk: { host: h1, interface: a5, vlan: 100, mac: "02:00:00:00:0a:05" }
                  lobby: { trunk: [100, 200], native: 10 }
            routers:
              gw:
                links:
                  - { bridge: web }
                  - { bridge: floor, vlan: 100, address: 10.0.2.1/24 }
                  - { bridge: provider/outside, address: [203.0.113.11/24, "2001:db8::11/64"], granted: 203.0.113.32/29 }
                  - { router: provider/edge, address: 100.64.0.2/30, peer: 100.64.0.1/30 }
                routes: [{ to: default, via: 203.0.113.1 }]
                floating: { 203.0.113.21: 10.0.1.11 }
                vips: [{ address: 10.0.1.80, port: 80, pool: www }]
                nat: [{ source: 10.0.2.0/24, outPort: gw/provider-outside, action: masquerade }]
              door: { outside: hosts }
              way: { outside: hosts, reach: [192.0.2.1], publish: [{ port: 80, to: web/vm1 }] }
        """

    /// Addresses on the shared bridge that the operator gave to acme.
    static let given = ["203.0.113.11", "203.0.113.21", "203.0.113.33", "2001:db8::11"].compactMap { IPAddress($0) }
    /// Addresses there that belong to others, or to nobody. The first is a router's that the topology doesn't declare.
    static let foreign = [
        "203.0.113.1", "203.0.113.2", "203.0.113.5", "203.0.113.12", "203.0.113.22", "203.0.113.34", "203.0.113.99",
        "2001:db8::1", "2001:db8::12",
    ].compactMap { IPAddress($0) }
    /// MACs of others there. The first is that router's.
    static let foreignMACs = [0x01, 0x05, 0x12].map { MACAddress(bits: 0x0200_0000_0000 + $0) }
}
