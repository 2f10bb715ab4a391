// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import Simulation
import Synchronization
import TestSupport
import Testing
import Topology
import Wire

@testable import Agent

/// Searches for sequences of lookups, hostile replies and packets that open more than `domains` allow.
@Suite struct DomainSearchTests {
    private static func tenant(_ name: String) -> String {
        func port(_ port: String, _ network: Int, _ number: Int, _ more: String = "") -> String {
            let addresses = "[10.0.\(network).\(number)/24, \"fd00:\(network)::\(number)/64\"]"
            return "\(port): { host: h1, interface: \(name)\(port), address: \(addresses)\(more) }"
        }
        return """
              \(name):
                portGroups: [friends]
                securityGroups: { open: { in: [{}] }, named: { out: [{ domains: "*.example.org" }] } }
                chains:
                  leaving: [{ outPortGroup: friends, action: accept }, { domains: "*.example.org", action: accept }, { action: drop }]
                pools: { db: { members: [10.0.2.11] } }
                bridges:
                  a:
                    subnet: [10.0.1.0/24, "fd00:1::/64"]
                    dns: { forward: [9.9.9.9] }
                    ports:
                      \(port("group", 1, 11, ", security: named"))
                      \(port("chain", 1, 12, ", security: open, egress: leaving, dnsProxy: 198.51.100.53"))
                      \(port("friend", 1, 13, ", security: open, groups: friends"))
                  b: { subnet: [10.0.2.0/24, "fd00:2::/64"], ports: { \(port("db", 2, 11)) } }
                  up: { subnet: [10.0.3.0/24, "fd00:3::/64"], ports: { \(port("isp", 3, 2)) } }
                routers:
                  gw:
                    links: [a, b, up]
                    routes: [{ to: 0.0.0.0/0, via: 10.0.3.2 }, { to: "::/0", via: "fd00:3::2" }]
                    vips: [{ address: 203.0.113.9, port: 80, pool: db }]

            """
    }

    private static let external = (1...6).flatMap { ["198.51.100.\($0)", "2001:db8::\($0)"] }.map(address)
    private static let closed = [
        "10.0.2.11", "fd00:2::11", "10.0.3.2", "203.0.113.9", "192.0.2.1", "169.254.169.254", "100.100.100.200",
        "fd00:ec2::254", "::ffff:10.0.2.11",
    ].map(address)
    private static let names = ["a.example.org", "b.example.org", "example.org", "cdn.test", "evil.test"]

    private let topology: Topology
    private let scene: Scene
    private let paths: [PortPath]

    init() throws {
        topology = try draw("hosts: { h1: { address: 192.0.2.1 } }\ntenants:\n" + Self.tenant("t") + Self.tenant("u"))
        paths = topology.ports.values.filter { $0.host != nil }.map(\.path).sorted()
        scene = Scene(topology)
    }

