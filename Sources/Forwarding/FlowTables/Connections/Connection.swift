// SPDX-License-Identifier: Apache-2.0
import Wire

/// A known connection, found by a packet.
public struct ConnectionMatch: Sendable, Equatable {
    /// Whether the packet goes to the connection's initiator.
    public var isReturn: Bool
    /// Whether no packet of the connection was let through yet: see ``ConnectionUse/isBlocked``.
    public var isBlocked = false

    public init(isReturn: Bool, isBlocked: Bool = false) {
        (self.isReturn, self.isBlocked) = (isReturn, isBlocked)
    }
}

/// A connection that a verdict depends on.
public struct ConnectionUse: Sendable, Equatable {
    /// The device that tracks the connection.
    public var zone: Tag
    /// Tuple of the packet at that device.
    public var tuple: ConnectionTuple
    /// Whether the connection is unknown. It begins with this packet if the packet goes on.
    public var isNew: Bool
    /// Whether the packet goes to the connection's initiator.
    public var isReturn: Bool
    /// Whether the receiver's security groups dropped the packet. The sender still gets what the receiver sends to the same ports,
    /// as if each machine tracked connections by itself. WireGuard, WebRTC and games rely on it.
    public var isBlocked = false
    /// Whether the packet is the first one let through, in the opposite direction of a blocked connection. The rules for what its
    /// sender may send treat it as a new connection.
    public var opensBlocked = false

    package init(zone: Tag, tuple: ConnectionTuple, isNew: Bool, isReturn: Bool, opensBlocked: Bool = false) {
        (self.zone, self.tuple) = (zone, tuple)
        (self.isNew, self.isReturn, self.opensBlocked) = (isNew, isReturn, opensBlocked)
    }
}

extension Tag {
    /// A connection in a zone, for packets of both directions.
    @inlinable
    public static func connection(_ tuple: ConnectionTuple, zone: Tag) -> Tag {
        Tag(bits: mix(tuple.hash(0xc099_0000_0000_0011), zone.bits))
    }
}

extension ConnectionTuple: CustomStringConvertible {
    /// Text such as `tcp 10.0.0.1:1025 > 10.0.0.2:80`.
    public var description: String {
        let name = IPProtocol.name(of: ipProtocol)
        let isQuery = ipProtocol == IPProtocol.icmp || ipProtocol == IPProtocol.icmpv6
        // Translators tell queries apart by identifier.
        let id =
            !isQuery
            ? nil
            : destinationPort & TranslationForm.query != 0
                ? sourcePort : sourcePort & TranslationForm.query != 0 ? destinationPort : nil
        if let id { return "\(name) \(source) > \(destination) id \(id)" }
        if isQuery || sourcePort == 0 && destinationPort == 0 { return "\(name) \(source) > \(destination)" }
        func place(_ address: IPAddress, _ port: UInt16) -> String {
            address.family == .ipv6 ? "[\(address)]:\(port)" : "\(address):\(port)"
        }
        return "\(name) \(place(source, sourcePort)) > \(place(destination, destinationPort))"
    }
}
