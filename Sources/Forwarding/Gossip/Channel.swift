// SPDX-License-Identifier: Apache-2.0
import DequeModule
import Wire

/// State of the channels to and from a peer.
package struct ChannelStatus: Sendable, Equatable {
    /// Datagrams with rows that were sent.
    package var sent: UInt64
    /// Sent datagrams that were acknowledged.
    package var acknowledged: UInt64
    /// Log entries that weren't sent yet.
    package var backlog: UInt64
    /// Datagrams from the peer that are missing now.
    package var missing: UInt64
    package var counts: ChannelCounts
    /// Last time a datagram from the peer arrived, nanoseconds; `nil`: never.
    package var heard: UInt64?
}

/// Counters of the channels to and from a peer.
package struct ChannelCounts: Sendable, Equatable {
    /// Datagrams with rows that arrived, without duplicates.
    package var received: UInt64 = 0
    /// Datagrams with rows that arrived again.
    package var duplicates: UInt64 = 0
    /// Requests for missing datagrams.
    package var asked: UInt64 = 0
    /// Datagrams sent again at the peer's request.
    package var resent: UInt64 = 0
    /// Times that unsent log entries were dropped because the peer didn't keep up.
    package var forgotten: UInt64 = 0
    /// Times that a comparison of tables was requested.
    package var compared: UInt64 = 0
    /// Time until datagrams with rows were acknowledged.
    package var acknowledged = DurationCounts()
}

/// The two channels between this node and a peer.
///
/// Datagrams with rows are numbered in each direction. The sender remembers only which log entries a datagram held. If it must
/// be sent again, its rows are encoded in their current version.
///
/// Nothing is queued for a silent peer: it compares tables when it returns.
struct Channel: Sendable {
    /// Log entries of a sent datagram.
    struct Sent: Sendable {
        var first: UInt64
        var count: UInt32
        var isPush: Bool
        /// Time of sending, nanoseconds.
        var at: UInt64
    }

    let id: PeerID

    // Sending.
    /// Number of the next datagram.
    private var next: UInt64 = 1
    /// First log entry that wasn't sent with a regular flush. Pushed entries are sent again with the flush.
    private(set) var cursor: UInt64
    /// Unacknowledged datagrams. The first has the number `acknowledged`.
    private var sent = Deque<Sent>()
    /// All datagrams with lower numbers were acknowledged.
    private var acknowledged: UInt64 = 1
    /// Time of the next heads frame if no rows are sent before.
    private var nextBeacon: UInt64 = 0
    private var beaconPause: UInt64

    // Receiving.
    /// Next number; `nil` before the first datagram since the peer's start.
    private var expected: UInt64?
    private var missing = NumberRanges()
    private var nextAsk: UInt64 = 0
    private var asks = 0
    /// Time by which the peer must get an acknowledgement; `nil`: it has it already.
    private var acknowledgeAt: UInt64?
    private var heard: UInt64?
    /// The peer's last sign of life outside this channel.
    private var contact: UInt64?
    private var isToCompare = false

    private var counts = ChannelCounts()

    init(_ id: PeerID, cursor: UInt64, _ options: ReplicatorOptions) {
        self.id = id
        self.cursor = cursor
        beaconPause = options.beacon
    }

    mutating func begin() {
        expected = nil
        missing = NumberRanges()
        asks = 0
        acknowledged = next
        sent.removeAll()
        nextBeacon = 0
    }

    func status(_ end: UInt64) -> ChannelStatus {
        ChannelStatus(
            sent: next - 1, acknowledged: acknowledged - 1, backlog: end - cursor, missing: missing.count,
            counts: counts, heard: heard)
    }

    /// Number of unacknowledged datagrams.
    var pending: Int { sent.count }
    /// All datagrams before this number have arrived.
    private var contiguous: UInt64 { missing.ranges.first?.lowerBound ?? expected ?? 0 }

