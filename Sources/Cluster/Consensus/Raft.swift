// SPDX-License-Identifier: Apache-2.0
import Wire

/// A member of the Raft consensus (Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm"). It turns
/// inputs into effects and knows no clock, disk or network. Equal inputs give equal effects on every machine, so tests can
/// repeat the run of a whole cluster from a seed.
///
/// It adds to the paper: pre-vote, check-quorum, leader stickiness, read-index reads, pipelined replication in parallel to the
/// leader's own disk, and snapshots in chunks. Members change by joint consensus; a configuration applies as soon as it is in
/// the log.
package struct Raft: Sendable {
    package let id: NodeID
    let options: RaftOptions
    private var random: SplitMix64

    // Durable state. Messages that depend on it wait until it is written.
    var term: Term
    var vote: NodeID?
    var log: RaftLog
    /// See ``HardState/isRestored``.
    package internal(set) var isRestored: Bool

    // Volatile state.
    var role = Status.Role.follower
    var leader: NodeID?
    /// Entries up to here are committed.
    package internal(set) var commit: LogIndex
    /// Entries up to here were handed to the state machine.
    var lastHandedToStateMachine: LogIndex
    /// Ticks since the election timer was reset; on a leader, since its last quorum check.
    var elapsed = 0
    private var electionTimeout = 0
    /// Elections that still use a short timeout, after the connection to the leader broke.
    var shortTimeoutsLeft = 0
    /// Votes received in the current election or pre-vote.
    var votes: [NodeID: Bool] = [:]
    /// Number of the write that makes this member's own vote durable.
    var ownVote: UInt64?
    /// The latest term in which this run has accepted entries. That term's leader knows what the log contains.
    var matchedTerm: Term?
    /// The last entry that is known to match that leader's log.
    var matchedIndex: LogIndex = 0
    /// The latest pre-vote of each member, kept while this one is restored and has no leader.
    var preVotes: [NodeID: (term: Term, last: LogPosition)] = [:]

    /// The nodes that may lead and vote besides the voters in the log; `nil` if all may. See `Raft+Workers.swift`.
    package var trustedVoters: Set<NodeID>?
    /// The workers whose term this run has adopted.
    var raisedTerm: Set<NodeID> = []

    // Disk. One write is in progress at a time. Changes made meanwhile form the next one, which groups them.
    /// Entries up to here are durable.
    package internal(set) var written: LogIndex
    /// `nil` unless a write is in progress.
    var stall: DiskStall?
    /// Bytes of entries that were appended since the last write began.
    var unwrittenBytes = 0
    private var writing: (number: UInt64, last: LogPosition)?
    private(set) var nextWrite: UInt64 = 1
    private var isHardDirty = false
    /// The first entry that wasn't passed to the disk yet.
    private var dirtyFrom: LogIndex?
    /// Messages that depend on data that isn't durable yet, each with the write that it waits for.
    private var held: [(after: UInt64, message: Message)] = []
    /// Limit of `held`, for disks that are full or hang. The oldest messages are dropped, as a network may do.
    private static let mostHeld = 4096

    // Leader state.
    var progress: [NodeID: Progress] = [:]
    var heartbeatElapsed = 0
    /// Number of the latest heartbeat round. An answer to it confirms the reads that were requested before that round.
    var round: UInt64 = 0
    var reads: [PendingRead] = []
    /// Commits of entries up to here are announced at once. Later ones wait for the next entries, or for the next tick.
    var urgent: LogIndex = 0
    /// Ticks since the last proposal.
    var proposalElapsed = Raft.quietProposalTicks
    /// Proposals that follow each other sooner form a series.
    static let quietProposalTicks = 2
    var transfer: (to: NodeID, number: UInt64, elapsed: Int)?
    /// Whether this leader entered the joint configuration itself; see ``Fault/staysJoint``.
    var enteredJoint = false

    // State of a member that receives a snapshot.
    var incoming: (info: SnapshotInfo, next: UInt64)?
    var isInstalling = false
    /// The sender of the snapshot that is being installed.
    var installer: NodeID?

    /// The status that ``Effect/changed(_:)`` reported last.
    private var reportedStatus: Status?

    /// A read that waits until a majority confirms that this member still leads.
    struct PendingRead: Sendable {
        /// The member that requested it: this one or a follower.
        var reader: NodeID
        var number: UInt64
        /// The index that must be applied before the read; `nil` until the leader has committed in its term.
        var index: LogIndex?
        /// The heartbeat round that a quorum must answer.
        var round: UInt64
    }

    /// Restores a member from its durable state.
    ///
    /// - Parameters:
    ///   - snapshot: the position before the first entry; `applied` is at least its index.
    ///   - entries: the log after that position, without gaps.
    ///   - applied: the last entry that the state machine has applied.
    ///   - seed: determines the random election timeouts.
    package init(
        id: NodeID, hard: HardState, snapshot: SnapshotInfo, entries: [Entry], applied: LogIndex,
        options: RaftOptions = RaftOptions(), seed: UInt64
    ) {
        self.id = id
        self.options = options
        random = SplitMix64(seed: seed ^ id.value)
        // A snapshot can reach the disk before its term does.
        term = max(hard.term, snapshot.position.term)
        vote = term == hard.term ? hard.vote : nil
        isRestored = hard.isRestored
        log = RaftLog(base: snapshot, entries: entries)
        precondition(applied >= snapshot.position.index && applied <= log.lastIndex, "the state is not of this log")
        commit = applied
        lastHandedToStateMachine = applied
        written = log.lastIndex
        drawTimeout()
        // Nobody else can be elected, so there is no reason to wait.
        if log.members.voters == [id], !log.members.isJoint { electionTimeout = 1 }
    }

    // MARK: - Queries

    package var status: Status { Status(role: role, term: term, leader: leader) }
    /// The members in force, including an uncommitted change.
    package var members: Members { log.members }
    /// The voters as of the last finished change. While another is under way, the cluster may still need a majority of them.
    package var settledVoters: [NodeID] {
        let committed = log.members(upTo: commit)
        return committed.isJoint ? committed.outgoing : committed.voters
    }
    package var last: LogPosition { log.last }
    /// The position before the first entry of the log. Earlier entries exist only in a snapshot.
    package var base: SnapshotInfo { log.base }
    /// The members as of a committed entry.
    package func members(at index: LogIndex) -> Members { log.members(upTo: index) }
    /// The term of an entry; `nil` if the log doesn't hold it.
    package func term(at index: LogIndex) -> Term? { log.term(at: index) }
    /// The entry at an index; `nil` if the log doesn't hold it.
    package func entry(at index: LogIndex) -> Entry? {
        index >= log.first && index <= log.lastIndex ? log[index] : nil
    }
    /// A leader's view of another member: the last index up to which the logs match, and ticks since the member was heard.
    package func peer(_ id: NodeID) -> (match: LogIndex, silence: Int)? {
        progress[id].map { ($0.match, $0.silence) }
    }
    /// Whether any member receives a snapshot from this one, or waits for it.
    package var isSendingSnapshots: Bool {
        progress.values.contains { if case .snapshot = $0.mode { true } else { false } }
    }
    /// Bytes of a snapshot that a member has received; 0 unless this leader sends it one.
    package func snapshotBytes(sentTo id: NodeID) -> UInt64 {
        guard case .snapshot(_, let next)? = progress[id]?.mode else { return 0 }
        return next
    }
    /// A description of the replication to a member, for operators.
    package func replication(to id: NodeID) -> String? {
        progress[id].map { known in
            let mode =
                switch known.mode {
                case .probe: "comparing logs"
                case .replicate: "replicating"
                case .snapshot(nil, _): "waiting for a snapshot"
                case .snapshot(let info?, let next):
                    "sending the snapshot of entry \(info.position.index), \(next) bytes so far"
                }
            return "\(mode), match \(known.match), next \(known.next)\(known.isWaiting ? ", waiting" : "")"
        }
    }
    /// Whether this member leads, and has entries that aren't durable here or not committed.
    package var isReplicating: Bool { role == .leader && min(commit, written) < log.lastIndex }
    /// Bytes of entries in flight to all members.
    package var inflightBytes: Int { progress.values.reduce(0) { $0 + $1.inflightBytes } }
    /// The latest hard state, which may not be durable yet.
    package var hardState: HardState { HardState(term: term, vote: vote, isRestored: isRestored) }

    func has(_ fault: Fault) -> Bool { !options.faults.isEmpty && options.faults.contains(fault) }

    // MARK: - Step

    /// Processes an input and appends the resulting effects.
    package mutating func step(_ input: Input, _ effects: inout [Effect]) {
        guard role != .stopped else { return refuseAll(input, &effects) }
        switch input {
        case .tick: tick(&effects)
        case .receive(let message): receive(message, &effects)
        case .lost(let peer): lost(peer)
        case .propose(let commands, let number): propose(commands, number, &effects)
        case .announce: announce(upTo: log.lastIndex, &effects)
        case .change(let members, let number): change(members, number, &effects)
        case .read(let number): read(number, &effects)
        case .transfer(let to, let number): beginTransfer(to, number, &effects)
        case .written(let number): wrote(number, &effects)
        case .opened(let info, let to): opened(info, to, &effects)
        case .chunk(let to, let position, let offset, let data, let isLast):
            sendChunk(to, position, offset, data, isLast, &effects)
        case .closed(let to): closed(to, &effects)
        case .installed(let info): installed(info, &effects)
        case .recover(let info): recover(info, &effects)
        case .compact(let index): compact(index, &effects)
        case .diskFailed: stop("the disk that holds the Raft log failed", &effects)
        case .halt(let reason): stop(reason, &effects)
        }
        settle(&effects)
    }

    private func refuseAll(_ input: Input, _ effects: inout [Effect]) {
        switch input {
        case .propose(_, let number), .change(_, let number), .read(let number), .transfer(_, let number):
            effects.append(.refused(number: number, .stopped))
        default: break
        }
    }

    /// Adds the effects that any input may lead to: the next write, entries to apply, and a changed status.
    private mutating func settle(_ effects: inout [Effect]) {
        guard role != .stopped else { return }
        beginWrite(&effects)
        // The state can be stored only as far as the log is, so entries normally wait for the disk.
        let ready = isDiskStalled ? commit : min(commit, written)
        // During an installation the state may already be newer than these entries.
        if ready > lastHandedToStateMachine, !isInstalling {
            effects.append(.apply(Array(log.slice(lastHandedToStateMachine + 1...ready))))
            lastHandedToStateMachine = ready
        }
        if status != reportedStatus {
            reportedStatus = status
            effects.append(.changed(status))
        }
    }

    mutating func stop(_ reason: String, _ effects: inout [Effect]) {
        if role == .leader { failReads(&effects) }
        role = .stopped
        leader = nil
        held.removeAll()
        effects.append(.changed(status))
        effects.append(.stop(reason))
    }

    // MARK: - Disk

    mutating func appendToLog(_ entries: [Entry]) {
        guard let first = entries.first else { return }
        log.append(entries)
        unwrittenBytes += entries.reduce(0) { $0 + $1.size }
        dirtyFrom = min(dirtyFrom ?? first.index, first.index)
    }

    mutating func truncateLog(from index: LogIndex) {
        log.truncate(from: index, keepsMembers: has(.keepsTakenBackMembers))
        written = min(written, index - 1)
        // The next write starts at their replacements, which also removes the old entries from the disk.
        if let dirty = dirtyFrom { dirtyFrom = min(dirty, index) }
    }

    mutating func setHard(term: Term, vote: NodeID?) {
        self.term = term
        self.vote = vote
        isHardDirty = true
    }

    private mutating func beginWrite(_ effects: inout [Effect]) {
        guard writing == nil, !isInstalling, isHardDirty || dirtyFrom != nil else { return }
        let from = dirtyFrom ?? log.lastIndex + 1
        let entries = from <= log.lastIndex ? Array(log.slice(from...log.lastIndex)) : []
        let hard = isHardDirty ? hardState : nil
        effects.append(.write(Write(number: nextWrite, hard: hard, entries: entries)))
        writing = (nextWrite, log.last)
        (stall, unwrittenBytes) = (DiskStall(), 0)
        nextWrite += 1
        isHardDirty = false
        dirtyFrom = nil
    }

    private mutating func wrote(_ number: UInt64, _ effects: inout [Effect]) {
        guard let write = writing, write.number == number else { return }
        (writing, stall) = (nil, nil)
        // Entries that were replaced during the write aren't durable: the write contained the old ones.
        let durable =
            has(.mistakesOldWrites)
            ? min(write.last.index, log.lastIndex) : min(write.last.index, (dirtyFrom ?? .max) - 1, log.lastIndex)
        if durable > written, has(.mistakesOldWrites) || log.term(at: durable) != nil { written = durable }
        for (after, message) in held where after <= number { effects.append(.send(message)) }
        held.removeAll { $0.after <= number }
        voteIsWritten(number, &effects)
        if role == .leader { advanceCommit(&effects) }
    }

    /// A snapshot replaced the log: discard pending writes of entries.
    mutating func forgetWrites() {
        if writing != nil { writing?.last = .zero }
        dirtyFrom = nil
    }

    /// Sends a message as soon as everything that it depends on is durable.
    mutating func sendDurable(_ message: Message, _ effects: inout [Effect]) {
        if held.count >= Raft.mostHeld { held.removeFirst(Raft.mostHeld / 2) }
        if isHardDirty || dirtyFrom != nil {
            held.append((nextWrite, message))
        } else if let write = writing {
            held.append((write.number, message))
        } else {
            effects.append(.send(message))
        }
    }

    // MARK: - Time

    /// Ticks until the next one that may have an effect. Valid only directly after a tick, and until any other input.
    package var quietTicks: Int {
        guard role == .leader else {
            return mayCampaign || leader != nil ? max(1, electionTimeout - elapsed) : options.electionTicks
        }
        if members.list.contains(where: { $0.role == .joining }) || progress.keys.contains(where: lacksCommit) {
            return 1
        }
        let transferEnd = transfer.map { options.electionTicks + 1 - $0.elapsed } ?? .max
        return max(1, min(options.heartbeatTicks - heartbeatElapsed, options.electionTicks - elapsed, transferEnd))
    }

    private mutating func tick(_ effects: inout [Effect]) {
        elapsed += 1
        stall?.ticks += 1
        if role == .leader { return tickLeader(&effects) }
        guard elapsed >= electionTimeout else { return }
        if mayCampaign {
            campaign(isPre: true, &effects)
        } else if !isInstalling {
            // A learner holds no election, but must not take a silent leader for a quorum.
            leader = nil
        }
    }

    /// Whether this member may start an election. A member that an uncommitted entry removes still may: its log may be the only
    /// one that the others can follow (dissertation, section 4.2.2).
    var mayCampaign: Bool {
        !isInstalling && !awaitsRecovery
            && (has(.resignsTooSoon) ? members.isVoter(id) : log.mayVote(id, since: commit))
    }

    mutating func drawTimeout() {
        elapsed = 0
        guard shortTimeoutsLeft > 0 else {
            electionTimeout = options.electionTicks + Int.random(in: 0..<options.electionTicks, using: &random)
            return
        }
        shortTimeoutsLeft -= 1
        electionTimeout =
            max(3, options.electionTicks / 32) + Int.random(in: 0..<max(2, options.electionTicks / 4), using: &random)
    }

    /// Handles a broken connection to the leader. Unless the leader is heard again, an election starts soon, at a random time
    /// on each member. This is always safe, since it is equivalent to time having passed.
    private mutating func lost(_ peer: NodeID) {
        guard role == .follower, leader == peer else { return }
        // Members that become candidates at the same time split the votes. So the next few timeouts are short, too.
        shortTimeoutsLeft = 4
        elapsed = max(elapsed, options.electionTicks)
        electionTimeout = elapsed + Int.random(in: 1...max(1, options.electionTicks / 8), using: &random)
    }

    /// Whether a leader was heard so recently that an election would only disrupt the cluster.
    var hasRecentLeader: Bool { role == .leader || (leader != nil && elapsed < options.electionTicks) }
}
