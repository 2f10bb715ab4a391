// SPDX-License-Identifier: Apache-2.0
import Consensus
import TLS
import Wire

/// The session and the serial numbers of the changes that this run submits.
struct Serials: Sendable {
    /// Session ids of this run, the current one last. A new one follows if the cluster has forgotten the session.
    private var clients: [UInt64]
    private let node: NodeID
    /// Whether the cluster has stored the session. Until then, each change may be the first one that it sees.
    private var isKnown = false
    private var next: UInt64 = 1
    /// Changes without an answer, in ascending order of serial.
    private var outstanding: [(serial: UInt64, answer: AnswerSlot)] = []

    init(of node: NodeID) {
        self.node = node
        clients = [Self.newClient(of: node)]
    }

    /// Never 0, which stands for no session.
    private static func newClient(of node: NodeID) -> UInt64 { node.sessionPrefix | Cryptography.randomID() >> 24 | 1 }

    /// Numbers a change; `nil` if too many are outstanding.
    mutating func begin(_ answer: AnswerSlot) -> Transaction.SessionID? {
        guard outstanding.count < StoreLimits.submissions else { return nil }
        defer { next += 1 }
        outstanding.append((next, answer))
        return .init(client: clients[clients.count - 1], serial: next, floor: isKnown ? outstanding[0].serial : 1)
    }

    /// Ends a change, so that later ones tell the cluster to forget its answer. Returns `nil` if it has ended before.
    @discardableResult
    mutating func end(_ serial: UInt64) -> AnswerSlot? {
        let at = outstanding.indices.partitionPoint { outstanding[$0].serial < serial }
        return at < outstanding.count && outstanding[at].serial == serial ? outstanding.remove(at: at).answer : nil
    }

    func isOwn(_ client: UInt64) -> Bool { clients.contains(client) }

    /// Notes whether the cluster knew the session of a change.
    mutating func note(_ client: UInt64, isExpired: Bool) {
        guard clients.last == client else { return }
        isKnown = !isExpired
        guard isExpired else { return }
        clients.append(Self.newClient(of: node))
        if clients.count > 8 { clients.removeFirst() }
    }
}
