// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore
import Synchronization
import Topology

/// What a replica remembers between two looks at its disks, its leader and its members.
struct WatchState {
    static let round = TimeAmount.seconds(1)
    /// Rounds without a leader before an alarm. Elections and starts take fewer.
    static let leaderlessRounds = 5
    /// Rounds for which the findings of a leader hold.
    static let findingRounds = 4
    /// Rounds for which the only voter shows that its log was lost.
    static let lostLogRounds = 3600

    var due = NIODeadline.now()
    var log = DiskWatch()
    var state = DiskWatch()
    /// `nil` unless this node leads.
    var members: MemberWatch?
    /// The latest findings of the leader.
    var findings: [Shortfall] = []
    /// Rounds since the leader's last check.
    var unchecked = 0
    /// Those of them in which this node has been a voter of the same leader.
    var missedChecks = 0
    var leader: NodeID?
    /// Rounds since ``leader`` changed.
    var leaderRounds = 0
    /// The entry after which the only voter's log was lost, and the rounds left for its alarm.
    var lostLog: (after: LogIndex, rounds: Int)?
}

/// Raises the alarms of the consensus. Only the leader can judge the members, so it sends its findings to them.
extension Replica {
    private var name: String { transport.name(of: id) }

    func watchIfDue() {
        let now = NIODeadline.now()
        // The timer of an idle node fires once a round, a little early or late.
        guard now + TickClock.tick * 5 >= watch.due else { return }
        watch.due = now + WatchState.round
        watchDisks()
        watch.leaderRounds = watch.leader == raft.status.leader ? watch.leaderRounds + 1 : 0
        watch.leader = raft.status.leader
        watch.unchecked += 1
        watch.missedChecks = watch.leaderRounds > 0 && raft.members.isVoter(id) ? watch.missedChecks + 1 : 0
        if watch.unchecked > WatchState.findingRounds { watch.findings = [] }
        if raft.status.role == .leader {
            watchMembers()
        } else {
            watch.members = nil
        }
        showMembers()
        showLeader()
        if shortfalls.contains(where: { $0.node == id }) { measureLag() }
    }

    // MARK: - This node

    private func watchDisks() {
        watch.log.look(logWriter.thread.activity)
        watch.state.look(stateApplier.thread.activity)
        // Otherwise a voter's disk would fail unnoticed until the next change needs it.
        if watch.log.needsProbe, stopReason == nil, raft.members.isVoter(id) {
            logWriter.probe { [self] error in if let error { halt(error) } }
        }
        if case .unwritable? = watch.state.trouble { stateApplier.flushLater() }
        if stateApplier.isFlushPostponed.load(ordering: .relaxed) { stateApplier.flushLater() }
        let trouble = diskTrouble
        alarms.set(.slowDisk, trouble?.kind == .slowDisk ? trouble : nil)
        if let trouble, trouble.kind == .unwritable {
            alarms.raise(trouble)
        } else {
            alarms.clear(.unwritable)
        }
        watch.lostLog?.rounds -= 1
        alarms.set(.rollback, restoreAlarm ?? lostLogAlarm)
    }

    /// The alarm for a disk that takes no writes or hangs, as of the last round.
    var diskTrouble: Alarm? {
        let directory = configuration.directory
        switch watch.log.trouble ?? watch.state.trouble {
        case nil: return nil
        case .unwritable(let reason):
            return Alarm(
                .unwritable, "\(name) can't write to its disk: \(reason)",
                remedy:
                    "free space or inodes in \(directory), or mount it writable; the node then resumes automatically")
        case .hanging(let seconds):
            return Alarm(
                .slowDisk, "a write to the disk of \(name) hasn't returned for \(seconds) s",
                remedy: "check the disk of \(directory) (dmesg, iostat); the node resumes when the disk responds")
        }
    }

