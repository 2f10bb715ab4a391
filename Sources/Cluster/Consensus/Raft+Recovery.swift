// SPDX-License-Identifier: Apache-2.0

/// Recovery from a lost majority. One member replaces its log by a snapshot in which it is the only voter.
///
/// The snapshot begins a new *generation*: its term and index lie far beyond all that the former majority can reach. So the
/// other survivors install it even if their logs are longer, and never follow the former majority again.
extension Raft {
    /// The terms of one generation.
    package static let generationTerms: Term = 1 << 32
    /// The indexes that a recovery skips.
    private static let recoveryGap: LogIndex = 1_000_000

    /// The position and members of the snapshot for ``Input/recover(_:)``.
    ///
    /// - Parameter others: the highest term and the highest index that other members are known to have.
    package func recoveryPoint(after others: LogPosition) -> SnapshotInfo {
        let generation = max(term, others.term) / Self.generationTerms + 1
        let index = max(log.lastIndex, others.index) + (has(.recoversWithoutGap) ? 1 : Self.recoveryGap)
        return SnapshotInfo(
            position: LogPosition(term: generation * Self.generationTerms, index: index), members: Members(voters: [id])
        )
    }

    /// Whether the driver is installing a snapshot. No recovery can begin meanwhile.
    package var isInstallingSnapshot: Bool { isInstalling }

    mutating func recover(_ info: SnapshotInfo, _ effects: inout [Effect]) {
        precondition(!isInstalling && info.position.term > term, "the recovery point is outdated")
        becomeFollower(info.position.term, nil, &effects)
        (isInstalling, installer, incoming) = (true, nil, nil)
    }

    /// Whether this member has heard of a recovery whose snapshot it lacks. Its configuration is void, so it must not stand for
    /// election: the former majority could elect it in a term that deposes the new leader.
    var awaitsRecovery: Bool {
        term / Self.generationTerms > log.last.term / Self.generationTerms && !has(.campaignsInOldGeneration)
    }
}
