// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Linux
import Synchronization
import Wire

/// Rows for the connections that a datapath tracks.
extension StateTable {
    /// The result of copying a datapath's entry to rows.
    package enum Adoption: Equatable {
        /// With the tags of new rows.
        case done([Tag])
        /// A quota or the table is full.
        case refused
        /// The connection was ended by packets that the entry didn't see.
        case ended
    }

    /// By how much a datapath's time of a packet may be early, nanoseconds.
    package static let imprecision: UInt64 = 1_000_000_000

    /// Sets what is called when another host asks for a connection without a row. It returns whether it made one.
    package func onMissingConnection(_ fetch: (@Sendable (ConnectionTuple, _ zone: Tag) -> Bool)?) {
        connections.fetcher.set(fetch)
        translations.fetcher.set(fetch)
    }

    /// `nil` if the row doesn't exist, or has expired.
    package func life(of row: PathRow, now: UInt64) -> ConnectionLife? {
        let key = ConnectionKey(tuple: row.tuple, zone: row.zone)
        guard case .translation(let use) = row else { return connections.match(key, now: now)?.life }
        return translations.match(key, now: now).flatMap { $0.reply == use.reply ? $0.life : nil }
    }

    /// Whether new connections of a port must be counted one by one, because a limit is near.
    package func isCrowded(_ owner: ConnectionOwner) -> Bool {
        connections.state.withLock {
            $0.table.count > StateLimits.connections / 4 * 3 || $0.table.records.isCrowded(owner)
        }
            || translations.state.withLock {
                $0.table.count > StateLimits.translations / 4 * 3 || $0.table.records.isCrowded(owner)
            }
    }

    /// Makes or updates the rows of a connection, as the packets that led to its phase would have.
    ///
    /// - Parameters:
    ///   - used: time of its last packet.
    ///   - isNew: whether rows that have ended belong to an earlier connection on the same ports.
    package func adopt(
        _ rows: [PathRow], phase: TrackingPhase, used: UInt64, isNew: Bool, owner: ConnectionOwner,
        newEntries: inout NewLogEntries
    ) -> Adoption {
        var news: [Tag] = []
        // All rows begin before any is established, so that a refusal leaves only rows that expire soon.
        for (index, row) in rows.enumerated() {
            if let life = life(of: row, now: used) {
                guard life.phase == .closing || life.phase == .closed, phase != .closing, !phase.hasEnded else {
                    continue
                }
                // Only the first row is surely its own: a router's chains see two connections alike until one gets another port.
                if !isNew, index == 0 {
                    if !life.isFinished { continue }
                    if used <= life.used &+ Self.imprecision { return .ended }
                }
            }
            let first = row.packet(flags: row.tuple.ipProtocol == IPProtocol.tcp ? TCPFlags.syn : 0, isReply: false)
            if learn(first, owner: owner, now: used, newEntries: &newEntries) == .refused { return .refused }
            news += first.tags
        }
        for row in rows {
            for case let (flags?, isReply) in [(phase.flags.reply, true), (phase.flags.request, false)] {
                _ = learn(row.packet(flags: flags, isReply: isReply), owner: owner, now: used, newEntries: &newEntries)
            }
        }
        return .done(news)
    }
}

extension TrackingPhase {
    /// Packets that lead from the first one to this phase. Datapaths don't tell which side ended first, and lifetimes don't depend on it.
    fileprivate var flags: (request: UInt16?, reply: UInt16?) {
        switch self {
        case .synSent: (nil, nil)
        case .synReceived: (nil, TCPFlags.ack)
        case .open: (TCPFlags.ack, TCPFlags.ack)
        case .closing: (TCPFlags.ack | TCPFlags.fin, TCPFlags.ack)
        case .closed: (TCPFlags.ack | TCPFlags.fin, TCPFlags.ack | TCPFlags.fin)
        case .reset: (TCPFlags.rst, nil)
        case .unanswered: (0, nil)
        case .answered: (0, 0)
        }
    }
}
