// SPDX-License-Identifier: Apache-2.0
import Reachability
import TestSupport
import Testing
import Topology
import Wire

/// Questions about the objects of a Kubernetes cluster.
@Suite struct OriginReachTests {
    /// Pod N is in namespace N mod 10, runs on host N mod 2, and has a Service. Namespace n1 admits only n0.
    private func cluster(pods: Int = 20) throws -> Topology {
        func each(_ text: (Int, String) -> String) -> String {
            (0..<pods).map { text($0, "\(1 + $0 / 200).\(1 + $0 % 200)") }.joined(separator: ", ")
        }
        var topology = try draw(
            """
            hosts: { h0: { address: 192.0.2.1 }, h1: { address: 192.0.2.2 } }
            tenants:
              k:
                portGroups: [nodes, \((0..<10).map { "n\($0)" }.joined(separator: ", "))]
                chains:
                  allow: [{ id: http, ingressPortGroup: n0, protocol: tcp, destinationPort: 8080, action: accept }]
                  guard:
                    - { direction: return, action: accept }
                    - { id: own-node, ingressPortGroup: nodes, sender: same-host, action: accept }
                    - { action: jump allow }
                    - { id: front, outPortGroup: n1, action: drop }
                pools: { \(each { "s\($0): { members: [{ address: 10.244.\($1), port: 8080 }] }" }),
                  local: { locality: require, members: [{ address: 10.244.1.4, port: 8080, host: h1 }] } }
                \(VIP.kind.section): { \(each { "s\($0): { router: gw, address: 10.96.\($1), port: 80, pool: s\($0) }" }),
                  nodePort: { router: gw, address: 0.0.0.0, port: 30080, pool: s2, externalPool: local, publish: true, hosts: [h1] },
                  balancer: { router: gw, address: 203.0.113.1, port: 443, pool: s4, publish: true, clients: 198.51.100.0/24 } }
                bridges:
                  pods:
                    subnet: 10.244.0.0/16
                    ports: { \(each { "p\($0): { address: 10.244.\($1)/16, groups: n\($0 % 10), host: h\($0 % 2), interface: v\($0)\($0 % 10 == 1 ? ", outbound: guard" : "") }" }),
                      h0: { address: 10.244.0.2/16, groups: nodes, host: h0, interface: leg },
                      h1: { address: 10.244.0.3/16, groups: nodes, host: h1, interface: leg } }
                routers: { gw: { links: [{ bridge: pods }], outside: hosts } }
            """)
        func path(_ name: String) -> DevicePath { DevicePath(tenant: "k", name: name) }
        for number in 0..<pods {
            topology.ports[PortPath(device: path("pods"), name: "p\(number)")]?.ownership.origin =
                "pod:n\(number % 10)/p\(number)"
            topology.vips[path("s\(number)")]?.ownership.origin = "service:n\(number % 10)/s\(number)"
        }
        for host in ["h0", "h1"] {
            let port = PortPath(device: path("pods"), name: host)
            topology.ports[port]?.ownership = Ownership(owner: Port.attachmentOwner, origin: "node:\(host)")
            topology.ports[port]?.hostRoutes = [try Prefix(parsing: "10.96.0.0/16")]
        }
        topology.chains[path("guard")]?.ownership.origin = "namespace:n1"
        topology.chains[path("allow")]?.ownership.origin = "networkpolicy:n1/front"
        return topology
    }

    private func reach(_ from: String, _ to: String, in topology: Topology) -> ReachAnswer {
        let ends = [from, to].map { topology.origins(named: $0, of: nil).first.map(topology.party(of:)) ?? .anything }
        return ReachAnswer(from: ends[0], to: ends[1], in: topology)
    }

    private func lines(_ rows: [Opening]) -> [String] {
        rows.map { ([$0.from.summary, $0.to.summary] + $0.services + $0.rules).joined(separator: " | ") }
    }

    @Test(arguments: ["service:n1/s1", "svc:n1/s1", "service/n1/s1", "n1/s1", "k/n1/s1", "k/svc:n1/s1", "k/svc/n1/s1"])
    func `a resource has several spellings, which other tenants can't use`(_ name: String) throws {
        let topology = try cluster()
        #expect(topology.origins(named: name, of: nil).map(\.description) == ["k/service:n1/s1"])
        #expect(topology.origins(named: name, of: "other").isEmpty)
    }

    @Test(arguments: [
        ("outside reaches p3 tcp 30080", true), ("outside cannot reach p2", true),
        ("outside cannot reach 192.0.2.2 tcp 30080", false), ("outside cannot reach 192.0.2.1 tcp 30080", true),
        ("p0 cannot reach p2 tcp 30080", false), ("198.51.100.7 reaches p4 tcp 443", true),
        ("198.51.101.7 cannot reach 203.0.113.1", true), ("198.51.100.7 cannot reach 203.0.113.1", false),
        ("p0 cannot reach p4 tcp 443", false), ("p0 reaches p1 tcp 80", true), ("p2 cannot reach p1", true),
        ("h1 reaches p1 tcp 22", true), ("h0 cannot reach p1", true), ("h0 reaches 10.96.1.3 tcp 80", true),
        ("h0 cannot reach outside", true), ("p0 cannot reach 10.96.1.3 tcp 81", true),
    ])
    func `expectations follow published VIPs, hosts and host routes`(_ claim: String, holds: Bool) throws {
        var (topology, expectations) = (try cluster(), Expectations(of: "k"))
        expectations.claims = [claim]
        topology[expectations.key] = TopologyObject(expectations)
        #expect(topology.breaches(of: "k").map(\.isCertain) == (holds ? [] : [true]))
    }

    @Test func `every Service is reached from the class of its own endpoint`() throws {
        let rows = reach("ns:n2", "ns:n2", in: try cluster()).items
        #expect(Set(rows.flatMap(\.rules)).isSuperset(of: ["service:n2/s2", "service:n2/s12"]))
    }

    @Test func `answers and plans about a thousand Services are complete`() throws {
        let topology = try cluster(pods: 1000)
        let answer = reach("", "service:n1/s11", in: topology)
        #expect(answer.gaps == [])
        #expect(
            lines(answer.items) == [
                "node:h0, node:h1 | pod:n1/p11 at 10.96.1.12 | tcp 80 | only on the same host | service:n1/s11 | namespace:n1, rule own-node",
                "namespace:n0 | pod:n1/p11 at 10.96.1.12 | tcp 80 | service:n1/s11 | networkpolicy:n1/front, rule http",
            ])
        #expect(
            reach("ns:n2", "svc:n1/s11", in: topology).obstacle?.hasSuffix(
                "at pod:n1/p11: not allowed by networkpolicy:n1/front") == true)
        #expect(reach("ns:n0", "netpol:n1/front", in: topology).items.count == 101)

        var changed = topology
        changed.vips[DevicePath(tenant: "k", name: "s5")]?.port = 81
        let impact = Impact(
            of: changed.changes(of: VIP.kind, to: topology), from: topology, to: changed, viewer: "k",
            budget: Budget(probes: 10_000)
        ) { _ in [] }
        #expect(impact.gaps == [])
        #expect(
            [impact.closes, impact.opens].map { $0.flatMap { $0.to.names + $0.services } } == [
                ["k/pods/p5", "tcp 80"], ["k/pods/p5", "tcp 81"],
            ])
    }
}