    func hasAcknowledged(through entry: UInt64) -> Bool { cursor > entry && !sent.contains { $0.first <= entry } }

    mutating func noteContact(_ now: UInt64) { contact = now }

    func hears(_ now: UInt64, _ options: ReplicatorOptions) -> Bool {
        heard.map { now < $0 &+ options.silence } == true || contact.map { now < $0 &+ options.silence } == true
    }

    // MARK: - Sending

    /// Records a datagram that is about to be sent, and returns its number.
    mutating func note(_ entries: Range<UInt64>, isPush: Bool, _ now: UInt64, _ options: ReplicatorOptions) -> UInt64 {
        sent.append(Sent(first: entries.lowerBound, count: UInt32(entries.count), isPush: isPush, at: now))
        beaconPause = options.beacon
        nextBeacon = now &+ options.beacon
        next += 1
        return next - 1
    }

    mutating func flush(
        _ log: RowLog, _ now: UInt64, _ options: ReplicatorOptions, _ effects: inout [Replicator.Effect]
    ) {
        guard cursor < log.end else { return }
        // The log no longer has all entries for this peer: comparing tables replaces them.
        if cursor < log.first { forget(log.end) }
        guard hears(now, options) else { return }
        var datagrams = 0
        var start: UInt64?
        var held = 0
        var entry = cursor
        while entry < log.end, datagrams < options.datagramsPerFlush, sent.count < options.unacknowledged {
            if log.isShared(entry) {
                if start == nil { start = entry }
                held += 1
            }
            entry += 1
            if held == options.entriesPerDatagram || entry == log.end, let first = start {
                let number = note(first..<entry, isPush: false, now, options)
                effects.append(.rows(to: id, number: number, first..<entry, isPush: false))
                (start, held, datagrams) = (nil, 0, datagrams + 1)
            }
        }
        cursor = start ?? entry
    }

    /// Drops unacknowledged and unsent entries. It also skips a number: the peer misses it, asks for it and learns of the gap.
    private mutating func forget(_ end: UInt64) {
        cursor = end
        sent.removeAll()
        next += 1
        acknowledged = next
        counts.forgotten += 1
    }

    private mutating func acknowledge(before end: UInt64, _ now: UInt64, _ options: ReplicatorOptions) {
        guard end > acknowledged, end <= next else { return }
        for one in sent.prefix(Int(end - acknowledged)) { counts.acknowledged.add(now > one.at ? now - one.at : 0) }
        sent.removeFirst(Int(end - acknowledged))
        acknowledged = end
        if acknowledged == next { nextBeacon = now &+ options.idle }
    }

    /// Sends datagrams again that the peer misses.
    private mutating func send(
        again ranges: [Range<UInt64>], _ log: RowLog, _ options: ReplicatorOptions,
        _ effects: inout [Replicator.Effect]
    ) {
        var budget = options.datagramsPerFlush
        for range in ranges where range.lowerBound < next {
            for number in range.lowerBound..<min(range.upperBound, next) {
                guard budget > 0 else { return }
                if number >= acknowledged, case let one = sent[Int(number - acknowledged)], one.first >= log.first {
                    budget -= 1
                    counts.resent += 1
                    let entries = one.first..<one.first + UInt64(one.count)
                    effects.append(.rows(to: id, number: number, entries, isPush: one.isPush))
                } else {
                    // The log has dropped these entries. All before them are lost as well.
                    var end = max(acknowledged, number + 1)
                    while end < next, sent[Int(end - acknowledged)].first < log.first { end += 1 }
                    effects.append(.frame(to: id, .forgotten(before: end)))
                    return
                }
            }
        }
    }

    // MARK: - Receiving

