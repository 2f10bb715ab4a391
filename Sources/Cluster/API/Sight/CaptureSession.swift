// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Endpoints
import FoundationEssentials
import Linux
import NIOCore
import Store
import Topology
import Wire

/// The frames that one host has captured.
struct FramesAnswer: Codable, Sendable {
    /// Whether the host's flows copy them.
    var isReady: Bool
    var received: Int
    var lost: UInt64
    /// Blocks of pcapng one behind the other, with the time and length of each.
    var blocks: Data
    var times: [UInt64]
    var lengths: [Int]
}

extension Questions {
    static let frames = NodeQuestion(
        "frames", "", ["id": "", "port": "", "received": "", "end": ""], by: .allButWorkers, on: .status
    ) {
        node, arguments in
        if arguments["end"] == "true", let id = UInt32(arguments["id"] ?? "") {
            node.agent.captures.end(id)
            return FramesAnswer(isReady: false, received: 0, lost: 0, blocks: Data(), times: [], lengths: [])
        }
        guard let id = UInt32(arguments["id"] ?? ""), let port = PortPath(arguments["port"] ?? ""),
            let batch = node.agent.captures.collect(
                id, at: port, received: Int(arguments["received"] ?? "") ?? 0, now: monotonicNanoseconds())
        else {
            throw APIError.unanswerable(
                """
                \(Captures.most.ofTenant) captures are already running for this tenant, or \(Captures.most.inAll) in \
                total: stop one
                """
            )
        }
        let blocks = batch.frames.map { Pcapng.packet($0.bytes, microseconds: $0.microseconds, isInbound: $0.isInward) }
        return FramesAnswer(
            isReady: node.agent.topology.mirrors[Captures.mirror(id, at: port, isInward: true)] != nil,
            received: batch.start + blocks.count,
            lost: batch.lost, blocks: blocks.reduce(into: Data()) { $0.append(contentsOf: $1) },
            times: batch.frames.map(\.microseconds), lengths: blocks.map(\.count))
    }
}

/// Collects a port's frames from all hosts, since a packet passes its whole path on the host where it came in.
struct CaptureSession {
    private let node: any NodeInterface
    private let port: PortPath
    private let id: UInt32
    private var received: [String: Int] = [:]
    private var lost: [String: UInt64] = [:]
    /// The hosts that didn't answer at the start.
    private(set) var silent: [String] = []

    static let interval = Duration.milliseconds(200)
    /// Rounds between two blocks of statistics. These also show whether the client is still there.
    private static let roundsOfReport = 5

    /// Returns when the hosts capture.
    init(_ port: PortPath, on node: any NodeInterface, isByOperator: Bool) async throws {
        try Questions.frames.peerAccess.check(node.replica.role(of: node.replica.id))
        id = .random(in: 0..<Mirror.operatorCaptureBit) | (isByOperator ? Mirror.operatorCaptureBit : 0)
        self.node = node
        self.port = port
        for _ in 0..<40 {
            let round = try await ask()
            silent = round.silent
            try await Task.sleep(for: Self.interval / 4)
            if round.answers.allSatisfy(\.answer.isReady) { return }
        }
    }

    /// - Parameter count: the frames after which it ends.
    mutating func run(count: Int, while goesOn: () -> Bool, _ send: (ByteBuffer) async throws -> Void) async throws {
        try await send(ByteBuffer(bytes: Pcapng.header(interface: "\(port)")))
        var left = count
        for round in 1... {
            guard left > 0, goesOn() else { break }
            let blocks = try await nextBlocks().prefix(left)
            left -= blocks.count
            if !blocks.isEmpty { try await send(blocks.reduce(into: ByteBuffer()) { $0.writeBytes($1) }) }
            if round % Self.roundsOfReport == 0 { try await send(statistics) }
            try await Task.sleep(for: Self.interval)
        }
        await end()
        try await send(statistics)
    }

    /// Frees the capture's place at once. Otherwise it stays taken until its lease ends.
    func end() async { _ = try? await ask(ending: true) }

    var lostFrames: UInt64 { lost.values.reduce(0, &+) }

    private var statistics: ByteBuffer {
        ByteBuffer(bytes: Pcapng.statistics(lost: lostFrames, microseconds: wallMilliseconds() * 1000))
    }

    private func ask(ending: Bool = false) async throws -> (
        answers: [(host: String, answer: FramesAnswer)], silent: [String]
    ) {
        try await Questions.frames.askAll(node) { [id, port, received] in
            ["id": "\(id)", "port": "\(port)", "received": "\(received[$0] ?? 0)", "end": ending ? "true" : nil]
        }
    }

    mutating func nextBlocks() async throws -> [Data] {
        var blocks: [(time: UInt64, bytes: Data)] = []
        for (host, answer) in try await ask().answers {
            received[host] = answer.received
            lost[host] = answer.lost
            var rest = answer.blocks
            for (time, length) in zip(answer.times, answer.lengths) where length > 0 {
                blocks.append((time, rest.prefix(length)))
                rest = rest.dropFirst(length)
            }
        }
        return blocks.sorted { $0.time < $1.time }.map(\.bytes)
    }
}
