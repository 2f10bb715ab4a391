// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Wire

/// An entry of the kernel's connection tracking (linux/netfilter/nfnetlink_conntrack.h).
package struct TrackedConnection: Sendable {
    /// The headers of one direction.
    package struct Tuple: Sendable {
        package var source: IPAddress?
        package var destination: IPAddress?
        package var ipProtocol: UInt8 = 0
        package var sourcePort: UInt16 = 0
        package var destinationPort: UInt16 = 0
        package var zone: UInt16 = 0

        package var whole: ConnectionTuple? {
            guard let source, let destination else { return nil }
            return ConnectionTuple(
                source: source, destination: destination, sourcePort: sourcePort, destinationPort: destinationPort,
                ipProtocol: ipProtocol)
        }
    }

    package var original = Tuple()
    package var reply = Tuple()
    package var mark: UInt32 = 0
    /// The zone, if both directions have the same.
    package var zone: UInt16 = 0
    /// `enum tcp_conntrack`; 0 for other protocols.
    package var tcpState: UInt8 = 0
    package var secondsLeft: UInt32 = 0
    package var labels: (UInt64, UInt64) = (0, 0)
    package var isAnswered = false

    static let new: UInt16 = 1 << 8
    static let get: UInt16 = 1 << 8 | 1
    static let delete: UInt16 = 1 << 8 | 2
    static let nested: UInt16 = 0x8000
    private static let headerBytes = 4

    /// `CTA_*`.
    enum Attribute: UInt16 {
        case original = 1
        case reply = 2
        case status = 3
        case protocolInfo = 4
        case timeout = 7
        case mark = 8
        case id = 12
        case zone = 18
        case markMask = 21
        case labels = 22
    }

    package init() {}

    /// The kernel blocks a CPU's packets while it fills one piece of a dump, so this socket asks for the smallest pieces. Those
    /// have a page, and at most 8 KiB.
    static func dumpSocket() throws -> NetlinkSocket {
        try NetlinkSocket(protocol: 12, maxReplyBytes: min(sysconf(Int32(_SC_PAGESIZE)), 8192))  // NETLINK_NETFILTER
    }

    /// Deletes entries in this thread's network namespace. The next packet of each is translated anew.
    package static func forget(where isStale: (TrackedConnection) -> Bool) throws {
        let socket = try dumpSocket()
        var deletions: [NetlinkMessage] = []
        try socket.walk(message(get, family: 0), "list tracked connections") { reader in
            guard let connection = TrackedConnection(reader), isStale(connection) else { return }
            deletions.append(deletion(of: reader))
        }
        for var deletion in deletions {
            do { try socket.request(&deletion, "delete a tracked connection") } catch let error as SystemError
                where error.code == ENOENT
            {}
        }
    }

    package static func countsByZone() throws -> [UInt16: Int] {
        var counts: [UInt16: Int] = [:]
        try dumpSocket().walk(message(get, family: 0), "list tracked connections") { reader in
            if let connection = TrackedConnection(reader) { counts[connection.original.zone, default: 0] += 1 }
        }
        return counts
    }

    /// `nil` without a tuple: a deletion without one would flush the table.
    package init?(_ reader: NetlinkReader) {
        reader.forEachAttribute(from: Self.headerBytes) { type, value in
            switch Attribute(rawValue: type) {
            case .original: original = Tuple(value)
            case .reply: reply = Tuple(value)
            case .mark: mark = UInt32(bigEndian: value.number() ?? 0)
            case .zone: zone = UInt16(bigEndian: value.number() ?? 0)
            case .timeout: secondsLeft = UInt32(bigEndian: value.number() ?? 0)
            case .status: isAnswered = UInt32(bigEndian: value.number() ?? 0) & 2 != 0  // IPS_SEEN_REPLY
            case .labels where value.count == 16: labels = value.loadUnaligned(as: (UInt64, UInt64).self)
            case .protocolInfo: tcpState = Self.tcpState(in: value)
            default: break
            }
        }
        if original.source == nil { return nil }
    }

    private static func tcpState(in info: UnsafeRawBufferPointer) -> UInt8 {
        var state: UInt8 = 0
        NetlinkReader.forEachAttribute(info) { kind, inner in
            // CTA_PROTOINFO_TCP with CTA_PROTOINFO_TCP_STATE.
            NetlinkReader.forEachAttribute(inner) { if (kind, $0) == (1, 1) { state = $1.number() ?? 0 } }
        }
        return state
    }

    private static func deletion(of entry: NetlinkReader) -> NetlinkMessage {
        var request = message(delete, family: entry.payload[0])
        entry.forEachAttribute(from: headerBytes) { type, value in
            switch Attribute(rawValue: type) {
            case .original: request.attribute(type | nested, bytes: value)
            case .id, .zone: request.attribute(type, bytes: value)
            default: break
            }
        }
        return request
    }

    static func message(_ type: UInt16, family: UInt8) -> NetlinkMessage {
        var message = NetlinkMessage(type: type)
        message.append((family, UInt8(0), UInt16(0)))
        return message
    }
}

extension TrackedConnection.Tuple {
    fileprivate init(_ bytes: UnsafeRawBufferPointer) {
        NetlinkReader.forEachAttribute(bytes) { part, inner in
            if part == 3 { zone = UInt16(bigEndian: inner.number() ?? 0) }  // CTA_TUPLE_ZONE
            NetlinkReader.forEachAttribute(inner) { type, value in
                // CTA_TUPLE_IP with CTA_IP_*, and CTA_TUPLE_PROTO with CTA_PROTO_*.
                switch (part, type) {
                case (1, 1): source = IPAddress(bytes: value, .ipv4)
                case (1, 2): destination = IPAddress(bytes: value, .ipv4)
                case (1, 3): source = IPAddress(bytes: value, .ipv6)
                case (1, 4): destination = IPAddress(bytes: value, .ipv6)
                case (2, 1): ipProtocol = value.number() ?? 0
                case (2, 2): sourcePort = UInt16(bigEndian: value.number() ?? 0)
                case (2, 3): destinationPort = UInt16(bigEndian: value.number() ?? 0)
                default: break
                }
            }
        }
    }
}
