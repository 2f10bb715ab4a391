// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import Log
import NIOCore
import Synchronization
import Topology
import Wire

/// A change of this node that waits for its answer. Once it has that, the loop drops it at its next tick.
struct Submission {
    var serial: UInt64
    var bytes: [UInt8]
    var answer: AnswerSlot
    var deadline: NIODeadline
    /// The time of the last attempt.
    var tried: NIODeadline?
    /// The number of times that it was sent to a leader.
    var tries = 0

    /// Fails it. A refusal promises that nothing changes, so it is for changes that no attempt can have put into a log.
    ///
    /// - Parameter isOfLastTry: whether the refusal is a leader's answer to the last attempt.
    func fail(_ refusal: StoreRefusal, isOfLastTry: Bool = false) {
        answer.fail(tries > (isOfLastTry ? 1 : 0) ? .unknownOutcome : refusal)
    }
}

extension Replica {
    /// Time without an answer after which a request goes to the leader again.
    static let patience = TimeAmount.milliseconds(1500)
    package static let usualTimeout = TimeAmount.seconds(5)

    /// Commits a change and waits until this node has applied it. If the leader fails meanwhile, the change is sent again. The
    /// session ensures that it takes effect only once.
    package func submit(
        _ operations: [Transaction.Operation], preconditions: [Transaction.Precondition] = [],
        caller: String? = nil, timeout: TimeAmount = usualTimeout
    ) async throws -> Outcome {
        var isRepeated = false
        while true {
            let (serial, slot, mustRing) = try post(operations, preconditions, timeout, caller)
            defer { forget(serial) }
            if mustRing {
                // Other tasks that are ready to submit join the same round.
                await Task.yield()
                ring()
            }
            let answer = try await slot.take()
            if isRepeated || !answer.needsNewSession { return answer.outcome }
            isRepeated = true
        }
    }

    private func ring() { if inbox.withLock({ $0.ring() }) { loop.execute { [self] in gather() } } }

    /// Puts a change into the ``inbox``. The caller has to ``forget(_:)`` its serial afterwards.
    private func post(
        _ operations: [Transaction.Operation], _ preconditions: [Transaction.Precondition], _ timeout: TimeAmount,
        _ caller: String? = nil
    ) throws -> (serial: UInt64, answer: AnswerSlot, mustRing: Bool) {
        let answer = AnswerSlot()
        guard let session = serials.withLock({ $0.begin(answer) }) else { throw StoreRefusal.busy }
        let transaction = makeTransaction(session, preconditions, operations, caller: caller)
        let bytes = transaction.encode()
        if Transaction.format(of: bytes) > Transaction.baseFormat, let refusal = Replica.refusal(of: transaction, state)
        {
            forget(session.serial)
            throw refusal
        }
        guard bytes.count <= StoreLimits.commandBytes else {
            forget(session.serial)
            throw StoreRefusal.refused(
                "the change has \(bytes.count) bytes, but the limit is \(StoreLimits.commandBytes)",
                "split it into smaller changes")
        }
        // No node can skip an entry, so one that can't be decoded would stop them all for good.
        do { _ = try Transaction(decoding: bytes) } catch {
            forget(session.serial)
            throw StoreRefusal.refused("the change has \(error)", "correct it")
        }
        let submission = Submission(serial: session.serial, bytes: bytes, answer: answer, deadline: .now() + timeout)
        return (session.serial, answer, inbox.withLock { $0.add(submission) })
    }

    /// Whether a session belongs to this run.
    func isOwn(_ client: UInt64) -> Bool { serials.withLock { $0.isOwn(client) } }

    private func forget(_ serial: UInt64) { _ = serials.withLock { $0.end(serial) } }

    // MARK: - Forwarding to the leader

    /// Sends a change to the leader, if there is one.
    func sendToLeader(_ serial: UInt64) {
        guard var submission = submissions[serial], let leader = raft.status.leader else { return }
        if submission.answer.isAnswered { return submissions[serial] = nil }
        submission.tried = .now()
        submission.tries += 1
        submissions[serial] = submission
        log.debug(
            "proposing a change",
            metadata: ["leader": "\(transport.name(of: leader))", "attempt": "\(submission.tries)"])
        if leader == raft.id {
            enqueue(submission.bytes, .local(serial))
        } else {
            transport.send(.proposal(number: serial, submission.bytes), to: leader, .bulk)
        }
    }

    /// Proposes another node's command. A command that this version can't decode would stop each of its nodes, so refuse it.
    func enqueue(remote bytes: [UInt8], _ node: NodeID, _ number: UInt64) {
        do throws(MalformedBytes) {
            let transaction = try Transaction(decoding: bytes)
            guard voters.contains(node) || withState({ Replica.mayPropose(transaction, by: node, $0) }) else {
                transport.warn("rejected a change that only voters may make", about: node)
                return transport.send(.refusal(number: number, .forbidden), to: node, .urgent)
            }
            if !voters.contains(node), withState({ $0.isWorker(node) }) {
                let (vetted, refusal) = vet(transaction, byWorker: node, state)
                guard let refusal else { return enqueue(vetted, .remote(node, number)) }
                return transport.send(.refusal(number: number, refusal), to: node, .urgent)
            }
        } catch {
            transport.warn("rejected a change that this version can't decode: \(error)", about: node)
            return transport.send(.refusal(number: number, .unsupportedCommand), to: node, .urgent)
        }
        enqueue(bytes, .remote(node, number))
    }