    private var restoreAlarm: Alarm? {
        guard raft.isRestored, stopReason == nil else { return nil }
        let cause =
            """
            the disk of \(name) is older than what it has acknowledged, so the node doesn't count toward the \
            quorum until it has caught up
            """
        if raft.status.leader != nil { return Alarm(.rollback, cause, remedy: "wait; it catches up automatically") }
        let missing = raft.unheardVoters.map(transport.name(of:)).joined(separator: ", ")
        return Alarm(
            .rollback, cause,
            remedy: "it needs a leader, or all other voters\(missing.isEmpty ? "" : ": start \(missing)"); "
                + "if they are lost for good: selvage cluster recover --lost NAMES")
    }

    private var lostLogAlarm: Alarm? {
        guard let lost = watch.lostLog, lost.rounds > 0 else { return nil }
        return Alarm(
            .rollback,
            "the log of \(name), the only voter, was damaged: any changes after entry \(lost.after) are lost",
            remedy: "check the disk, and apply your manifests again")
    }

    /// The reason why the cluster can't rely on this node.
    private var ownShortfall: Shortfall? {
        (diskTrouble ?? restoreAlarm).map { Shortfall(node: id, cause: $0.cause, remedy: $0.remedy) }
    }

    // MARK: - The members

    /// The leader's findings, with what this node knows better of itself.
    var shortfalls: [Shortfall] {
        var own = ownShortfall
        // A leader checks its voters in every round.
        if own == nil, let leader = raft.status.leader, leader != id, leader == watch.leader,
            watch.missedChecks >= MemberWatch.unansweredRounds
        {
            own = MemberWatch.unanswered(id, name: name, leader: transport.name(of: leader))
        }
        guard let own else { return watch.findings }
        return watch.findings.filter { $0.node != id } + [own]
    }

    private func watchMembers() {
        let sightings = raft.members.all.compactMap { member in
            raft.peer(member).map { known in
                MemberWatch.Sighting(
                    id: member, name: transport.name(of: member), isVoter: raft.members.isVoter(member),
                    isHeard: known.silence < 2 * configuration.options.electionTicks, match: known.match,
                    snapshotBytes: raft.snapshotBytes(sentTo: member))
            }
        }
        var members = watch.members ?? MemberWatch(earlier: watch.findings)
        let hadFindings = !watch.findings.isEmpty
        watch.findings =
            [ownShortfall].compactMap(\.self) + members.look(at: sightings, last: raft.last.index, leader: name)
        watch.members = members
        watch.unchecked = 0
        let request = MemberCheck.encode(watch.findings)
        for member in sightings where member.isHeard && (member.isVoter || hadFindings || !watch.findings.isEmpty) {
            check(member.id, request)
        }
        if diskTrouble != nil { handOver(among: sightings) }
    }

    private func check(_ member: NodeID, _ request: [UInt8]) {
        transport.request(member, method: MemberCheck.method, request, timeout: .seconds(5)).whenComplete { [self] in
            guard case .success(let bytes) = $0 else { return }
            watch.members?.answered(member, own: (try? MemberCheck.decode(bytes))?.first)
        }
    }

    func answerCheck(of node: NodeID, _ request: [UInt8]) -> [UInt8] {
        if node == raft.status.leader, let findings = try? MemberCheck.decode(request) {
            watch.findings = findings
            watch.unchecked = 0
            watch.missedChecks = 0
            showMembers()
        }
        return MemberCheck.encode([ownShortfall].compactMap(\.self))
    }

    /// A leader that can't write applies nothing, so it can't change members or finish rotations. It makes way if the other
    /// voters can do without it.
    private func handOver(among members: [MemberWatch.Sighting]) {
        let fit = members.filter { member in
            member.isVoter && member.isHeard && !watch.findings.contains { $0.node == member.id }
        }
        guard raft.members.hasQuorum({ voter in fit.contains { $0.id == voter } }),
            let best = fit.max(by: { $0.match < $1.match })
        else { return }
        let number = nextNumber
        nextNumber += 1
        step(.transfer(to: best.id, number: number))
    }

