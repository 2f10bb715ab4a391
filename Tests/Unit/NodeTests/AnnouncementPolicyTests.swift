// SPDX-License-Identifier: Apache-2.0
import Node
import TestSupport
import Testing
import Topology

struct AnnouncementPolicyTests {
    private typealias Peer = PeerView.Peer

    /// Host h1, whose policy is updated every 50 ms.
    private struct Host {
        var policy = AnnouncementPolicy()
        var rivals = ["h2": AnnouncementPolicy.Rival(uplinks: ["out2"])]
        /// Patience without tunnels 100 ms, without a leader a minute.
        var speaker = BGPSpeaker(system: 65001)
        var milliseconds: UInt64 = 0
        var isDrained = false

        /// The stances during some time with these peers, named h2 and so on. Repetitions are left out.
        @discardableResult
        mutating func run(_ time: UInt64, leader: Bool = false, _ peers: Peer...) -> [String] {
            let named = Dictionary(uniqueKeysWithValues: peers.enumerated().map { ("h\($0 + 2)", $1) })
            var stances: [String] = []
            for _ in 0..<time / 50 {
                milliseconds += 50
                policy.update(
                    PeerView(hasLeader: leader, peers: named), rivals: rivals, speaker, isDrained: isDrained,
                    now: milliseconds * 1_000_000)
                let word = String("\(policy.stance)".prefix { $0 != "(" })
                if stances.last != word { stances.append(word) }
            }
            return stances
        }
    }

    private let up = Peer(isVoter: true, tunnel: .up, contact: .pending)
    private let asked = Peer(isVoter: true, tunnel: .down, contact: .pending)
    private let silent = Peer(isVoter: true, tunnel: .down, contact: .silent)
    private let stopped = Peer(isVoter: true, tunnel: .down, contact: .stopped)

    private func answering(
        _ tunnel: PeerView.Tunnel, leader: Bool = true, hasTunnel: Bool = true, uplinks: Set<String> = ["out2"]
    ) -> Peer {
        Peer(
            isVoter: true, tunnel: tunnel,
            contact: .answers(Standing(hasLeader: leader, hasTunnel: hasTunnel, uplinks: uplinks)))
    }

    private var announcing: Host {
        var host = Host()
        host.run(1000, leader: true, up, up)
        return host
    }

    @Test func `a host with a rival announces when it has been connected for half a second`() {
        var host = Host()
        #expect(host.run(500, leader: true, up, up) == ["starting"])
        #expect(host.run(50, leader: true, up, up) == ["announcing"])
    }

    @Test func `a drained host withdraws only for an uplink that works and isn't drained`() {
        func peer(uplinks: Set<String>) -> Peer {
            Peer(
                isVoter: true, tunnel: .up,
                contact: .answers(Standing(hasLeader: true, hasTunnel: true, uplinks: uplinks)))
        }
        var host = Host()
        host.isDrained = true
        #expect(host.run(1000, leader: true, up) == ["starting"])
        #expect(host.run(1000, leader: true, peer(uplinks: ["out2"])) == ["steppingBack"])
        #expect(host.run(1000, leader: true, peer(uplinks: [])) == ["announcing"])
        host.rivals["h2"]?.isDrained = true
        #expect(host.run(1000, leader: true, peer(uplinks: ["out2"])) == ["announcing"])
    }

    @Test func `a host without a rival announces at once and always`() {
        var host = Host(rivals: [:])
        #expect(host.run(100_000, silent, silent) == ["announcing"])
    }

    @Test func `the survivor of two announces, also after its own start`() {
        var host = announcing
        #expect(host.run(100, asked) + host.run(100_000, silent) == ["announcing", "announcing"])
        host = Host()
        #expect(host.run(100_000, silent) == ["starting", "announcing"])
    }

    @Test func `of two hosts that lose each other, one without machines steps back`() {
        var host = announcing
        host.rivals["h2"]?.servesMore = true
        #expect(host.run(5000, silent) == ["announcing", "steppingBack", "lastResort"])
    }

    @Test func `a tie-breaker tells the survivor from the host that is cut off`() {
        var host = announcing
        #expect(host.run(100_000, silent, answering(.absent, hasTunnel: false, uplinks: [])) == ["announcing"])
        #expect(host.run(1000, silent, Peer(isVoter: true, tunnel: .absent, contact: .silent)) == ["steppingBack"])
    }

