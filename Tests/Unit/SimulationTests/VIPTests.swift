// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Simulation
import TestSupport
import Testing
import Topology
import Wire

@Suite struct VIPTests {
    private static let manifest = """
        hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
        tenants:
          t:
            chains: { only-two: [{ destination: 10.0.1.12, action: accept }, { action: drop }] }
            bridges:
              a:
                subnet: [10.0.1.0/24, "fd00:1::/64"]
                ports:
                  one: { host: h1, interface: a1, address: [10.0.1.11/24, "fd00:1::11/64"] }
                  two: { host: h1, interface: a2, address: [10.0.1.12/24, "fd00:1::12/64"] }
                  far: { host: h2, interface: a3, address: 10.0.1.13/24 }
                  confined: { host: h1, interface: a4, address: 10.0.1.14/24, egress: only-two }
              b:
                subnet: [10.0.2.0/24, "fd00:2::/64"]
                ports: { three: { host: h1, interface: b1, address: [10.0.2.11/24, "fd00:2::11/64"] } }
            pools: { p0: {}, p1: {}, p2: {} }
            routers: { gw: { links: [{ bridge: a }, { bridge: b }], routes: [{ to: default, via: 10.0.2.11 }, { to: "::/0", via: "fd00:2::11" }] } }
        """
    private let servers = ["10.0.1.11", "10.0.1.12", "10.0.2.11", "fd00:1::11", "fd00:1::12", "fd00:2::11"]
    private let frontends = [
        "10.96.0.1", "10.96.0.2", "10.96.1.1", "172.16.0.1", "fd00:96::1", "fd00:96::2", "fd00:97::1",
    ]

    private func path(_ name: String) -> DevicePath { DevicePath(tenant: "t", name: name) }

    private func add(_ name: String, _ frontend: IPAddress, _ port: UInt16, pool: String, to topology: inout Topology) {
        var vip = VIP(path: path(name))
        (vip.router, vip.addresses, vip.port, vip.pool) = ("gw", [frontend], port, pool)
        topology.vips[vip.path] = vip
    }

    private func effect(_ verdict: Verdict, _ host: TestHost) -> String {
        "\(host.outputs(verdict)) \(verdict.translations.map(\.reply)) \(verdict.connectionTags.count)"
    }

    private func change(_ topology: inout Topology, _ random: inout SeededRandom) {
        func pick<T>(_ items: [T]) -> T { items[.random(in: items.indices, using: &random)] }
        let (pool, name) = (pick(["p0", "p1", "p2"]), pick(["v0", "v1", "v2", "v3"]))
        switch pick([0, 0, 1, 1, 2, 3]) {
        case 0:
            topology.pools[path(pool)]?.members = servers.filter { _ in pick([true, false, false]) }.map {
                PoolMember(address($0), port: pick([nil, 81]))
            }
        case 1: add(name, address(pick(frontends)), pick([80, 81]), pool: pool, to: &topology)
        case 2: topology.vips[path(name)]?.clients = pick([[], [parsedPrefix("10.0.1.12/32")]])
        default: topology.vips[path(name)] = nil
        }
    }

    @Test func `a flow that a change doesn't tag stays right for all packets that it matches`() throws {
        var random = SeededRandom(seed: SeededRandom.seed)
        var host = try TestHost(Self.manifest)
        var keys: [FlowKey] = []
        for source in ["10.0.1.11", "10.0.1.12", "fd00:1::11"] {
            for destination in (servers + frontends) where address(destination).family == address(source).family {
                for (from, to): (UInt16, UInt16) in [(40_000, 80), (40_000, 81), (81, 40_000)] {
                    keys += ["t/gw/a", "t/a/two"].map {
                        parse(host.packet(IPProtocol.tcp, "t/a/one", source, from, destination, to, via: $0))
                    }
                }
            }
        }
        var (flows, kept, balanced): ([Int: (verdict: Verdict, effect: String)], Int, Int) = ([:], 0, 0)
        // A short search continues until it has covered both cases.
        for round in 0..<1000 where round < scaled(120) || kept == 0 || balanced == 0 {
            let (old, note): (Topology, Comment) = (
                host.fabric.topology, "SELVAGE_SEED=\(SeededRandom.seed), round \(round)"
            )
            var topology = old
            change(&topology, &random)
            let difference = TopologyDifference(from: old, to: topology)
            try #require(topology.problems(after: difference).isEmpty == topology.problems().isEmpty, note)
            guard topology.problems().isEmpty else { continue }
            host = TestHost(Fabric(topology, after: host.fabric, difference), host.state)
            let (tags, fresh) = (
                difference.tags(from: old, to: topology), TestHost(topology: topology, state: host.state)
            )
            let expected = keys.map { effect(fresh.decide($0, at: fresh.port("t/a/one")), fresh) }
            flows = flows.filter { $0.value.verdict.isCacheable && tags.isDisjoint(with: $0.value.verdict.tags) }
            kept += flows.count
            for index in keys.indices where flows[index] == nil {
                let verdict = host.decide(keys[index], at: host.port("t/a/one"))
                flows[index] = (verdict, effect(verdict, host))
                balanced += verdict.translations.count { $0.balance != nil }
            }
            for (index, flow) in flows where flow.verdict.isCacheable {
                let masked = flow.verdict.mask.apply(keys[index])
                let wrong = keys.indices.filter {
                    expected[$0] != flow.effect && flow.verdict.mask.matches(keys[$0], masked)
                }
                try #require(wrong.map { "\(keys[$0].tuple): \(expected[$0]), not \(flow.effect)" } == [], note)
            }
        }
        #expect(kept > 0 && balanced > 0)
    }

