// SPDX-License-Identifier: Apache-2.0
import Consensus

/// A leader's judgement of the other members. Answering heartbeats isn't enough: a member must also store entries, and
/// receive large packets. It is stepped once a second and counts these rounds.
struct MemberWatch {
    /// A member as the leader sees it in one round.
    struct Sighting {
        var id: NodeID
        var name: String
        var isVoter: Bool
        /// Whether it answers heartbeats.
        var isHeard: Bool
        var match: LogIndex
        /// Bytes of a snapshot that it has received.
        var snapshotBytes: UInt64 = 0
    }

    /// Consecutive rounds after which a member counts as down, as stuck, and as cut off from large packets.
    static let silentRounds = 5
    static let stuckRounds = 5
    static let unansweredRounds = 7

    private struct Record {
        var match: LogIndex = 0
        var snapshotBytes: UInt64 = 0
        var isVoter = true
        var silent = 0
        var stuck = 0
        var unanswered = 0
        /// The trouble that the member has reported itself.
        var own: Shortfall?
    }
    private var records: [NodeID: Record] = [:]
    /// The leader's last entry in the round before. A member that lacks it has had a second for it.
    private var due: LogIndex = 0

    /// - Parameter earlier: the findings of the previous leader. They hold until the members are heard.
    init(earlier: [Shortfall] = []) {
        for shortfall in earlier {
            records[shortfall.node] = shortfall.isDown ? Record(silent: Self.silentRounds) : Record(own: shortfall)
        }
    }

    /// Notes the answer to a ``MemberCheck``. A late one doesn't end a silence.
    mutating func answered(_ id: NodeID, own: Shortfall?) {
        if records[id]?.unanswered != 0 { records[id]?.silent = 0 }
        records[id]?.unanswered = 0
        records[id]?.own = own.map { Shortfall(node: id, cause: $0.cause, remedy: $0.remedy) }
    }

    /// Ends a round. Returns the voters that are down, and all members that answer but don't work.
    ///
    /// - Parameter last: the last entry of the leader's log.
    mutating func look(at members: [Sighting], last: LogIndex, leader: String) -> [Shortfall] {
        var next: [NodeID: Record] = [:]
        var found: [Shortfall] = []
        for member in members {
            let record = advance(records[member.id] ?? Record(), member)
            next[member.id] = record
            if let shortfall = Self.judge(record, member, leader: leader) { found.append(shortfall) }
        }
        records = next
        due = last
        return found
    }

    private func advance(_ old: Record, _ member: Sighting) -> Record {
        var record = Record(match: member.match, snapshotBytes: member.snapshotBytes, own: old.own)
        record.isVoter = member.isVoter
        guard member.isHeard else {
            record.silent = old.silent + 1
            return record
        }
        let hasMoved = member.match != old.match || member.snapshotBytes != old.snapshotBytes
        record.stuck = member.match < due && !hasMoved ? old.stuck + 1 : 0
        // Only voters are checked in every round.
        record.unanswered = member.isVoter ? old.unanswered + 1 : 0
        // A voter's disk may have failed while it was down, so it counts again only when it has answered a check.
        // A learner that has just been promoted proved its disk by catching up.
        if old.isVoter, old.silent >= Self.silentRounds, (1..<Self.unansweredRounds).contains(record.unanswered) {
            record.silent = old.silent
        }
        return record
    }

    private static func judge(_ record: Record, _ member: Sighting, leader: String) -> Shortfall? {
        let name = member.name
        if record.silent >= silentRounds {
            guard member.isVoter else { return nil }
            return Shortfall(
                node: member.id, isDown: true, cause: "\(name) is down",
                remedy:
                    "start the node of \(name), or let it reach \(leader); if it is gone for good: selvage cluster remove \(name)"
            )
        }
        if record.unanswered >= unansweredRounds { return unanswered(member.id, name: name, leader: leader) }
        if let own = record.own { return own }
        guard record.stuck >= stuckRounds else { return nil }
        return Shortfall(
            node: member.id, cause: "\(name) responds, but has stored none of the latest changes for \(record.stuck) s",
            remedy: "check its disk, and the MTU of the path to \(leader); selvage status --host \(name) may show more")
    }

    static func unanswered(_ id: NodeID, name: String, leader: String) -> Shortfall {
        Shortfall(
            node: id, cause: "heartbeats from \(leader) reach \(name), but large packets don't pass both ways",
            remedy: "check the MTU of both hosts and of the switches between them; selvage doctor tests it")
    }
}