    @Test func `a host that is cut off steps back after its patience, and returns as a last resort`() {
        var host = announcing
        #expect(host.run(100, silent, silent) == ["announcing"])
        #expect(host.run(2000, silent, silent) == ["steppingBack"])
        #expect(host.run(100_000, silent, silent) == ["lastResort"])
        #expect(host.run(500, leader: true, up, up) == ["lastResort"])
        #expect(host.run(50, leader: true, up, up) == ["announcing"])
    }

    @Test func `nobody steps back for stopped nodes`() {
        var host = announcing
        #expect(host.run(100_000, stopped, stopped) == ["announcing"])
        #expect(host.run(100_000, stopped, silent) == ["announcing"])
        #expect(host.run(100_000, silent, stopped) == ["announcing"])
    }

    @Test func `patience also counts for a host that starts alone`() {
        var host = Host()
        #expect(host.run(4000, silent, silent) == ["starting", "steppingBack"])
        host = Host()
        host.speaker.patience = 3_600_000
        #expect(host.run(60_000, silent, silent) == ["starting", "announcing"])
        #expect(host.run(1000, silent, silent) == ["announcing", "steppingBack"], "leaderless ends it")
    }

    @Test func `a host without tunnels steps back only for an uplink that works and has one`() {
        var host = announcing
        #expect(host.run(9000, leader: true, answering(.down, hasTunnel: false), silent) == ["announcing"])
        #expect(host.run(9000, leader: true, answering(.down, uplinks: ["other"]), silent) == ["announcing"])
        #expect(host.run(9000, leader: true, answering(.down), silent) == ["steppingBack"])
    }

    @Test func `a host without a leader steps back after leaderless, and only for one that has a leader`() {
        var host = announcing
        #expect(host.run(60_000, answering(.up), up) == ["announcing"])
        #expect(host.run(9000, answering(.up), up) == ["announcing", "steppingBack"])
        #expect(host.policy.isStale)
        #expect(host.run(9000, answering(.up, leader: false), up) == ["announcing"])
        let mute = Peer(isVoter: true, tunnel: .up, contact: .silent)
        #expect(host.run(9000, mute, mute) == ["announcing"])
    }

    @Test func `a short isolation interrupts nothing, and a host that stepped back waits for answers`() {
        var host = announcing
        #expect(host.run(100, silent, silent) + host.run(1000, up, up) == ["announcing", "announcing"])
        host.run(200, silent, silent)
        #expect(host.run(100, up, up) + host.run(100, asked, asked) == ["steppingBack", "steppingBack"])
    }

    // MARK: - All hosts together

    /// A cluster with lasting mishaps. Nodes are numbers.
    private struct World {
        enum Life: CaseIterable { case running, stopped, unpowered }
        struct Node {
            var life: Life
            var isVoter: Bool
            var hasTunnels: Bool
            var hasUplink: Bool
            var hasSession: Bool
            var hasMachines: Bool
            /// Nodes reach each other by TCP if these are equal, and likewise by tunnels.
            var side: Int
            var tunnelSide: Int
            var policy = AnnouncementPolicy()
        }
        var nodes: [Node] = []

        init(_ random: inout SeededRandom) {
            for index in 0..<Int.random(in: 1...5, using: &random) {
                func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }
                let hasTunnels = chance(85)
                nodes.append(
                    Node(
                        life: .running, isVoter: index == 0 || chance(85), hasTunnels: hasTunnels,
                        hasUplink: hasTunnels && chance(70), hasSession: true, hasMachines: hasTunnels && chance(70),
                        side: 0, tunnelSide: 0))
            }
        }

        mutating func disturb(_ random: inout SeededRandom) {
            let index = Int.random(in: nodes.indices, using: &random)
            let side = Int.random(in: 0...2, using: &random)
            switch Int.random(in: 0..<6, using: &random) {
            case 0:
                nodes[index].life = Life.allCases[side]
                nodes[index].policy = AnnouncementPolicy()
            case 1: nodes[index].side = side
            case 2: nodes[index].tunnelSide = side
            case 3: nodes[index].hasSession.toggle()
            default:
                nodes[index].side = side
                nodes[index].tunnelSide = side
            }
        }

