// SPDX-License-Identifier: Apache-2.0
import Foundation
import Manifest
import Reachability
import TestSupport
import Testing
import Topology
import Wire

@Suite struct ReachTests {
    private static let topologies =
        ProcessInfo.processInfo.environment["SELVAGE_TOPOLOGIES"].flatMap { UInt64($0) } ?? UInt64(scaled(40))

    /// Some random networks need more than a request may take.
    private var ample: Budget { Budget(probes: 20_000_000) }

    /// The connections of the small header space that some rows promise, read as a user would.
    private func expand(_ rows: [Opening], _ topology: Topology, _ network: RandomNetwork) -> Set<Reached> {
        func ends(_ end: Opening.End, among addresses: [IPAddress]) -> [(String, IPAddress)] {
            end.names.flatMap { name in
                let own = PortPath(name).flatMap { topology.ports[$0] }?.addresses.map(\.address) ?? []
                return (end.addresses.isEmpty ? own : addresses.filter(end.has)).map { (name, $0) }
            }
        }
        var all: Set<Reached> = []
        for row in rows where row.sourcePort == nil && row.to.kind != "router" {
            let services = SinglePackets.services.filter { row.allows($0.ipProtocol, $0.port) }
            for (client, source) in ends(row.from, among: network.strangers) {
                for (server, destination) in ends(row.to, among: network.destinations) where destination != source {
                    all.formUnion(
                        services.map {
                            Reached(
                                client: client, source: source, destination: destination, ipProtocol: $0, port: $1,
                                server: server)
                        })
                }
            }
        }
        return all
    }

