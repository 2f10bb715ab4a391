// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Foundation
import Simulation
import TestSupport
import Testing
import Topology
import Wire

/// Searches for frames that break the rule of ``FrameJudge``: random topologies, random frames, all hosts.
/// `SELVAGE_FRAME_SCENES=5000` searches deeper.
@Suite struct FrameSearchTests {
    private static let scenes =
        ProcessInfo.processInfo.environment["SELVAGE_FRAME_SCENES"].flatMap { Int($0) } ?? scaled(40)
    private static let packetsPerScene = 600
    private static let conversationsPerScene = 30

    @Test func `no frame arrives with a forged source, in another network, or in a host's tunnels`() throws {
        let seed = SeededRandom.seed
        var random = SeededRandom(seed: seed)
        var delivered = 0
        for number in 0..<Self.scenes {
            var search = try FrameSearch(FrameScene(seed: random.next()))
            for round in 0..<Self.packetsPerScene / 2 {
                guard let fault = search.tryPair(&random) else { continue }
                let tries = number * Self.packetsPerScene + 2 * round + 2
                Issue.record("SELVAGE_SEED=\(seed), packet \(tries): \(fault)\n\(search.judge.scene.text)")
                return
            }
            delivered += search.delivered
        }
        #expect(delivered > Self.scenes * Self.packetsPerScene / 10, "too few frames arrived: seed \(seed)")
    }

    @Test func `no sequence of its neighbors' packets opens a closed group`() throws {
        let seed = SeededRandom.seed
        var random = SeededRandom(seed: seed)
        var delivered = 0
        for number in 0..<Self.scenes {
            var search = try FrameSearch(FrameScene(seed: random.next()))
            for _ in 0..<Self.conversationsPerScene {
                guard let fault = search.tryConversation(&random) else { continue }
                Issue.record("SELVAGE_SEED=\(seed), scene \(number): \(fault)\n\(search.judge.scene.text)")
                return
            }
            delivered += search.delivered
        }
        #expect(delivered > Self.scenes, "too few frames arrived: seed \(seed)")
    }
}

/// The hosts of a scene, which share their flow state.
private struct FrameSearch {
    private(set) var judge: FrameJudge
    private(set) var delivered = 0
    private let state = TableState()
    private var hosts: [String: TestHost] = [:]
    /// The packets of each pair of addresses. A fault may come from the state that an earlier packet left.
    private var history: [Set<IPAddress>: [(sender: String, recipe: FrameRecipe)]] = [:]

    /// A frame that left by a port.
    private struct Arrival {
        var port: String
        var frame: [UInt8]
        var isCopy: Bool
    }

    init(_ scene: FrameScene) throws {
        judge = FrameJudge(scene)
        let topology = try draw(scene.text)
        for name in scene.hosts.keys { hosts[name] = TestHost(topology: topology, state: state, host: name) }
        for router in topology.routers.keys {
            for address in scene.translated { state.lease(router.description, address, [32, 33, 34, 35]) }
        }
    }

    /// Sends a packet and a variation of it. Returns what is wrong.
    mutating func tryPair(_ random: inout SeededRandom) -> String? {
        let scene = judge.scene
        guard let sender = scene.stations.filter({ $0.group != "shut" }).randomElement(using: &random),
            let host = hosts[sender.host]
        else { return "the scene has no sender" }
        let first = FrameRecipe(from: sender, scene, &random)
        let second = first.varied(from: sender, scene, &random)
        let frames = first.frames + second.frames
        if let fault = sharedFlowFault(frames, sender, host) { return "\(fault)\n\(first)\n\(second)" }
        return send(first, from: sender) ?? send(second, from: sender)
    }

    /// Lets the neighbors of a closed machine play both ends of one connection with it. Returns what is wrong.
    mutating func tryConversation(_ random: inout SeededRandom) -> String? {
        let scene = judge.scene
        guard let closed = scene.stations.filter({ $0.group == "shut" }).randomElement(using: &random) else {
            return nil
        }
        let neighbors = scene.stations.filter { $0.network == closed.network && $0.group != "shut" }
        guard let client = neighbors.randomElement(using: &random) else { return nil }
        let first = FrameRecipe(from: client, to: closed, scene, &random)
        for _ in 0..<8 {
            let sender = Bool.random(using: &random) ? client : neighbors.randomElement(using: &random) ?? client
            if let fault = send(first.continued(by: sender, scene, &random), from: sender) { return fault }
        }
        return nil
    }