    func accepted(_ number: UInt64) { proposed[number] = nil }

    func refused(_ number: UInt64, _ refusal: Refusal) {
        if let origins = proposed.removeValue(forKey: number) { return refused(origins, refusal) }
        if let promise = transfers.removeValue(forKey: number) { return promise.fail(Replica.refusal(refusal)) }
        if readRequest?.number == number { abandonRead() }
    }

    func refused(_ origins: [Origin], _ refusal: Refusal) {
        for origin in origins {
            switch origin {
            case .remote(let node, let number): transport.send(.refusal(number: number, refusal), to: node, .urgent)
            case .local(let serial):
                guard var submission = submissions[serial] else { continue }
                switch refusal {
                case .busy where submission.tries == 1:
                    submissions[serial] = nil
                    submission.answer.fail(StoreRefusal.busy)
                case .unsupportedCommand, .forbidden:
                    submissions[serial] = nil
                    submission.fail(Replica.refusal(refusal), isOfLastTry: true)
                case .stopped where raft.status.leader == nil || raft.status.leader == raft.id:
                    submissions[serial] = nil
                    submission.fail(.stopped(stopReason ?? "it stopped"), isOfLastTry: true)
                default:
                    // This attempt didn't reach the log, but an earlier one may have.
                    submission.tried = .now() - Replica.patience + .milliseconds(100)
                    submissions[serial] = submission
                }
            }
        }
    }

    static func refusal(_ refusal: Refusal) -> StoreRefusal {
        switch refusal {
        case .notLeader: .noQuorum("this node isn't the leader")
        case .busy: .busy
        case .transferring: .refused("leadership is being transferred", "try again in a moment")
        case .changing: .changing
        case .noVoters: .refused("the cluster would have no voters", "keep at least one voter")
        case .notVoter:
            .refused(
                "it isn't a voter, or is already the leader", "choose another voter; selvage cluster list shows them")
        case .stopped: .stopped("it stopped")
        case .unsupportedCommand:
            .refused("a node's version doesn't support this change", "upgrade all nodes, then selvage cluster upgrade")
        case .forbidden:
            .refused("only voters may make this change", "use a voter instead: selvage cluster list shows them")
        }
    }

    /// Sends everything that waits to a new leader.
    func retrySubmissions() {
        for serial in submissions.keys.sorted() { sendToLeader(serial) }
        abandonRead()
        askForBarriers()
    }

    func tickSubmissions() {
        let now = NIODeadline.now()
        for (serial, submission) in submissions {
            if submission.answer.isAnswered {
                submissions[serial] = nil
            } else if now >= submission.deadline {
                submissions[serial] = nil
                submission.fail(.noQuorum(whyNoLeader))
            } else if submission.tried.map({ now - $0 > Replica.patience }) ?? false {
                sendToLeader(serial)
            }
        }
    }

    /// The reason for a missing leader, with the members that can't be reached.
    var whyNoLeader: String {
        let missing = raft.members.all.filter { $0 != raft.id && !transport.isConnected($0) }
        if missing.isEmpty { return raft.status.leader == nil ? "there is no leader" : "the leader does not respond" }
        let list = missing.map { id in
            "\(transport.name(of: id))\(transport.failure(of: id).map { " (\($0))" } ?? "")"
        }
        return "there is no leader; this node can't reach \(list.joined(separator: ", "))"
    }

    /// Answers on the thread that applied the entries, which saves a switch to the loop. Changes of the cluster and expired sessions are left
    /// out: the loop must process them before the answer. Returns whether there were none.
    func answerAtOnce(_ applied: [Applied]) -> Bool {
        var isComplete = !applied.contains { $0.changesCluster }
        var ready: [(slot: AnswerSlot, answer: ChangeResult)] = []
        serials.withLock { serials in
            for one in applied where !one.changesCluster {
                guard let session = one.session, serials.isOwn(session.client), let outcome = one.outcome else {
                    continue
                }
                if case .failed(.sessionExpired, _) = outcome {
                    isComplete = false
                    continue
                }
                serials.note(session.client, isExpired: false)
                if let slot = serials.end(session.serial) {
                    ready.append((slot, ChangeResult(outcome: outcome)))
                }
            }
        }
        for (slot, answer) in ready { slot.put(.success(answer)) }
        return isComplete
    }

    func answered(_ session: Transaction.SessionID, _ outcome: Outcome) {
        let isExpired = if case .failed(.sessionExpired, _) = outcome { true } else { false }
        serials.withLock { $0.note(session.client, isExpired: isExpired) }
        guard let submission = submissions.removeValue(forKey: session.serial) else { return }
        // An earlier try may have taken effect.
        submission.answer.put(
            .success(ChangeResult(outcome: outcome, needsNewSession: isExpired && submission.tries == 1)))
    }

    /// Fails everything that waits.
    func failWaiting(_ refusal: StoreRefusal) {
        for submission in submissions.values + inbox.withLock({ $0.take() }) {
            submission.fail(refusal)
        }
        abandonRead()
        for barrier in waitingBarriers + readable.map(\.barrier) {
            barrier.promise.fail(refusal)
        }
        for transfer in transfers.values { transfer.fail(refusal) }
        submissions.removeAll()
        waitingBarriers.removeAll()
        readable.removeAll()
        transfers.removeAll()
    }
}