    @Test func `answers, plans and expectations agree with single packets`() throws {
        for seed in (0..<Self.topologies).map({ SeededRandom.seed &+ $0 }) {
            var network = RandomNetwork(seed: seed)
            var topology = try draw(network.manifest)
            func compare(_ what: String, _ rows: [Opening], _ truth: Set<Reached>) {
                // Without ports, a machine's packet to its own floating address can't be told from the answer.
                // Its connections to itself through a VIP object aren't listed.
                let wrong = expand(rows, topology, network).symmetricDifference(truth).first {
                    $0.client != $0.server
                        || [1, 6, 17].contains($0.ipProtocol) && !network.vips.contains($0.destination)
                }
                #expect(
                    wrong == nil,
                    "SELVAGE_SEED=\(seed), \(what), really: \(wrong.map(truth.contains) == true)\n\(network.manifest)")
            }
            let truth = SinglePackets(topology, network).reached
            let answer = ReachAnswer(from: .anything, to: .anything, in: topology, budget: ample)
            #expect(answer.gaps == [])
            compare("all", answer.items, truth)
            let name = "t/b\(seed % 3 + 1)/m1\(seed / 3 % 3 + 1)"
            let one = try topology.party(named: name, of: nil)
            compare(
                "to \(name)", ReachAnswer(from: .anything, to: one, in: topology, budget: ample).items,
                truth.filter { $0.server == name })

            var expectations = Expectations(of: "t")
            expectations.claims = ["b1 reaches b2 tcp 80", "outside cannot reach b3 tcp 81"]
            topology[expectations.key] = TopologyObject(expectations)
            let tcp = truth.filter { $0.ipProtocol == 6 }
            let pairs = Set(
                tcp.filter { $0.port == 80 && $0.client.hasPrefix("t/b1") && $0.server.hasPrefix("t/b2") }.map {
                    [$0.client, $0.server]
                })
            let broken = topology.breaches(of: "t", budget: ample).map(\.expectation)
            #expect(broken.contains(expectations.claims[0]) == (pairs.count < 9), "SELVAGE_SEED=\(seed)")
            if tcp.contains(where: { $0.port == 81 && $0.client == "t/edge/up" && $0.server.hasPrefix("t/b3") }) {
                #expect(broken.contains(expectations.claims[1]), "SELVAGE_SEED=\(seed)")
            }

            network.change()
            let changed = try draw(network.manifest)
            let later = SinglePackets(changed, network).reached
            let impact = Impact(
                of: (changed.keys + topology.keys).filter { changed[$0] != topology[$0] }, from: topology, to: changed,
                viewer: nil,
                budget: ample
            ) { _ in [] }
            compare("opens", impact.opens, later.subtracting(truth))
            compare("closes", impact.closes, truth.subtracting(later))
        }
    }

    /// The labs of the examples prove the same sentences with real packets.
    @Test func `answers agree with the probes of all examples`() throws {
        let folder = URL(fileURLWithPath: #filePath).appending(path: "../../../../cluster-examples").standardized.path
        var compared = 0
        for file in try FileManager.default.contentsOfDirectory(atPath: folder) where file.hasSuffix(".yaml") {
            let manifest = try ManifestReader.read(try ManifestFile.text(at: "\(folder)/\(file)"), file: file)
            for probe in manifest.lab?.expectations ?? [] {
                let isMachine = manifest.topology.ports[probe.from] != nil
                let station = manifest.lab?.stations[LabPlan.name(of: probe.from)]?.addresses.first?.address
                let from: Party = isMachine ? .port(probe.from) : station.map { .network(Prefix($0)) } ?? .outside
                // A machine that hasn't asked DHCP yet reaches less than its port could.
                if !probe.reaches, manifest.lab?.machines[probe.from]?.addresses == [] { continue }
                if case .address(let address) = probe.to, address.isMulticast { continue }
                let answer = ReachAnswer(
                    from: from, to: try manifest.topology.party(named: "\(probe.to)", of: nil), in: manifest.topology)
                let (ipProtocol, port): (UInt8, UInt16) =
                    switch probe.probe {
                    case .icmp: (1, 0)
                    case .tcp(let port): (6, port)
                    case .udp(let port): (17, port)
                    }
                let family = probe.family.map { $0 == .ipv4 ? "ipv4" : "ipv6" }
                let rows = answer.items.filter {
                    $0.allows(ipProtocol, port) && $0.sourcePort == nil
                        && (family == nil || $0.family ?? family == family)
                }
                if rows.isEmpty != probe.reaches {
                    compared += 1
                } else {
                    #expect(!answer.gaps.isEmpty, "\(file): \(probe): \(rows)")
                }
            }
        }
        #expect(compared > 110)
    }

    @Test func `hosts let in only published ports`() throws {
        let topology = try draw(
            """
            tenants:
              t:
                pools: { p: { members: [{ address: 10.0.1.12, port: 8443 }] } }
                bridges: { b: { subnet: 10.0.1.0/24, ports: { one: { address: 10.0.1.11/24 }, two: { address: 10.0.1.12/24 }, three: { address: 10.0.1.13/24 } } } }
                routers: { r: { links: [{ bridge: b }], outside: hosts, publish: [{ port: 8080, to: b/one, target: 80 }, { port: 443, pool: p }] } }
            """)
        let inward = ReachAnswer(from: .outside, to: .anything, in: topology).items
        #expect(inward.map { $0.to.names + $0.services } == [["t/b/one", "tcp 8080"], ["t/b/two", "tcp 443"]])
        let outward = ReachAnswer(from: .anything, to: .outside, in: topology).items
        #expect(outward.map(\.services) == [["icmp", "tcp", "udp", "sctp"]] && outward.first?.from.count == 3)
    }

    @Test func `an answer that is cut short says so`() throws {
        let answer = ReachAnswer(
            from: .anything, to: .anything, in: try draw(RandomNetwork(seed: 1).manifest), budget: Budget(probes: 20))
        #expect(answer.gaps.count == 1)
    }

    @Test func `a reserved address leads to the machines that share it`() throws {
        let topology = try draw(
            """
            tenants:
              acme:
                expect: [outside cannot reach web/holder tcp 80]
                securityGroups: { www: { in: [{ protocol: tcp, port: 80 }] } }
                bridges:
                  web:
                    subnet: 10.0.1.0/24
                    ports:
                      vip: { address: 10.0.1.99/24 }
                      holder: { address: 10.0.1.11/24, security: www, allowed: [10.0.1.99/32] }
                routers:
                  gw: { links: [{ bridge: web }], outside: hosts, publish: [{ port: 80, to: web/vip }] }
            """)
        #expect(topology.breaches(of: "acme").map(\.isCertain) == [true])
    }
}

extension Opening {
    fileprivate func allows(_ ipProtocol: UInt8, _ port: UInt16) -> Bool {
        let isOther = ![1, 6, 17].contains(ipProtocol)
        return services.contains { service in
            let words = service.split(separator: " ").map(String.init)
            guard words[0] == (isOther ? "protocol" : IPProtocol.name(of: ipProtocol)) else {
                return service == "everything" || isOther && service == "other protocols"
            }
            return words.count == 1 || PortRange(words[1])?.contains(isOther ? UInt16(ipProtocol) : port) == true
        }
    }
}

extension Opening.End {
    fileprivate func has(_ address: IPAddress) -> Bool {
        let last = addresses.last { word in
            let text = String(word.trimmingPrefix("not "))
            let ends = text.split(separator: "-").compactMap { IPAddress(String($0)) }
            return ends.isEmpty
                ? (try? Prefix(parsing: text))?.contains(address) == true
                : (ends[0]...ends[ends.count - 1]).contains(address)
        }
        return last?.hasPrefix("not ") == false
    }
}
