// SPDX-License-Identifier: Apache-2.0
import Consensus
import Wire

/// Outcomes of clients' transactions, kept until the client confirms them. So a retried transaction is applied only once.
struct SessionTable: Sendable {
    struct Session: Sendable {
        /// The client has received all answers to serials below this one.
        var floor: UInt64 = 0
        /// In ascending order of serial, each with its row's share of the digest.
        var answers: [(serial: UInt64, outcome: Outcome, hash: StateDigest)] = []
        /// The last log entry that used the session.
        var used: LogIndex = 0
        /// The share of the session's own row in the digest.
        var hash = StateDigest()

        /// Index of the answer to `serial`, or the index at which to insert it.
        func place(of serial: UInt64) -> Int { answers.indices.partitionPoint { answers[$0].serial < serial } }

        /// Keeps an answer, and drops those that the client has confirmed.
        mutating func note(
            _ outcome: Outcome, of id: Transaction.SessionID, at index: LogIndex, _ sum: inout StateDigest
        ) {
            (floor, used) = (max(floor, id.floor), index)
            sum.subtract(hash)
            hash = StateDigest(of: ClusterState.row(id.client, floor: floor, used: used), named: .session(id.client))
            sum.add(hash)
            let confirmed = place(of: floor)
            for index in 0..<confirmed { sum.subtract(answers[index].hash) }
            if confirmed > 0 { answers.removeFirst(confirmed) }
            let hash = StateDigest(
                of: ClusterState.row(id.client, id.serial, outcome), named: .answer(id.client, id.serial))
            answers.insert((id.serial, outcome, hash), at: place(of: id.serial))
            sum.add(hash)
        }
    }

    /// Maximum number of sessions. The least recently used session is dropped first.
    static let limit = 1024
    var clients: [UInt64: Session] = [:]

    enum Finding {
        case new
        case answered(Outcome)
        case expired
    }

    func find(_ id: Transaction.SessionID) -> Finding {
        guard id.client != 0 else { return .new }
        guard let session = clients[id.client] else {
            // Only a client's first transactions create a session. A client whose session was dropped must not repeat a change.
            return id.floor <= 1 ? .new : .expired
        }
        let at = session.place(of: id.serial)
        if at < session.answers.count, session.answers[at].serial == id.serial {
            return .answered(session.answers[at].outcome)
        }
        return id.serial < session.floor ? .expired : .new
    }

    /// Keeps an answer until its client confirms it. Returns the client whose session was dropped to make room.
    mutating func note(_ outcome: Outcome, of id: Transaction.SessionID, at index: LogIndex, _ sum: inout StateDigest)
        -> UInt64?
    {
        guard id.client != 0 else { return nil }
        clients[id.client, default: Session()].note(outcome, of: id, at: index, &sum)
        guard clients.count > SessionTable.limit,
            let (client, oldest) = clients.min(by: { ($0.value.used, $0.key) < ($1.value.used, $1.key) })
        else { return nil }
        for answer in oldest.answers { sum.subtract(answer.hash) }
        sum.subtract(oldest.hash)
        clients[client] = nil
        return client
    }

    func answerKeys(of client: UInt64) -> [RowKey] { clients[client]?.answers.map { .answer(client, $0.serial) } ?? [] }

    /// Returns the recorded answer, or `nil` if there is none.
    func answer(_ client: UInt64, _ serial: UInt64) -> Outcome? {
        guard let session = clients[client] else { return nil }
        let at = session.place(of: serial)
        return at < session.answers.count && session.answers[at].serial == serial ? session.answers[at].outcome : nil
    }
}
