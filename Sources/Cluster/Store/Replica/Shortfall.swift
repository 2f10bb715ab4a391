// SPDX-License-Identifier: Apache-2.0
import Consensus
import Wire

/// The reason why the cluster can't rely on a member.
package struct Shortfall: Sendable, Equatable {
    package var node: NodeID
    /// Whether the leader doesn't hear it at all. That is normal during maintenance; all other reasons aren't.
    package var isDown = false
    package var cause: String
    package var remedy: String
}

/// A request that a leader sends to its members each second, and their answer. The request has the leader's findings; the
/// answer has the member's own trouble, if any.
enum MemberCheck {
    /// The method of the request.
    static let method: UInt8 = 40
    /// Least length of both, bytes. It takes a packet of full size, which heartbeats don't.
    static let paddedBytes = 2000
    /// Shortfalls in one message, and bytes of each text.
    static let mostShortfalls = 64
    static let textBytes = 500

    static func encode(_ shortfalls: [Shortfall]) -> [UInt8] {
        var out = ByteWriter()
        out.list(Array(shortfalls.prefix(mostShortfalls))) { out, shortfall in
            out.number(shortfall.node.value)
            out.flag(shortfall.isDown)
            out.text(shortfall.cause)
            out.text(shortfall.remedy)
        }
        return out.bytes + [UInt8](repeating: 0, count: max(0, paddedBytes - out.bytes.count))
    }

    static func decode(_ bytes: [UInt8]) throws(MalformedBytes) -> [Shortfall] {
        var reader = ByteReader(bytes)
        let all = try reader.list { reader throws(MalformedBytes) in
            Shortfall(
                node: NodeID(try reader.number()), isDown: try reader.flag(),
                cause: printable(try reader.text(), limit: textBytes),
                remedy: printable(try reader.text(), limit: textBytes))
        }
        return Array(all.prefix(mostShortfalls))
    }
}