    @Test func `among thousands of VIPs, a change finds its own and tags no other flows`() throws {
        var topology = try draw(Self.manifest)
        var fabric = Fabric(topology, localHost: "h1")
        var random = SeededRandom(seed: SeededRandom.seed)
        let first = address("10.96.0.1")
        for _ in 0..<12 {
            for number in (0..<300).map({ _ in Int.random(in: 0..<3000, using: &random) }) {
                var pool = Pool(path: path("s\(number)"))
                pool.members = [PoolMember(address("10.0.2.11"), port: UInt16(1000 + number))]
                topology.pools[pool.path] = pool
                if topology.vips[pool.path] != nil {
                    topology.vips[pool.path] = nil
                } else {
                    add(pool.path.name, first.advanced(by: number), 80, pool: pool.path.name, to: &topology)
                }
            }
            fabric = Fabric(topology, after: fabric, TopologyDifference(from: fabric.topology, to: topology))
        }
        let changed = try #require(topology.vips.keys.min())
        topology.pools[changed]?.members.append(PoolMember(address("10.0.1.12")))
        let tags = TopologyDifference(from: fabric.topology, to: topology).tags(from: fabric.topology, to: topology)
        let host = TestHost(fabric, TableState())
        var tagged = 0
        for number in 0..<3000 {
            let frame = host.packet(
                IPProtocol.tcp, "t/b/three", "10.0.2.11", 40_000, "\(first.advanced(by: number))", 80, via: "t/gw/a")
            let verdict = host.send(frame, at: "t/a/one")
            let exists = topology.vips[path("s\(number)")] != nil
            try #require(verdict.translations.map { Int($0.reply.sourcePort) } == (exists ? [1000 + number] : []))
            if exists, !tags.isDisjoint(with: verdict.tags) { tagged += 1 }
        }
        // Addresses share 256 tags.
        #expect((1...13).contains(tagged))
    }

    @Test func `an egress chain judges the server behind a VIP and each copy of a flood, but no replies`() throws {
        var topology = try draw(Self.manifest)
        for (number, server) in ["10.0.1.11", "10.0.1.12"].enumerated() {
            topology.pools[path("p\(number)")]?.members = [PoolMember(address(server))]
            add("v\(number)", address("10.96.0.\(number + 1)"), 80, pool: "p\(number)", to: &topology)
        }
        let host = TestHost(topology: topology, state: TableState())
        func send(to destination: String, via gateway: String, flags: UInt8 = 0x02) -> [String] {
            host.outputs(
                host.send(
                    host.packet(
                        IPProtocol.tcp, "t/a/confined", "10.0.1.14", 22, destination, 80, via: gateway, flags: flags),
                    at: "t/a/confined"))
        }
        #expect(send(to: "10.96.0.1", via: "t/gw/a") == [] && send(to: "10.96.0.2", via: "t/gw/a") == ["t/a/two"])
        let broadcast = Frame.udp(
            etherSource: host.mac("t/a/confined"), etherDestination: .broadcast, source: address("10.0.1.14"),
            destination: address("10.0.1.255"), sourcePort: 9, destinationPort: 9, ttl: 64, data: [])
        #expect(host.outputs(host.send(broadcast, at: "t/a/confined")) == [])
        // Linux skips any number of priority tags.
        var tagged = broadcast
        for _ in 0..<3 { tagged.insert(contentsOf: [0x81, 0, 0, 0], at: 12) }
        #expect(host.send(tagged, at: "t/a/confined").drop == .hiddenHeader)
        #expect(send(to: "10.0.2.11", via: "t/gw/a", flags: 0x12) == [])
        _ = host.carry(
            host.packet(IPProtocol.tcp, "t/b/three", "10.0.2.11", 80, "10.0.1.14", 22, via: "t/gw/b"), at: "t/b/three")
        #expect(send(to: "10.0.2.11", via: "t/gw/a", flags: 0x12) == ["t/b/three"])

        let request = host.packet(IPProtocol.tcp, "t/b/three", "10.0.2.11", 80, "10.0.1.14", 22, via: "t/gw/b")
        for (receiver, expected) in [("10.0.2.11", ["t/b/three"]), ("10.0.1.11", [])] {
            let error = Frame.icmp(
                etherSource: host.mac("t/a/confined"), etherDestination: host.mac("t/gw/a"),
                source: address("10.0.1.14"),
                destination: address(receiver), type: 3, code: 3, data: Array(request.dropFirst(14)), ttl: 64)
            #expect(host.outputs(host.send(error, at: "t/a/confined")) == expected)
        }
    }
}
