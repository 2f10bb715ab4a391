// SPDX-License-Identifier: Apache-2.0

/// Replication of rows from one node to the others. It knows where rows are, but not their contents. It has no clock and no
/// I/O: inputs are passed in, effects are returned.
///
/// Each pair of nodes has a numbered channel in each direction. A datagram holds the rows of a range of the sender's log.
/// Missing datagrams are requested within milliseconds, and sent again with the rows' current version. Some rows are pushed to
/// a few peers first.
///
/// Nothing is queued for a peer that is silent for long or restarts: it compares tables instead (``Effect/compare(_:)``).
///
/// Each node sends to each other one, so the number of datagrams limits the cluster's size. The design is for 3 to 64 hosts.
/// With 1,000 hosts and 10,000 new connections a second, each host would send and receive 14,000 datagrams a second. Larger
/// clusters would have to relay rows through some of their hosts.
package struct Replicator: Sendable {
    /// Action for the caller.
    package enum Effect: Sendable, Equatable {
        /// Send the rows of these log entries in a datagram with this number. Include rows that aren't for all hosts only if
        /// `isPush`.
        case rows(to: PeerID, number: UInt64, Range<UInt64>, isPush: Bool)
        case frame(to: PeerID, GossipFrame)
        /// Compare tables with a peer, because some of its rows are lost for good.
        case compare(PeerID)
    }

    private let baseOptions: ReplicatorOptions
    /// Options adjusted to the number of peers.
    private var options: ReplicatorOptions
    private var log: RowLog
    private var peers: [Channel] = []
    private var places: [PeerID: Int] = [:]
    /// Time before which no channel has work, nanoseconds. The first work may be later.
    private var due: UInt64 = 0
    /// Whether some peer may lack log entries.
    private var hasUnsent = false

    package init(options: ReplicatorOptions = ReplicatorOptions()) {
        baseOptions = options
        self.options = options
        log = RowLog(limit: options.entries)
    }

    // MARK: - Peers

    /// Sets the other nodes. A new peer gets log entries from now on, and compares tables for the earlier ones.
    package mutating func setPeers(_ ids: Set<PeerID>) {
        options = baseOptions.paced(for: ids.count)
        due = 0
        peers.removeAll { !ids.contains($0.id) }
        for id in ids where places[id] == nil { peers.append(Channel(id, cursor: log.end, options)) }
        peers.sort { $0.id < $1.id }
        places = Dictionary(uniqueKeysWithValues: peers.enumerated().map { ($1.id, $0) })
    }

    /// Resets the channels to a peer that restarted. It has lost all that it received.
    package mutating func began(_ id: PeerID) {
        guard let place = places[id] else { return }
        peers[place].begin()
        due = 0
    }

    /// Delay before new entries are flushed, so that they share datagrams, nanoseconds.
    package var gather: UInt64 { options.gather }

    /// Updates `due` after a change to a channel.
    private mutating func changed(_ place: Int) { due = min(due, peers[place].nextDue) }

    /// State of the channels to and from a peer.
    package func status(of id: PeerID) -> ChannelStatus? { places[id].map { peers[$0].status(log.end) } }

    // MARK: - Sending

    /// Handle of an entry's row; `nil` if the log has dropped the entry.
    package func handle(_ entry: UInt64) -> UInt64? { log.handle(entry) }
    /// Whether an entry's row is for all hosts.
    package func isShared(_ entry: UInt64) -> Bool { log.isShared(entry) }
    /// Number of the last entry.
    package var head: UInt64 { log.end - 1 }

    /// Appends an entry for a changed row.
    ///
    /// - Parameter isShared: whether the row is for all hosts, or only for those to which it is pushed.
    /// - Returns: the entry's number. The row's table keeps the latest.
    package mutating func append(_ handle: UInt64, isShared: Bool) -> UInt64 {
        hasUnsent = true
        return log.append(handle, isShared: isShared)
    }

    /// Numbers a datagram that pushes entries to a peer at once. Returns `nil` if the peer is silent or doesn't keep up.
    package mutating func push(_ entries: Range<UInt64>, to id: PeerID, now: UInt64) -> UInt64? {
        guard let place = places[id], peers[place].hears(now, options),
            peers[place].pending < options.unacknowledged
        else { return nil }
        defer { changed(place) }
        return peers[place].note(entries, isPush: true, now, options)
    }

    /// Whether a datagram from a peer arrived within ``ReplicatorOptions/silence``.
    package func hears(_ id: PeerID, now: UInt64) -> Bool { places[id].map { peers[$0].hears(now, options) } ?? false }

    /// Whether a peer has acknowledged all log entries up to this one.
    package func hasAcknowledged(_ id: PeerID, through entry: UInt64) -> Bool {
        places[id].map { peers[$0].hasAcknowledged(through: entry) } ?? false
    }

    /// Whether ``flush(now:)`` has entries for a reachable peer.
    package func isPending(now: UInt64) -> Bool {
        hasUnsent && peers.contains { $0.cursor < log.end && $0.hears(now, options) }
    }

    /// Sends the entries for all hosts that weren't sent yet.
    package mutating func flush(now: UInt64) -> [Effect] {
        var effects: [Effect] = []
        for place in peers.indices {
            peers[place].flush(log, now, options, &effects)
            changed(place)
        }
        hasUnsent = peers.contains { $0.cursor < log.end }
        return effects
    }

    // MARK: - Receiving

    /// Handles the number of a datagram with rows. Returns false for a duplicate, whose rows must be ignored.
    package mutating func received(number: UInt64, from id: PeerID, now: UInt64) -> Bool {
        guard let place = places[id] else { return false }
        defer { changed(place) }
        return peers[place].receive(number, now, options)
    }

    /// Notes a sign of life outside the channel. A peer's first beacon is often lost, because the keys aren't known yet.
    package mutating func noteContact(with id: PeerID, now: UInt64) {
        if let place = places[id] { peers[place].noteContact(now) }
    }

    /// Handles a frame without rows.
    package mutating func received(_ frame: GossipFrame, from id: PeerID, now: UInt64) -> [Effect] {
        guard let place = places[id] else { return [] }
        defer { changed(place) }
        return peers[place].receive(frame, log, now, options)
    }

    /// Does the work that is due.
    package mutating func tick(now: UInt64) -> [Effect] {
        guard now >= due else { return [] }
        var effects: [Effect] = []
        due = .max
        for place in peers.indices {
            peers[place].tick(now, options, &effects)
            changed(place)
        }
        return effects
    }

    /// Time of the next call to ``tick(now:)``.
    package var nextDue: UInt64 { due }
}
