// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore
import Synchronization

/// A read that waits until this node has applied everything that was committed before.
struct Barrier {
    var promise: EventLoopPromise<Void>
    var deadline: NIODeadline
    /// Whether a timeout makes the node count as lagging.
    var measuresLag = false
}

/// A request for the leader's commit index. Each costs a round of heartbeats, so barriers share them.
struct ReadRequest {
    let number: UInt64
    let sent = NIODeadline.now()
    /// Barriers that began before it was sent.
    let barriers: [Barrier]
}

extension Replica {
    /// Waits until this node has applied everything that was committed before the call. Later reads are then linearizable.
    package func barrier(timeout: TimeAmount = .seconds(5)) async throws {
        try await loop.flatSubmit { [self] in
            let promise = loop.makePromise(of: Void.self)
            if let stopReason {
                promise.fail(StoreRefusal.stopped(stopReason))
            } else {
                waitingBarriers.append(Barrier(promise: promise, deadline: .now() + timeout))
                askForBarriers()
            }
            return promise.futureResult
        }
        .get()
    }

    /// A ``barrier(timeout:)`` that fails as soon as this node has been without a leader for some time.
    package func barrier(leaderlessFor patience: TimeAmount) async throws {
        let timeout = try await loop.submit { [self] () -> TimeAmount in
            guard raft.status.leader == nil, stopReason == nil else { return .seconds(5) }
            let left = leaderSeen + patience - .now()
            guard left > .zero else { throw StoreRefusal.noQuorum(whyNoLeader) }
            return left
        }
        .get()
        try await barrier(timeout: timeout)
    }

    /// Waits until this node has applied every change that any node has acknowledged. For changes that are made from the local
    /// state. A leader usually has them already; only a ``barrier(timeout:)`` can tell a follower.
    ///
    /// A leader that was replaced without knowing it yet may still refuse a change by its old state. It can't commit one.
    package func catchUp() async throws {
        if acknowledgedElsewhere.load(ordering: .acquiring) > stateApplier.applied { try await barrier() }
    }

    /// Whether this node knows that it lacks changes of several seconds ago, or gets none any more. One may have revoked a key.
    package var isLagging: Bool { overdue.load(ordering: .acquiring) > stateApplier.applied }

    /// Finds out whether this node applies what the leader has committed.
    func measureLag() {
        guard stopReason == nil, raft.status.leader != nil else { return }
        waitingBarriers.append(Barrier(promise: loop.makePromise(), deadline: .now() + .seconds(3), measuresLag: true))
        askForBarriers()
    }

    /// Sends a request for the waiting barriers, if there is a leader and no request is under way.
    func askForBarriers() {
        guard readRequest == nil, !waitingBarriers.isEmpty, raft.status.leader != nil else { return }
        let number = nextNumber
        nextNumber += 1
        (readRequest, waitingBarriers) = (ReadRequest(number: number, barriers: waitingBarriers), [])
        step(.read(number: number))
    }

    /// Leaves the barriers of the request under way to the next one.
    func abandonRead() { if let request = readRequest.take() { waitingBarriers += request.barriers } }

    func isReadable(_ number: UInt64, _ index: LogIndex) {
        guard readRequest?.number == number, let request = readRequest.take() else { return }
        hasReaders.store(true, ordering: .sequentiallyConsistent)
        if stateApplier.applied >= index {
            for barrier in request.barriers { barrier.promise.succeed() }
        } else {
            readable += request.barriers.map { (index, $0) }
        }
        askForBarriers()
    }

    func answerBarriers(_ applied: LogIndex) {
        defer { if readable.isEmpty { hasReaders.store(false, ordering: .sequentiallyConsistent) } }
        readable.removeAll { waiting in
            guard waiting.index <= applied else { return false }
            waiting.barrier.promise.succeed()
            return true
        }
    }

    /// Fails late barriers, and repeats a request without an answer.
    func tickBarriers() {
        let now = NIODeadline.now()
        if let request = readRequest,
            now - request.sent > Replica.patience || request.barriers.contains(where: { now >= $0.deadline })
        {
            abandonRead()
        }
        readable.removeAll { waiting in
            guard now >= waiting.barrier.deadline else { return false }
            if waiting.barrier.measuresLag { overdue.store(waiting.index, ordering: .releasing) }
            waiting.barrier.promise.fail(StoreRefusal.noQuorum("this node hasn't received the latest changes yet"))
            return true
        }
        let late = waitingBarriers.filter { now >= $0.deadline }
        waitingBarriers.removeAll { now >= $0.deadline }
        for barrier in late { barrier.promise.fail(StoreRefusal.noQuorum(whyNoLeader)) }
        askForBarriers()
    }
}
