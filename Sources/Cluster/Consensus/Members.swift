// SPDX-License-Identifier: Apache-2.0

/// The members of a cluster and their roles. While `outgoing` isn't empty, the configuration is *joint*: each decision needs a
/// majority of the voters in `list` and a majority of `outgoing` (Raft, section 6).
package struct Members: Hashable, Sendable {
    /// A member's part in the consensus.
    package enum Role: UInt8, Hashable, Sendable, CaseIterable {
        case voter
        /// Receives the log but doesn't vote.
        case learner
        /// A learner that becomes a voter as soon as it has caught up.
        case joining
    }
    /// Members in order of id.
    package private(set) var list: [Member]
    /// Voters of the previous configuration, in order of id; empty unless the configuration is joint.
    package var outgoing: [NodeID]

    /// A member and its role.
    package struct Member: Hashable, Sendable {
        package var id: NodeID
        package var role: Role

        package init(_ id: NodeID, _ role: Role) {
            self.id = id
            self.role = role
        }
    }

    /// Accepts members in any order. If an id appears twice, its last role counts.
    package init(_ members: [Member] = [], outgoing: [NodeID] = []) {
        var roles: [NodeID: Role] = [:]
        for member in members { roles[member.id] = member.role }
        list = roles.map { Member($0.key, $0.value) }.sorted { $0.id < $1.id }
        self.outgoing = outgoing.sorted()
    }

    package init(voters: [NodeID]) { self.init(voters.map { Member($0, .voter) }) }

    /// Whether two majorities are needed.
    package var isJoint: Bool { !outgoing.isEmpty }
    /// Voters in `list`: those of the new configuration if it is joint.
    package var voters: [NodeID] { list.filter { $0.role == .voter }.map(\.id) }
    /// All members that receive the log, outgoing voters included, in order of id.
    package var all: [NodeID] { Set(list.map(\.id)).union(outgoing).sorted() }

    /// The role of a member in `list`; `nil` if it isn't there, even if it is an outgoing voter.
    package func role(of id: NodeID) -> Role? { list.first { $0.id == id }?.role }

    /// Whether a member's vote counts.
    package func isVoter(_ id: NodeID) -> Bool { role(of: id) == .voter || outgoing.contains(id) }

    /// Sets the role of a member; `nil` removes it from `list`.
    package mutating func set(_ id: NodeID, _ role: Role?) {
        list.removeAll { $0.id == id }
        if let role { list.append(Member(id, role)) }
        list.sort { $0.id < $1.id }
    }

    // MARK: - Majorities

    /// Whether the members for which `isFor` holds form every majority that is needed.
    package func hasQuorum(_ isFor: (NodeID) -> Bool) -> Bool {
        Members.hasMajority(voters, isFor) && (outgoing.isEmpty || Members.hasMajority(outgoing, isFor))
    }

    /// Whether the members for which `isAgainst` holds make a quorum impossible.
    package func isLost(_ isAgainst: (NodeID) -> Bool) -> Bool {
        !hasQuorum { !isAgainst($0) }
    }

    private static func hasMajority(_ voters: [NodeID], _ isFor: (NodeID) -> Bool) -> Bool {
        // Without voters there is no majority: such a cluster must not elect a leader.
        !voters.isEmpty && voters.count(where: isFor) > voters.count / 2
    }

    /// The highest index that a quorum has reached. `match` gives the index of each member.
    package func committedIndex(_ match: (NodeID) -> LogIndex) -> LogIndex {
        let incoming = Members.majorityIndex(voters, match)
        return outgoing.isEmpty ? incoming : min(incoming, Members.majorityIndex(outgoing, match))
    }

    private static func majorityIndex(_ voters: [NodeID], _ match: (NodeID) -> LogIndex) -> LogIndex {
        guard !voters.isEmpty else { return 0 }
        return voters.map(match).sorted(by: >)[voters.count / 2]
    }
}
