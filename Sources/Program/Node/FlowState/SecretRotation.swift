// SPDX-License-Identifier: Apache-2.0
import Consensus
import Store

/// Decides the steps by which the secret of flow state is made and replaced. A new secret is installed, becomes active
/// when all nodes have it, and its predecessor is deleted a while later.
///
/// Waiting is measured from when this node saw a record, so no clock shortens or prolongs it. All nodes follow the
/// rotation for that reason. Only the leader takes the steps.
package struct SecretRotation: Sendable {
    /// The leader's next action.
    package enum Step: Sendable, Equatable {
        case wait
        /// Ask all other nodes whether they have the secret with this fingerprint, and decide again.
        case ask(String)
        /// Make a secret, and store its record.
        case install
        /// Store this record, so that the secret encrypts.
        case activate(StateKeyRecord)
        case delete(UInt8)
    }

    /// Time for which a secret still decrypts after it was replaced, seconds.
    package static let retiringSeconds: Int64 = 120
    /// Time that a new secret waits for unreachable nodes, seconds. They fetch it when they are back.
    package static let patienceSeconds: Int64 = 30

    /// The records by number, with the uptime at which this node first saw each as it is.
    private var seen: [UInt8: (record: StateKeyRecord, uptime: Int64)] = [:]

    package init() {}

    /// - Parameters:
    ///   - own: fingerprints of the secrets that this node has.
    ///   - answers: of the other nodes that answered; `nil` if they weren't asked yet.
    package mutating func next(
        _ state: ClusterState, own: Set<String>, answers: [NodeID: Bool]?, now: Moment
    ) -> Step {
        seen = state.stateKeys.mapValues { record in
            seen[record.number].flatMap { $0.record == record ? $0 : nil } ?? (record, now.uptime)
        }
        func find(_ stage: StateKeyRecord.State) -> (record: StateKeyRecord, age: Int64)? {
            seen.values.first { $0.record.state == stage }.map { ($0.record, now.uptime - $0.uptime) }
        }
        func isAnswerOfAll(_ answer: Bool) -> Bool { answers?.values.count { $0 == answer } == state.nodes.count - 1 }

        if let (installed, age) = find(.installed) {
            let isLate = age > Self.patienceSeconds
            // The node that made the secret may be gone before others got it.
            guard own.contains(installed.fingerprint) else { return isLate ? .delete(installed.number) : .wait }
            guard isLate || isAnswerOfAll(true) else { return answers == nil ? .ask(installed.fingerprint) : .wait }
            // Keep the time of installation: a node that was removed after it may have the secret.
            var active = installed
            active.state = .active
            return .activate(active)
        }
        if let (old, age) = find(.retiring) { return age > Self.retiringSeconds ? .delete(old.number) : .wait }
        guard let active = find(.active)?.record else { return .install }
        if state.removed.values.contains(where: { $0.at >= active.since }) { return .install }
        if own.contains(active.fingerprint) { return .wait }
        // The secret is lost if no node has it. A node that doesn't answer may have it.
        guard answers != nil else { return .ask(active.fingerprint) }
        return isAnswerOfAll(false) ? .install : .wait
    }

    /// The record of a new secret; `nil` if no number is free. The first secret is active at once.
    package static func record(_ fingerprint: String, in state: ClusterState, now: Int64) -> StateKeyRecord? {
        // Numbers ascend to 255 before they are reused, so that late datagrams aren't decrypted with another secret.
        let highest = state.stateKeys.keys.max() ?? 0
        let first = highest < .max ? highest + 1 : 1
        guard let number = (first...UInt8.max).first(where: { state.stateKeys[$0] == nil }) else { return nil }
        // The secret is later than all removals so far, whatever the clocks showed at them.
        let since = state.removed.values.reduce(now) { max($0, $1.at + 1) }
        return StateKeyRecord(
            number: number, fingerprint: fingerprint, state: state.stateKeys.isEmpty ? .active : .installed,
            since: since)
    }
}
