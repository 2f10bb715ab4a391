// SPDX-License-Identifier: Apache-2.0
import Consensus
import Founding
import Store
import TLS

/// Decides the steps by which a new authority replaces the old one. First all nodes trust the new authority, and clients
/// get their grace time. Then it signs. The old one is deleted when no node has a certificate from it. A node that is
/// down delays this until it returns or is removed.
///
/// All nodes follow the rotation, so that a new leader knows how long it has lasted. Only the leader takes the steps.
package struct AuthorityRotation: Sendable {
    /// A node's report on the new authority.
    package struct Answer: Sendable {
        package var trusts: Bool
        package var hasKey: Bool

        package init(trusts: Bool, hasKey: Bool) {
            self.trusts = trusts
            self.hasKey = hasKey
        }
    }

    /// The leader's next action.
    package enum Step: Sendable, Equatable {
        case wait
        /// Get the answers of all nodes about this fingerprint, and decide again.
        case ask(String)
        /// Store this record, so that the authority signs.
        case activate(AuthorityRecord)
        case delete(String)
    }

    /// The least that is left of a grace time when a node starts, seconds. Its clock may be ahead.
    package static let leastGraceSeconds: Int64 = 3600

    /// The end of the old authority, and when this node first saw it.
    private var seen: (end: Int64, at: Moment)?

    package init() {}

    /// - Parameter answers: of the nodes that answered, this one included; `nil` if they weren't asked yet.
    package mutating func next(_ state: ClusterState, answers: [NodeID: Answer]?, now: Moment) throws -> Step {
        guard let active = state.activeAuthority else { return .wait }
        guard var new = state.authorities.values.first(where: { $0.state == .trusted }) else {
            guard let old = state.authorities.values.first(where: { $0.state == .retiring }),
                state.nodes.values.allSatisfy({ $0.certificate.authority == active.fingerprint })
            else { return .wait }
            return .delete(old.fingerprint)
        }
        guard try isGraceOver(of: active, before: new, now) else { return .wait }
        guard let answers else { return .ask(new.fingerprint) }
        // A node that doesn't trust it could no longer connect to those that use it, and would never learn of it.
        // Voters also need its key, because they sign.
        let areReady = state.nodes.values.allSatisfy { node in
            answers[node.id].map { $0.trusts && ($0.hasKey || node.role != .voter) } ?? false
        }
        new.state = .active
        return areReady ? .activate(new) : .wait
    }

    /// The end of an authority whose successor was made at `creation`, in seconds since the Unix epoch. Without a grace
    /// time it isn't after `creation`, so that no clock can delay the rotation.
    package static func end(of old: AuthorityRecord, graceDays: Int, creation: Int64, now: Int64) throws -> Int64 {
        // Nodes need time to renew their certificates before the old authority expires.
        let latest = try Certificate(pem: old.certificate).notAfter - 86_400
        return min(old.notAfter, latest, graceDays == 0 ? min(now, creation) : now + Int64(graceDays) * 86_400)
    }

    /// A rotation can't be undone, so a jump of the clocks must not cut the grace time short. Nor may it last for ever.
    private mutating func isGraceOver(of old: AuthorityRecord, before new: AuthorityRecord, _ now: Moment) throws
        -> Bool
    {
        let grace = old.notAfter - Founding.creation(of: try Certificate(pem: new.certificate))
        // Rotations that version 0.2 began have set no end.
        guard grace > 0, try old.notAfter < Certificate(pem: old.certificate).notAfter else { return true }
        let first = seen.flatMap { $0.end == old.notAfter ? $0.at : nil } ?? now
        seen = (old.notAfter, first)
        let waited = now.uptime - first.uptime
        let left = max(old.notAfter - first.time, Self.leastGraceSeconds)
        return waited >= grace || (waited >= left && now.time >= old.notAfter)
    }
}