    mutating func receive(_ number: UInt64, _ now: UInt64, _ options: ReplicatorOptions) -> Bool {
        guard number < .max else { return false }
        heard = now
        if acknowledgeAt == nil { acknowledgeAt = now &+ options.acknowledge }
        guard let expected else {
            // Everything before the peer's first datagram comes by comparing tables.
            expected = number + 1
            isToCompare = true
            counts.received += 1
            return true
        }
        if number >= expected {
            miss(expected..<number, now, options)
            self.expected = number + 1
        } else if missing.remove(number) {
            asks = 0
        } else {
            counts.duplicates += 1
            return false
        }
        counts.received += 1
        return true
    }

    /// Notes missing numbers. They are requested after a short wait for reordered datagrams.
    private mutating func miss(_ numbers: Range<UInt64>, _ now: UInt64, _ options: ReplicatorOptions) {
        if numbers.isEmpty { return }
        nextAsk = missing.isEmpty ? now &+ options.reorder : min(nextAsk, now &+ options.reorder)
        if missing.isEmpty { asks = 0 }
        missing.append(numbers)
    }

    mutating func receive(
        _ frame: GossipFrame, _ log: RowLog, _ now: UInt64, _ options: ReplicatorOptions
    ) -> [Replicator.Effect] {
        var effects: [Replicator.Effect] = []
        heard = now
        switch frame {
        case .heads(let sent, let received, let isAsking):
            acknowledge(before: received, now, options)
            if let expected {
                if sent >= expected, sent < .max {
                    miss(expected..<sent + 1, now, options)
                    self.expected = sent + 1
                }
            } else if sent < .max {
                expected = sent + 1
                isToCompare = true
            }
            if isAsking { acknowledgeAt = now }
        case .missing(let ranges): send(again: ranges, log, options, &effects)
        case .forgotten(let end):
            guard let expected else { break }
            if missing.remove(upTo: end) { isToCompare = true }
            if end > expected {
                self.expected = end
                isToCompare = true
            }
            acknowledgeAt = now
        case .rows, .wanted, .unknown, .found, .membership, .clock, .publish, .published: break
        }
        compareIfDue(&effects)
        return effects
    }

    private mutating func compareIfDue(_ effects: inout [Replicator.Effect]) {
        guard isToCompare else { return }
        isToCompare = false
        counts.compared += 1
        effects.append(.compare(id))
    }

    // MARK: - Time

    mutating func tick(_ now: UInt64, _ options: ReplicatorOptions, _ effects: inout [Replicator.Effect]) {
        compareIfDue(&effects)
        if !missing.isEmpty, now >= nextAsk { ask(now, options, &effects) }
        let isDue = now >= nextBeacon
        guard isDue || acknowledgeAt.map({ now >= $0 }) ?? false else { return }
        let isUnheard = acknowledged < next
        // A node that has just started sends no rows until it hears the peer, so it asks until it does.
        let isNew = heard == nil
        effects.append(
            .frame(to: id, .heads(sent: next - 1, received: contiguous, asks: (isUnheard || isNew) && isDue)))
        acknowledgeAt = nil
        guard isDue else { return }
        beaconPause = isNew || isUnheard && hears(now, options) ? min(beaconPause * 3, options.idle) : options.idle
        nextBeacon = now &+ beaconPause
    }

    private mutating func ask(_ now: UInt64, _ options: ReplicatorOptions, _ effects: inout [Replicator.Effect]) {
        guard asks < options.asks else {
            // Requests don't help: the sender is overloaded or gone.
            _ = missing.remove(upTo: .max)
            asks = 0
            counts.compared += 1
            effects.append(.compare(id))
            return
        }
        effects.append(.frame(to: id, .missing(Array(missing.ranges.prefix(GossipFrame.rangesAtMost)))))
        counts.asked += 1
        nextAsk = now &+ options.askAgain << UInt64(asks)
        asks += 1
    }

    var nextDue: UInt64 {
        var due = isToCompare ? 0 : nextBeacon
        if let acknowledgeAt { due = min(due, acknowledgeAt) }
        if !missing.isEmpty { due = min(due, nextAsk) }
        return due
    }
}
