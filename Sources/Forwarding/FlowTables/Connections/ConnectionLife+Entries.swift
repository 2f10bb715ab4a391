// SPDX-License-Identifier: Apache-2.0
import Wire

/// Conversions between the state of a row and the phase of a datapath's entry.
extension ConnectionLife {
    package init(_ tuple: ConnectionTuple, phase: TrackingPhase, used: UInt64, created: UInt64) {
        self.init(tuple, 0, created)
        if let flags = phase.packets.reply { note(UInt8(flags), isReturn: true, now: used) }
        if let flags = phase.packets.request { note(UInt8(flags), isReturn: false, now: used) }
        self.used = used
    }

    package var trackingPhase: TrackingPhase {
        switch phase {
        case .opening: isAnswered ? .synReceived : .synSent
        case .open: .open
        // A stray FIN must not count as an answered connection, which would supersede a real one.
        case .closing: isFinished ? .closed : isAnswered ? .closing : .synSent
        case .closed: .reset
        case .unanswered: .unanswered
        case .answered: .answered
        }
    }
}

extension TrackingPhase {
    /// The flags of packets that lead from the first one to this phase. Datapaths don't tell which side ended first, and
    /// lifetimes don't depend on it.
    package var packets: (request: UInt16?, reply: UInt16?) {
        switch self {
        case .synSent, .unanswered: (nil, nil)
        case .synReceived: (nil, TCPFlags.ack)
        case .open: (TCPFlags.ack, TCPFlags.ack)
        case .closing: (TCPFlags.ack | TCPFlags.fin, TCPFlags.ack)
        case .closed: (TCPFlags.ack | TCPFlags.fin, TCPFlags.ack | TCPFlags.fin)
        case .reset: (TCPFlags.rst, nil)
        case .answered: (0, 0)
        }
    }
}

extension ConnectionTable.Record {
    /// A row that no table stores. Reports list a datapath's entries this way.
    package init(listing tuple: ConnectionTuple, zone: Tag, life: ConnectionLife) {
        self.init(zone: zone, tuple: tuple, life: life, stamp: .none, owner: ConnectionQuota.nobody)
    }
}

extension TranslationTable.Record {
    /// See ``ConnectionTable/Record/init(listing:zone:life:)``.
    package init(listing use: TranslationUse, life: ConnectionLife) {
        self.init(
            zone: use.zone, original: use.original, reply: use.reply, life: life, stamp: .none,
            owner: ConnectionQuota.nobody, pool: -1)
    }
}
