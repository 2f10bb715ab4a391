// SPDX-License-Identifier: Apache-2.0

/// Finds out whether datagrams pass between this node and one peer, and decides when they go over TLS as well. That begins at
/// the first doubt, because it does no harm. A ``Fault`` takes seconds of evidence.
///
/// It has no clock and no I/O. Times are monotonic nanoseconds.
package struct DatagramWatch: Sendable {
    /// The state of a node's reception of a peer's datagrams.
    package enum Reception: UInt8, Sendable {
        case good = 0
        /// Some are overdue.
        case doubtful = 1
        /// None has come for seconds, while the peer answered over TLS.
        case missing = 2
    }

    /// A lasting failure.
    package enum Fault: Sendable, Equatable {
        /// The peer answers over TLS, but its datagrams don't arrive.
        case inbound
        /// The peer reports that of this node's datagrams.
        case outbound
        /// Nothing comes from the peer in either way.
        case silent
    }

    private static let millisecond: UInt64 = 1_000_000
    /// Silence that raises a doubt. An idle peer sends once a second.
    private static let overdue = 1500 * millisecond
    /// The same while the peer owes an acknowledgement.
    private static let overdueAcknowledgement = 200 * millisecond
    /// Time for which a doubt, a peer's report or an answer counts. Each is renewed once a second.
    private static let memory = 2500 * millisecond
    /// Time of answers without datagrams that makes a fault.
    private static let evidence = 3000 * millisecond
    /// Time without anything that makes a fault.
    package static let silence = 6000 * millisecond

    private let began: UInt64
    private var lastDatagram: UInt64?
    private var acknowledged: UInt64 = 0
    /// Since when the peer owes an acknowledgement and has sent none.
    private var owedSince: UInt64?
    private var doubtedUntil: UInt64 = 0
    /// The peer's last report, and the time until which it counts.
    private var reported = (reception: Reception.good, until: UInt64(0))
    /// First answer over TLS of an unbroken series since the last datagram.
    private var firstAnswer: UInt64?
    private var lastAnswer: UInt64?

    package init(now: UInt64) { began = now }

    package mutating func noteDatagram(now: UInt64) {
        lastDatagram = now
        firstAnswer = nil
    }

    /// Records that the peer answered or asked over TLS.
    package mutating func noteAnswer(now: UInt64) {
        if firstAnswer == nil || !isRecent(lastAnswer, now) { firstAnswer = now }
        lastAnswer = now
    }

    /// Records how the peer gets this node's datagrams.
    package mutating func noteReport(_ reception: Reception, now: UInt64) {
        if reception != .good { reported = (reception, now + Self.memory) }
    }

    /// Looks for overdue datagrams, given the numbers of those that were sent to the peer and that it has acknowledged.
    package mutating func check(sent: UInt64, acknowledged: UInt64, now: UInt64) {
        if acknowledged != self.acknowledged || acknowledged >= sent { owedSince = nil }
        if acknowledged < sent { owedSince = owedSince ?? now }
        self.acknowledged = acknowledged
        let quietSince = lastDatagram ?? began
        let isOwing = owedSince.map { now >= max($0, quietSince) + Self.overdueAcknowledgement } ?? false
        if isOwing || now >= quietSince + Self.overdue { doubtedUntil = now + Self.memory }
    }

    package func reception(now: UInt64) -> Reception {
        if let firstAnswer, let lastAnswer, isRecent(lastAnswer, now), lastAnswer >= firstAnswer + Self.evidence {
            return .missing
        }
        return now < doubtedUntil ? .doubtful : .good
    }

    /// Whether datagrams to the peer go over TLS as well.
    package func usesStream(now: UInt64) -> Bool { now < doubtedUntil || now < reported.until }

    /// Whether the peer's node runs and reaches this one, in either way.
    package func isAnswering(now: UInt64) -> Bool { isRecent(lastDatagram, now) || isRecent(lastAnswer, now) }

    package func fault(now: UInt64) -> Fault? {
        if reception(now: now) == .missing { return .inbound }
        if reported.reception == .missing, now < reported.until { return .outbound }
        return now >= max(lastDatagram ?? began, lastAnswer ?? began) + Self.silence ? .silent : nil
    }

    private func isRecent(_ time: UInt64?, _ now: UInt64) -> Bool { time.map { now < $0 + Self.memory } ?? false }
}