        func tunnel(_ one: Int, _ other: Int) -> PeerView.Tunnel {
            guard nodes[one].hasTunnels, nodes[other].hasTunnels else { return .absent }
            return nodes[other].life == .running && nodes[one].tunnelSide == nodes[other].tunnelSide ? .up : .down
        }

        func hasLeader(_ index: Int) -> Bool {
            2 * nodes.count { $0.isVoter && $0.life == .running && $0.side == nodes[index].side }
                > nodes.count(where: \.isVoter)
        }

        func hasTunnel(_ index: Int, except: Int? = nil) -> Bool {
            nodes.indices.contains { $0 != index && $0 != except && tunnel(index, $0) == .up }
        }

        func contact(_ one: Int, _ other: Int) -> PeerView.Contact {
            let node = nodes[other]
            if node.life == .unpowered || node.side != nodes[one].side { return .silent }
            if node.life == .stopped { return .stopped }
            let works = node.hasUplink && node.hasSession && node.policy.stance == .announcing
            return .answers(
                Standing(
                    hasLeader: hasLeader(other), hasTunnel: hasTunnel(other, except: one),
                    uplinks: works ? ["\(other)"] : []))
        }

        var gateways: [Int] { nodes.indices.filter { nodes[$0].hasUplink && nodes[$0].life == .running } }

        mutating func step(now: UInt64) {
            var speaker = BGPSpeaker(system: 65001)
            speaker.leaderless = 2000
            for index in gateways {
                var view = PeerView(isVoter: nodes[index].isVoter, hasLeader: hasLeader(index))
                var rivals: [String: AnnouncementPolicy.Rival] = [:]
                for (other, node) in nodes.enumerated() where other != index {
                    view.peers["\(other)"] = Peer(
                        isVoter: node.isVoter, tunnel: tunnel(index, other), contact: contact(index, other))
                    guard node.hasUplink else { continue }
                    rivals["\(other)"] = .init(
                        uplinks: ["\(other)"], servesMore: node.hasMachines && !nodes[index].hasMachines)
                }
                nodes[index].policy.update(view, rivals: rivals, speaker, now: now)
            }
        }
    }

    @Test func `in any cluster some working uplink announces, and none that is cut off competes with it`() {
        let seed = SeededRandom.seed
        var random = SeededRandom(seed: seed)
        var steppedBack = 0
        for _ in 0..<150 {
            var world = World(&random)
            var now: UInt64 = 0
            for _ in 0..<8 {
                world.disturb(&random)
                var earlier: [AnnouncementPolicy.Stance] = []
                for _ in 0..<10 {
                    earlier = world.nodes.map(\.policy.stance)
                    now += 1_000_000_000
                    world.step(now: now)
                }
                let stances = world.nodes.map(\.policy.stance)
                let working = world.gateways.filter { world.nodes[$0].hasSession }
                let heard = working.filter { index in
                    if case .lastResort = stances[index] { true } else { stances[index] == .announcing }
                }
                #expect(stances == earlier, "seed \(seed): no rest in \(world)")
                #expect(working.isEmpty || !heard.isEmpty, "seed \(seed): nobody announces in \(world)")
                for index in working {
                    if stances[index] != .announcing { steppedBack += 1 }
                    if world.hasLeader(index), world.hasTunnel(index) {
                        #expect(stances[index] == .announcing, "seed \(seed): \(index) is well in \(world)")
                    }
                    // The one host that is cut off from a cluster that is well otherwise.
                    let others = world.nodes.indices.filter { $0 != index }
                    let isRestWell = others.allSatisfy { world.nodes[$0].life == .running && world.hasLeader($0) }
                    let hasRival = working.contains { $0 != index && world.hasTunnel($0) }
                    let isAlone = others.allSatisfy { world.nodes[$0].side != world.nodes[index].side }
                    guard !world.hasTunnel(index), isRestWell, hasRival, isAlone || world.hasLeader(index) else {
                        continue
                    }
                    #expect(stances[index] != .announcing, "seed \(seed): \(index) is cut off in \(world)")
                }
            }
        }
        #expect(steppedBack > 10)
    }
}