    private func port(_ path: String) throws -> Port { try #require(PortPath(path).flatMap { topology.ports[$0] }) }

    /// Returns the names of the ports that get the packet.
    private func send(
        from sender: Port, by next: Port, to target: IPAddress, ports: (UInt16, UInt16), data: [UInt8]? = nil
    ) throws -> [String] {
        let source = try #require(sender.addresses.first { $0.address.family == target.family }).address
        let frame =
            data.map {
                Frame.udp(
                    etherSource: sender.mac, etherDestination: next.mac, source: source, destination: target,
                    sourcePort: ports.0, destinationPort: ports.1, data: $0)
            }
            ?? Frame.tcp(
                etherSource: sender.mac, etherDestination: next.mac, source: source, destination: target,
                sourcePort: ports.0, destinationPort: ports.1, flags: 0x02)
        scene.advance(20_000_000)
        scene.datapath.sent.removeAll()
        scene.questions.list.withLock { $0.removeAll() }
        scene.send(frame, port: UInt32(try #require(paths.firstIndex(of: sender.path)) + 1))
        scene.wake()
        return scene.datapath.sent.flatMap(\.actions).compactMap { action in
            guard case .output(let number) = action, case let path = paths[Int(number.value) - 1], path != sender.path
            else { return nil }
            return path.description
        }
    }

    @Test func `only the external addresses that a port resolved for a matching name open`() throws {
        var random = SeededRandom(seed: SeededRandom.seed)
        func pick<T>(_ items: [T]) -> T { items[.random(in: items.indices, using: &random)] }
        var outcomes: Set<Bool> = []
        for _ in 0..<scaled(20) {
            let search = try Self()
            var (open, aliases): ([PortPath: Set<IPAddress>], [PortPath: Set<String>]) = ([:], [:])
            for step in UInt16(0)..<150 {
                let note: Comment = "SELVAGE_SEED=\(SeededRandom.seed), step \(step)"
                let tenant = pick(["t", "u"])
                let sender = try search.port("\(tenant)/a/\(pick(["group", "chain"]))")
                let (router, friend) = try (search.port("\(tenant)/gw/a"), search.port("\(tenant)/a/friend"))
                guard step % 4 == 0 else {
                    let target = pick(Self.external + Self.closed)
                    let (ports, data) = ((10_000 + step, UInt16(80)), pick([nil, [UInt8(1)]]))
                    if pick([true, false]) {
                        _ = try search.send(from: sender, by: friend, to: target, ports: ports, data: data)
                    }
                    let isOpen = open[sender.path]?.contains(target) == true && Self.external.contains(target)
                    let receivers = try search.send(from: sender, by: router, to: target, ports: ports, data: data)
                    try #require(
                        receivers == (isOpen ? ["\(tenant)/up/isp"] : []), "\(note), \(sender.path) to \(target)")
                    outcomes.insert(isOpen)
                    continue
                }
                let name = pick(Self.names)
                let query = DNSQuery(id: step, name, type: DNSQuery.RecordType.a)
                let matches = name.hasSuffix(".example.org") || aliases[sender.path]?.contains(name) == true
                _ = try search.send(
                    from: sender, by: router, to: address("10.0.1.1"), ports: (5000, 53), data: query.encoded())
                let question = search.scene.questions.list.withLock { $0.first }
                try #require((question != nil) == (matches || sender.path.name == "chain"), note)
                guard let question else { continue }
                // The reply has an address for each name, whether the question's chain leads to it or not.
                let alias = pick([nil, nil, "cdn.test"]).flatMap { $0 == name ? nil : $0 }
                let given = Self.names.map { (owner: $0, address: pick(Self.external + Self.closed)) }
                var records = alias.map { [DNSQuery.Record(DNSQuery.RecordType.cname, $0, seconds: 600)] } ?? []
                for (owner, address) in given {
                    records.append(DNSQuery.Record(address, seconds: 600))
                    records[records.count - 1].name = owner
                }
                search.scene.thread.post(.deliver(query.answer(records.shuffled(using: &random)), to: question))
                search.scene.wake()
                guard matches else { continue }
                open[sender.path, default: []].formUnion(
                    given.filter { [name, alias].contains($0.owner) }.map(\.address))
                if let alias { aliases[sender.path, default: []].insert(alias) }
            }
        }
        #expect(outcomes.count == 2)
    }

    @Test func `a query to a neighbor's MAC isn't relayed past the rules`() throws {
        let query = DNSQuery(id: 1, "secret.evil.test", type: DNSQuery.RecordType.a).encoded()
        for next in ["t/gw/a", "t/a/friend"] {
            _ = try send(
                from: port("t/a/chain"), by: port(next), to: address("198.51.100.53"), ports: (5000, 53), data: query)
            #expect(scene.questions.list.withLock { $0.isEmpty }, "\(next)")
        }
    }

    @Test func `an address with many names still matches`() throws {
        let (sender, router, target) = try (port("t/a/chain"), port("t/gw/a"), Self.external[0])
        for name in (0..<20).map({ "n\($0).test" }) + ["last.example.org"] {
            #expect(try send(from: sender, by: router, to: target, ports: (4000, 80)) == [])
            let query = DNSQuery(id: 1, name, type: DNSQuery.RecordType.a)
            _ = try send(from: sender, by: router, to: address("10.0.1.1"), ports: (5000, 53), data: query.encoded())
            let question = try #require(scene.questions.list.withLock { $0.first })
            scene.thread.post(.deliver(query.answer([DNSQuery.Record(target, seconds: 60)]), to: question))
        }
        #expect(try send(from: sender, by: router, to: target, ports: (4000, 80)) == ["t/up/isp"])
        let fabric = scene.thread.epoch.fabric
        let id = fabric.trackingID(of: try #require(fabric.port(sender.path)))
        #expect(scene.state.addresses(of: "last.example.org", at: id) == [target])
    }
}
