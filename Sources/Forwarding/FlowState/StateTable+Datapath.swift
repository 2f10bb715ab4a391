// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Linux
import Synchronization
import Wire

/// Rows for the TCP connections that a datapath tracks.
extension StateTable {
    /// By how much a datapath's time of a packet may be early, nanoseconds.
    private static let imprecision: UInt64 = 1_000_000_000

    /// Sets what is called when a TCP connection has no row. It returns whether it made one.
    package func onMissingConnection(_ fetch: (@Sendable (ConnectionTuple, _ zone: Tag) -> Bool)?) {
        connections.fetcher.set(fetch)
    }

    /// The life of a connection whose row hasn't expired.
    package func life(of tuple: ConnectionTuple, zone: Tag, now: UInt64) -> ConnectionLife? {
        connections.row(tuple, zone, now: now)?.life
    }

    /// Whether new connections of a port must be counted one by one, because a limit is near.
    package func isCrowded(_ owner: ConnectionOwner) -> Bool {
        connections.state.withLock { $0.table.count > StateLimits.connections / 4 * 3 || $0.table.isCrowded(owner) }
    }

    /// Makes or updates the row of a connection, as the segments that led to its phase would have.
    ///
    /// - Parameter used: time of its last packet.
    package func adopt(
        _ tuple: ConnectionTuple, zone: Tag, phase: TrackingPhase, used: UInt64, owner: ConnectionOwner?,
        newEntries: inout NewLogEntries
    ) -> LearnOutcome {
        func note(_ tuple: ConnectionTuple, _ flags: UInt16) -> LearnOutcome {
            connections.learn(tuple, zone, flags, owner, now: used, &newEntries)
        }
        let known = life(of: tuple, zone: zone, now: used)
        // The row knows better if later packets took another way.
        if let known, known.used > used &+ Self.imprecision { return .known }
        let hadEnded = known?.phase == .closing || known?.phase == .closed
        let begins = known == nil || hadEnded && !phase.hasEnded && phase != .closing
        if begins, note(tuple, TCPFlags.syn) == .refused { return .refused }
        let (forward, back) = phase.flags
        if back != 0 { _ = note(tuple.reversed, back) }
        if forward != 0 { _ = note(tuple, forward) }
        if let owner, !connections.state.withLock({ $0.table.claim(tuple, zone: zone, for: owner) }) { return .refused }
        return begins ? .news : .known
    }
}

extension TrackingPhase {
    /// Flags that lead from a SYN to this phase. Datapaths don't tell which side ended first, and lifetimes don't depend on it.
    fileprivate var flags: (forward: UInt16, back: UInt16) {
        switch self {
        case .synSent: (0, 0)
        case .synReceived: (0, TCPFlags.ack)
        case .open: (TCPFlags.ack, TCPFlags.ack)
        case .closing: (TCPFlags.ack | TCPFlags.fin, TCPFlags.ack)
        case .closed: (TCPFlags.ack | TCPFlags.fin, TCPFlags.ack | TCPFlags.fin)
        case .reset: (TCPFlags.rst, 0)
        }
    }
}
