// SPDX-License-Identifier: Apache-2.0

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

extension FlowKey {
    /// The tuple of a packet whose protocol has ports.
    @inlinable public var tuple: ConnectionTuple {
        ConnectionTuple(
            source: ipSource, destination: ipDestination, sourcePort: sourcePort, destinationPort: destinationPort,
            ipProtocol: ipProtocol)
    }
}
