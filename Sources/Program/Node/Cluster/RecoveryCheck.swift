// SPDX-License-Identifier: Apache-2.0
import Consensus
import Store

/// What a node says about its log before a recovery.
struct LogStanding: Codable, Sendable {
    var term: UInt64
    var lastTerm: UInt64
    var lastIndex: UInt64
    var hasLeader: Bool

    var last: LogPosition { LogPosition(term: lastTerm, index: lastIndex) }
    /// A recovery counts on from these numbers.
    var isPlausible: Bool { max(term, lastIndex) < 1 << 52 }
}

/// Decides whether a recovery is needed, and loses no more than it must. Pure.
struct RecoveryCheck {
    let own: NodeRecord
    /// Sorted by name.
    let nodes: [NodeRecord]
    let members: Members
    let lost: Set<NodeID>
    /// The other nodes that respond at all.
    let responding: Set<NodeID>
    /// Includes this node's.
    let standings: [NodeID: LogStanding]

    private var survivors: [NodeRecord] { nodes.filter { !lost.contains($0.id) } }
    /// Survivors whose logs couldn't be compared.
    var uncompared: [NodeRecord] { survivors.filter { standings[$0.id] == nil } }
    /// Survivors with changes that this node lacks, the furthest first.
    var ahead: [NodeRecord] {
        survivors.filter { last(of: $0) > last(of: own) }.sorted { last(of: $0) > last(of: $1) }
    }

    /// The highest term and the highest index of any node.
    var latest: LogPosition {
        LogPosition(term: standings.values.map(\.term).max() ?? 0, index: standings.values.map(\.lastIndex).max() ?? 0)
    }

    /// Why only `--force` may start the recovery; `nil` if nothing speaks against it.
    var objection: StoreRefusal? {
        if let led = survivors.first(where: { standings[$0.id]?.hasLeader == true }) {
            return .refused(
                "\(led.name) has a leader, so the cluster needs no recovery",
                "remove lost nodes with selvage cluster remove")
        }
        if case let alive = nodes.filter({ lost.contains($0.id) && responding.contains($0.id) }), !alive.isEmpty {
            return .refused("these nodes respond: \(Self.list(alive))", "name only nodes that are gone for good")
        }
        // Such a voter may have a longer log, or may itself have been recovered just before it went off.
        if case let missing = uncompared.filter({ members.isVoter($0.id) }), !missing.isEmpty {
            return .refused(
                "these voters don't respond, and may have changes that \(own.name) lacks: \(Self.list(missing))",
                "start them, or add those that are gone for good to --lost; --force discards such changes")
        }
        if members.hasQuorum({ !lost.contains($0) }) {
            return .refused(
                "the other voters are a majority, and can continue without losing a change",
                "see selvage status for why they elect no leader")
        }
        guard !ahead.isEmpty else { return nil }
        return .refused(
            "these nodes have changes that \(own.name) lacks: \(Self.list(ahead))",
            ahead.first { $0.role == .voter }.map { "run this command on \($0.name)" }
                ?? "compare selvage export --stale there and here; --force discards those changes")
    }

    private func last(of node: NodeRecord) -> LogPosition { standings[node.id]?.last ?? .zero }

    private static func list(_ nodes: [NodeRecord]) -> String { nodes.map(\.name).joined(separator: ", ") }
}
