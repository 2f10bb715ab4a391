// SPDX-License-Identifier: Apache-2.0
import Wire

/// The row that one device on a connection's path keeps for it.
package enum PathRow: Sendable, Equatable {
    /// The tuple is that of requests.
    case connection(ConnectionTuple, zone: Tag)
    case translation(TranslationUse)

    /// The destination of requests behind the device.
    package var server: IPAddress {
        if case .translation(let use) = self { use.reply.source } else { tuple.destination }
    }

    package var zone: Tag {
        switch self {
        case .connection(_, let zone): zone
        case .translation(let use): use.zone
        }
    }

    /// The tuple of requests as they reach the device.
    package var tuple: ConnectionTuple {
        switch self {
        case .connection(let tuple, _): tuple
        case .translation(let use): use.original
        }
    }

    /// What a packet of the connection teaches the device.
    package func packet(flags: UInt16, isReply: Bool) -> Learned {
        switch self {
        case .connection(let tuple, let zone):
            return .connection(isReply ? tuple.reversed : tuple, zone: zone, flags: flags)
        case .translation(var use):
            (use.isReturn, use.isFromDatapath, use.balance) = (isReply, true, nil)
            return .translation(use, flags: flags)
        }
    }
}
