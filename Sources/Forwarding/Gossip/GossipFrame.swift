// SPDX-License-Identifier: Apache-2.0
import Wire

/// Part of a datagram between nodes. A datagram holds one or more frames.
package enum GossipFrame: Sendable, Equatable {
    /// Encoded rows, with the datagram's number in the channel from sender to receiver.
    case rows(number: UInt64, bytes: [UInt8])
    /// State of both channels: the last number that the sender used, and the number before which it has received everything.
    /// With `asks`, the receiver must reply with its own.
    case heads(sent: UInt64, received: UInt64, asks: Bool)
    /// Numbers of datagrams that are missing and must be sent again.
    case missing([Range<UInt64>])
    /// Datagrams before this number can't be sent again, because the sender's log has dropped their entries.
    case forgotten(before: UInt64)
    /// Keys of rows that the sender needs now.
    case wanted([UInt8])
    /// Tags of wanted rows that the sender doesn't know.
    case unknown([UInt64])
    /// Wanted rows. They are sent outside the numbered channel.
    case found([UInt8])
    case membership(MembershipMessage)
    /// Clock of the sender's stamps, milliseconds since 1970.
    case clock(UInt64)
    /// Asks for records of all connections of the port with this tunnel key; 0: of all ports on the sender's host.
    case publish(request: UInt64, port: UInt32)
    /// The requester has acknowledged the rows that answer a ``publish(request:port:)``.
    case published(request: UInt64)

    package var isHeads: Bool { if case .heads = self { true } else { false } }

    /// Maximum number of ranges in ``missing(_:)``.
    package static let rangesAtMost = 64

    private enum Kind: UInt8 {
        case rows = 1
        case heads = 2
        case missing = 3
        case forgotten = 4
        case wanted = 5
        case found = 6
        case membership = 7
        case clock = 8
        case unknown = 9
        case publish = 10
        case published = 11
    }

    package func encode(into out: inout ByteWriter) {
        switch self {
        case .rows(let number, let rows):
            out.number(Kind.rows.rawValue)
            out.count(number)
            out.data(rows)
        case .heads(let sent, let received, let asks):
            out.number(Kind.heads.rawValue)
            out.count(sent)
            out.count(received)
            out.flag(asks)
        case .missing(let ranges):
            out.number(Kind.missing.rawValue)
            out.list(Array(ranges.prefix(GossipFrame.rangesAtMost))) { out, range in
                out.count(range.lowerBound)
                out.count(range.upperBound - range.lowerBound)
            }
        case .forgotten(let end):
            out.number(Kind.forgotten.rawValue)
            out.count(end)
        case .wanted(let keys):
            out.number(Kind.wanted.rawValue)
            out.data(keys)
        case .found(let rows):
            out.number(Kind.found.rawValue)
            out.data(rows)
        case .unknown(let tags):
            out.number(Kind.unknown.rawValue)
            out.list(tags) { $0.number($1) }
        case .membership(let message):
            out.number(Kind.membership.rawValue)
            message.encode(into: &out)
        case .clock(let milliseconds):
            out.number(Kind.clock.rawValue)
            out.count(milliseconds)
        case .publish(let request, let port):
            out.number(Kind.publish.rawValue)
            out.number(request)
            out.number(port)
        case .published(let request):
            out.number(Kind.published.rawValue)
            out.number(request)
        }
    }

    /// Reads all frames of a datagram. If one is malformed, the whole datagram is rejected.
    package static func decode(_ bytes: [UInt8]) throws(MalformedBytes) -> [GossipFrame] {
        var reader = ByteReader(bytes)
        var frames: [GossipFrame] = []
        while !reader.isAtEnd {
            guard let kind = Kind(rawValue: try reader.number()) else {
                throw MalformedBytes("an unknown frame type")
            }
            switch kind {
            case .rows: frames.append(.rows(number: try reader.longCount(), bytes: try reader.data()))
            case .heads:
                frames.append(
                    .heads(sent: try reader.longCount(), received: try reader.longCount(), asks: try reader.flag()))
            case .missing:
                let ranges = try reader.list { reader throws(MalformedBytes) in
                    let first = try reader.longCount()
                    let (end, overflows) = first.addingReportingOverflow(try reader.longCount())
                    guard !overflows, end > first else { throw MalformedBytes("an empty or overflowing range") }
                    return first..<end
                }
                guard ranges.count <= rangesAtMost else { throw MalformedBytes("too many ranges") }
                frames.append(.missing(ranges))
            case .forgotten: frames.append(.forgotten(before: try reader.longCount()))
            case .wanted: frames.append(.wanted(try reader.data()))
            case .found: frames.append(.found(try reader.data()))
            case .unknown:
                frames.append(
                    .unknown(try reader.list { reader throws(MalformedBytes) in try reader.number(UInt64.self) }))
            case .membership: frames.append(.membership(try MembershipMessage(reading: &reader)))
            case .clock: frames.append(.clock(try reader.longCount()))
            case .publish: frames.append(.publish(request: try reader.number(), port: try reader.number()))
            case .published: frames.append(.published(request: try reader.number()))
            }
        }
        return frames
    }
}
