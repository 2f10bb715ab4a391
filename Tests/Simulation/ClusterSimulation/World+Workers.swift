// SPDX-License-Identifier: Apache-2.0
import Consensus
import TestSupport

/// Workers are restricted, and one of them is hostile: it sends messages of every type, also after the other faults have ended.
/// The operator keeps promoting and demoting the other members, which must still find each other.
extension World {
    /// A learner that is never promoted, and runs no ``Raft``.
    static let hostileWorker = NodeID(1000)

    /// The voters that a node has learned from its applied state, or from a voter that was further ahead.
    struct Roster {
        var index: LogIndex
        var voters: Set<NodeID>
    }

    func roster(of node: SimulatedNode) -> Roster {
        if let adopted = node.adoptedRoster, adopted.index > node.applied { return adopted }
        let members = node.raft?.members(at: node.applied).list ?? []
        return Roster(index: node.applied, voters: Set(members.filter { $0.role != .learner }.map(\.id)))
    }

    /// Does what a node's replica and its roster controller do. Any voter can prove that it is one.
    func followRoster(_ node: SimulatedNode) {
        guard hasWorkers, node.raft != nil else { return }
        if node.raft?.status.leader == nil, Int.random(in: 0..<20, using: &workerRandom) == 0 {
            for other in nodes.values.sorted(by: { $0.id < $1.id }) where other.raft != nil {
                guard cuts.isDisjoint(with: [Cut(from: node.id, to: other.id), Cut(from: other.id, to: node.id)]),
                    other.raft?.members.isVoter(other.id) == true
                else { continue }
                let (own, theirs) = (roster(of: node), roster(of: other))
                if theirs.index > own.index {
                    if theirs.voters != own.voters { count("roster adopted") }
                    node.adoptedRoster = theirs
                } else if !own.voters.contains(other.id) {
                    node.adoptedRoster = Roster(index: own.index + 1, voters: own.voters.union([other.id]))
                }
            }
        }
        let voters = roster(of: node).voters
        node.raft?.trustedVoters = voters
    }

    func forge() {
        schedule(.forge, in: UInt64.random(in: 1_000...30_000, using: &workerRandom))
        let running = nodes.values.filter { $0.raft != nil && $0.pausedUntil <= now }.sorted { $0.id < $1.id }
        guard let node = running.randomElement(using: &workerRandom), let raft = node.raft else { return }
        let term = raft.status.term
        let forged = pick([max(term, 1) - 1, term, term, term + 1, term + 7, term + (1 << 40)])
        let body = forgedBody(after: raft.last)
        count("forged message")
        node.step(.receive(Message(from: Self.hostileWorker, to: node.id, term: forged, body: body)), self)
        guard let after = node.raft else { return }
        if after.status.leader == Self.hostileWorker || after.hardState.vote == Self.hostileWorker {
            invariants.fail("\(node.id) follows or elects a worker, after \(body)")
        } else if after.last != raft.last || after.commit != raft.commit {
            invariants.fail("a worker has changed the log of \(node.id), by \(body)")
        } else if after.status.term != term {
            if node.lifeOfForgedTerm == node.life {
                invariants.fail("a worker has raised the term of \(node.id) twice")
            }
            node.lifeOfForgedTerm = node.life
            lastForgedElection = now
        }
    }

    private func pick<Value>(_ values: [Value]) -> Value {
        values[Int.random(in: values.indices, using: &workerRandom)]
    }

    private func forgedBody(after last: LogPosition) -> Message.Body {
        let number = pick([0, 1, last.index / 2, last.index, last.index + 1, UInt64.max])
        let ahead = LogPosition(term: last.term + 1, index: last.index + 1)
        let takeover = Members(voters: [Self.hostileWorker])
        return pick([
            .preVote(last: ahead), .preVoteAnswer(granted: true), .vote(last: ahead, isForced: true),
            .voteAnswer(granted: true),
            .append(
                previous: last, entries: [Entry(term: ahead.term, index: ahead.index, content: .members(takeover))],
                commit: ahead.index),
            .heartbeat(commit: last.index, round: number),
            .chunk(SnapshotInfo(position: ahead, members: takeover), offset: 0, data: [], isLast: false),
            .readAnswer(number, 0), .campaign, .appended(number), .received(number, commit: pick([0, number])),
            .refused(previous: number, hint: pick([.zero, last, LogPosition(term: .max, index: .max)])),
            .heartbeatAnswer(round: number), .chunkAnswer(last, next: number), .read(number),
        ])
    }
}
