// SPDX-License-Identifier: Apache-2.0
import Wire

/// Addresses, ports and protocol of a packet.
@frozen
public struct ConnectionTuple: Hashable, Sendable {
    // Words without a family: both addresses have the same one, which is stored once.
    @usableFromInline var sourceWords: (high: UInt64, low: UInt64)
    @usableFromInline var destinationWords: (high: UInt64, low: UInt64)
    /// Source port; 0 if the protocol has none. An ICMP query has its type here.
    public var sourcePort: UInt16
    /// Destination port. The answer to an ICMP query has the query's type here.
    public var destinationPort: UInt16
    public var ipProtocol: UInt8
    public let family: AddressFamily

    @inlinable public var source: IPAddress {
        get { IPAddress(high: sourceWords.high, low: sourceWords.low, family: family) }
        set { sourceWords = (newValue.high, newValue.low) }
    }
    @inlinable public var destination: IPAddress {
        get { IPAddress(high: destinationWords.high, low: destinationWords.low, family: family) }
        set { destinationWords = (newValue.high, newValue.low) }
    }

    /// Both addresses must be of one family.
    @inlinable
    public init(
        source: IPAddress, destination: IPAddress, sourcePort: UInt16, destinationPort: UInt16, ipProtocol: UInt8
    ) {
        sourceWords = (source.high, source.low)
        destinationWords = (destination.high, destination.low)
        self.sourcePort = sourcePort
        self.destinationPort = destinationPort
        self.ipProtocol = ipProtocol
        family = source.family
    }

    @inlinable
    public static func == (a: ConnectionTuple, b: ConnectionTuple) -> Bool {
        a.sourceWords == b.sourceWords && a.destinationWords == b.destinationWords && a.sourcePort == b.sourcePort
            && a.destinationPort == b.destinationPort && a.ipProtocol == b.ipProtocol && a.family == b.family
    }

    @inlinable
    public func hash(into hasher: inout Hasher) { hasher.combine(directedHash(0)) }

    /// Tuple of an answer.
    @inlinable public var reversed: ConnectionTuple {
        ConnectionTuple(
            source: destination, destination: source, sourcePort: destinationPort, destinationPort: sourcePort,
            ipProtocol: ipProtocol)
    }

    /// The addresses and the protocol, without ports.
    @inlinable public var pair: ConnectionTuple {
        ConnectionTuple(
            source: source, destination: destination, sourcePort: 0, destinationPort: 0, ipProtocol: ipProtocol)
    }

    /// Hash that is the same for both directions.
    @inlinable
    public func hash(_ seed: UInt64) -> UInt64 {
        let one = mix(sourceWords.high ^ seed, sourceWords.low &+ UInt64(sourcePort) << 32 ^ 0x9e37_79b9_7f4a_7c15)
        let two = mix(
            destinationWords.high ^ seed,
            destinationWords.low &+ UInt64(destinationPort) << 32 ^ 0x9e37_79b9_7f4a_7c15)
        // The constant keeps the second factor from being zero if source and destination are equal.
        let kind = UInt64(ipProtocol) | UInt64(family.rawValue) << 8
        return mix((one &+ two) ^ seed, (one ^ two) ^ kind ^ 0xe703_7ed1_a0b4_28db)
    }

    /// Hash that differs by direction.
    @inlinable
    public func directedHash(_ seed: UInt64) -> UInt64 {
        let one = mix(sourceWords.high ^ seed, sourceWords.low &+ UInt64(sourcePort) << 32 ^ 0x9e37_79b9_7f4a_7c15)
        let two = mix(
            destinationWords.high ^ ~seed,
            destinationWords.low &+ UInt64(destinationPort) << 32 ^ 0x8ebc_6af0_9c88_c6e3)
        let kind = UInt64(ipProtocol) | UInt64(family.rawValue) << 8
        return mix(one ^ seed, two ^ kind ^ 0xe703_7ed1_a0b4_28db)
    }
}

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