    private mutating func send(_ recipe: FrameRecipe, from sender: FrameScene.Station) -> String? {
        guard let host = hosts[sender.host] else { return "\(sender.path) has no host" }
        let pair: Set = [recipe.source, recipe.destination]
        history[pair, default: []].append((sender.path, recipe))
        guard let fault = send(recipe.frames, sender, host) else { return nil }
        return ([fault] + history[pair, default: []].map { "\($0.sender): \($0.recipe)" }).joined(separator: "\n")
    }

    /// Datapaths apply the first frame's flow to all frames that match it, so these must have the same verdict.
    private func sharedFlowFault(_ frames: [[UInt8]], _ sender: FrameScene.Station, _ host: TestHost) -> String? {
        for one in frames {
            let verdict = simulate(one, host) { $0.simulate($1, at: host.port(sender.path)) }
            guard verdict.isCacheable, !verdict.beginsConnection else { continue }
            var mask = verdict.mask
            mask.include(.hasVLAN)
            for other in frames where other != one && mask.apply(parse(other)) == mask.apply(parse(one)) {
                let own = simulate(other, host) { $0.simulate($1, at: host.port(sender.path)) }
                if own.outputs.map(\.destination) == verdict.outputs.map(\.destination) { continue }
                return "flows: one of \(sender.path) holds frames with different verdicts: \(mask.describe(parse(one)))"
            }
        }
        return nil
    }

    private mutating func send(_ frames: [[UInt8]], _ sender: FrameScene.Station, _ host: TestHost) -> String? {
        var wire = LinuxReceiver()
        var receivers: [String: LinuxReceiver] = [:]
        for frame in frames {
            let sent = wire.read(frame)
            judge.note(sent, by: sender)
            for arrival in carry(frame, host, depth: 0, { $0.simulate($1, at: host.port(sender.path)) }) {
                guard let receiver = judge.scene.stations.first(where: { $0.path == arrival.port }) else {
                    return "reach: \(arrival.port) is no station"
                }
                if arrival.isCopy { delivered += 1 }
                let got = receivers["\(arrival.port) \(arrival.isCopy)", default: LinuxReceiver()].read(arrival.frame)
                if let fault = judge.fault(got, at: receiver, sent, by: sender, isCopy: arrival.isCopy) {
                    return "\(fault), from \(sender.path) to \(receiver.path)"
                }
            }
        }
        return nil
    }

    private typealias Entry = (inout Simulator, borrowing SimulatedPacket) -> Void

    private func simulate(_ frame: [UInt8], _ host: TestHost, _ enter: Entry) -> Verdict {
        var simulator = Simulator(fabric: host.fabric, state: state)
        frame.withUnsafeBytes { bytes in
            var layout = PacketLayout()
            let key = FlowKey(parsing: bytes.bytes, layout: &layout)
            enter(
                &simulator, SimulatedPacket(key: key, layout: layout, bytes: bytes.bytes, length: layout.networkLength))
        }
        return simulator.verdict
    }

    /// Follows a frame through tunnels to its ports, and the frames that devices make because of it.
    private func carry(_ frame: [UInt8], _ host: TestHost, depth: Int, _ enter: Entry) -> [Arrival] {
        var verdict = simulate(frame, host, enter)
        var made = verdict.packets
        if let query = verdict.wait {
            // Every neighbor answers, from a MAC that the bridge doesn't know.
            state.set(.at(MACAddress(bits: 0x0e77)), query.address, port: host.fabric.tag(query.port))
            verdict = simulate(frame, host, enter)
            made += verdict.packets
        }
        for learned in verdict.learned { state.learn(learned) }
        var arrivals: [Arrival] = []
        for output in verdict.outputs {
            let leaving = verdict.frame(frame, leavingAs: output.header)
            switch output.destination {
            case .local(let port):
                arrivals.append(Arrival(port: host.fabric.path(port).description, frame: leaving, isCopy: depth == 0))
            case .remote(let other, let key):
                guard let next = hosts[host.fabric.name(other)] else { continue }
                arrivals += carry(leaving, next, depth: depth) { $0.simulateArrival($1, key: key) }
            }
        }
        for packet in made where depth < 3 {
            arrivals += carry(packet.frame, host, depth: depth + 1) {
                $0.simulateGenerated(
                    $1, leaving: packet.port, isRouted: packet.isRouted, answers: packet.answers,
                    isFromBridge: packet.isFromBridge)
            }
        }
        return arrivals
    }
}