    private func showMembers() {
        let all = shortfalls
        // This node's own trouble has an alarm of its kind already.
        let lagging = all.filter { !$0.isDown && ($0.node != id || ownShortfall == nil) }
        alarms.set(
            .lagging, lagging.map { Alarm(.lagging, about: transport.name(of: $0.node), $0.cause, remedy: $0.remedy) })
        // A node that gets the leader's findings isn't down any more.
        let lost = all.filter { raft.members.voters.contains($0.node) && !($0.isDown && $0.node == id) }
        var reserve = raft.status.leader == nil ? nil : Self.reserveAlarm(lost, voters: raft.members.voters)
        if lost.allSatisfy(\.isDown) { reserve?.downHosts = lost.map { transport.name(of: $0.node) } }
        alarms.set(.reserve, reserve)
    }

    /// The alarm for voters that don't count. One or two voters promise no reserve.
    static func reserveAlarm(_ shortfalls: [Shortfall], voters: [NodeID]) -> Alarm? {
        let lost = shortfalls.filter { voters.contains($0.node) }
        guard voters.count >= 3, let first = lost.first else { return nil }
        let spare = voters.count - lost.count - (voters.count / 2 + 1)
        let outlook =
            spare > 0
            ? "only \(spare) more may fail"
            : spare == 0 ? "the next failure stops all changes" : "no changes are possible"
        return Alarm(
            .reserve,
            "\(voters.count - lost.count) of \(voters.count) voters are healthy, so \(outlook) "
                + "(\(lost.map(\.cause).joined(separator: "; ")))", remedy: first.remedy)
    }

    // MARK: - The leader

    private func showLeader() {
        guard raft.status.leader == nil, stopReason == nil, watch.leaderRounds >= WatchState.leaderlessRounds else {
            alarms.clear(.leader)
            return alarms.clear(.clone)
        }
        let refusals = raft.members.all.compactMap { transport.failure(of: $0)?.refusal }
        alarms.set(.clone, refusals.contains(.duplicateID) ? cloneAlarm : nil)
        alarms.set(.leader, refusals.contains(.removed) ? removedAlarm : leaderAlarm)
    }

    private var cloneAlarm: Alarm {
        Alarm(
            .clone, "another host runs as \(name), and the cluster refuses this one",
            remedy: "on the host that is the copy: systemctl disable --now selvage")
    }

    private var removedAlarm: Alarm {
        Alarm(
            .leader, "\(name) has no leader, because it was removed from the cluster",
            remedy: "empty \(configuration.directory), and let it join again")
    }

    private var leaderAlarm: Alarm {
        let cause = "\(name) has no leader, so it receives no changes"
        // Such voters may be a healthy majority, so a recovery would split the cluster.
        let old = withState { $0.nodes(without: Migration.format) }.filter { $0.id != id && $0.role == .voter }
        if !old.isEmpty {
            let names = old.map(\.name).joined(separator: ", ")
            return Alarm(
                .leader, "\(cause): the voters \(names) last ran a version that is too old",
                remedy: "install version \(configuration.program) on all hosts, and let them reach each other; "
                    + "or put the previous version back on \(name)")
        }
        let missing = raft.members.voters.filter { $0 != id && !transport.isConnected($0) }.map(transport.name(of:))
        if missing.isEmpty, let own = ownShortfall {
            return Alarm(.leader, "\(cause): \(own.cause)", remedy: own.remedy)
        }
        guard !missing.isEmpty else {
            return Alarm(
                .leader, "\(cause): the voters can't elect one, or can't reach this node at \(configuration.address)",
                remedy: "check that address and its firewall; selvage status on the voters shows their problems")
        }
        return Alarm(
            .leader, "\(cause): it can't reach the voters \(missing.joined(separator: ", "))",
            remedy: "start their nodes, or open TCP port \(configuration.listen.port) to them; "
                + "if a majority is lost for good: selvage cluster recover --lost NAMES, on a surviving voter")
    }
}
