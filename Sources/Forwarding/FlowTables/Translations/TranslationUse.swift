// SPDX-License-Identifier: Apache-2.0
import Wire

/// A translated connection that a verdict depends on.
package struct TranslationUse: Sendable, Hashable {
    package var zone: Tag
    /// Tuple of the client's packets as they reach the router.
    package var original: ConnectionTuple
    /// Tuple of answers as they reach the router.
    package var reply: ConnectionTuple
    /// Whether the connection is unknown. It begins with this packet if the packet goes on.
    package var isNew: Bool
    /// Whether the packet goes to the client.
    package var isReturn: Bool
    /// Pool member chosen for a new connection.
    package var balance: BalanceChoice?
    /// Whether this is the first connection to a machine's own address that the router notes. If the machine has a floating address,
    /// its flows have to match single connections from then on.
    package var isFirstDirect = false
    /// Whether a datapath translates this way already. The row then replaces any other with the same reply tuple.
    package var isFromDatapath = false
    /// Whether the client is beyond a host, and uses a VIP's own address. Any host can carry such a connection.
    package var isExternal = false
    /// Whether its requests have moved to this host, so that its replies must follow.
    package var changesEdge = false

    /// Whether requests go to another address or port than they were sent to.
    package var isRedirected: Bool {
        original.destination != reply.source || original.destinationPort != reply.sourcePort
    }

    /// Whether requests keep their source address.
    package var keepsSource: Bool { original.source == reply.destination }

    /// Whether a ``PortLoan`` could have chosen the source.
    package var fitsLoan: Bool {
        original.ipProtocol == IPProtocol.tcp && !isRedirected && !keepsSource
            && (original.sourcePort ^ reply.destinationPort) & ~PortLoan.mask == 0
    }

    package init(zone: Tag, original: ConnectionTuple, reply: ConnectionTuple, isNew: Bool, isReturn: Bool) {
        self.zone = zone
        self.original = original
        self.reply = reply
        self.isNew = isNew
        self.isReturn = isReturn
    }
}

/// Names the fragments of one packet (RFC 791 section 3.2, RFC 8200 section 4.5).
package struct FragmentName: Sendable, Hashable {
    package var source: IPAddress
    package var destination: IPAddress
    package var ipProtocol: UInt8
    package var id: UInt32

    package init(source: IPAddress, destination: IPAddress, ipProtocol: UInt8, id: UInt32) {
        (self.source, self.destination, self.ipProtocol, self.id) = (source, destination, ipProtocol, id)
    }
}

extension Tag {
    /// A translated connection, by its tuple on one side of the router.
    @inlinable
    public static func translation(_ tuple: ConnectionTuple, zone: Tag) -> Tag {
        Tag(bits: mix(tuple.directedHash(0x4a70_0000_0000_0013), zone.bits))
    }

    /// Whether a router has noted connections to a machine's own address.
    package static func direct(_ address: IPAddress, zone: Tag) -> Tag {
        Tag(bits: mix(address.high ^ address.low ^ 0xd12e_c700_0000_0029, zone.bits))
    }

    /// The member that a client returns to.
    package static func affinity(of client: IPAddress, pool: Tag) -> Tag {
        Tag(bits: mix(client.high ^ pool.bits, client.low &+ 0xba1a_9ced_5eed_0019))
    }

    /// The fragments of one packet in a router.
    package static func fragment(_ name: FragmentName, zone: Tag) -> Tag {
        let addresses = mix(name.source.high ^ name.destination.low, name.source.low &+ name.destination.high)
        return Tag(bits: mix(addresses ^ UInt64(name.id) << 8 ^ UInt64(name.ipProtocol), zone.bits ^ 0xf4a6_0015))
    }
}

/// Pool member chosen for a connection, and what to remember when the connection begins.
package struct BalanceChoice: Sendable, Hashable {
    /// The pool in its router.
    package var pool: Tag
    /// See ``PoolMember/identity``.
    package var member: UInt64
    package var client: IPAddress
    /// Time for which the client returns to the same member, seconds; 0: each connection is balanced.
    package var seconds: UInt32

    package init(pool: Tag, member: UInt64, client: IPAddress, seconds: UInt32) {
        self.pool = pool
        self.member = member
        self.client = client
        self.seconds = seconds
    }

    /// The round robin in which the choice takes a turn.
    package var rotation: Tag { .rotation(of: pool, client.family) }
}

extension Tag {
    /// The round robin of a pool's members of one family. With a shared one, clients that alternate between the families would
    /// skip members.
    package static func rotation(of pool: Tag, _ family: AddressFamily) -> Tag {
        family == .ipv4 ? pool : Tag(bits: ~pool.bits)
    }
}

/// Form of ICMP queries in translators' tuples.
package enum TranslationForm {
    /// Marks an ICMP query's type in the place of a port.
    package static let query: UInt16 = 0x8000
}

/// A translated connection, found by a packet.
public struct TranslationMatch: Sendable, Hashable {
    /// Direction of a packet.
    public enum Side: UInt8, Sendable {
        /// From the client, like the first packet.
        case original
        /// Back to the client.
        case reply
    }
    /// Tuple of the client's packets as they reach the router.
    public var original: ConnectionTuple
    /// Tuple of answers as they reach the router.
    public var reply: ConnectionTuple
    /// Direction of the packet that found it.
    public var side: Side
    /// Whether a side has sent FIN or RST. A SYN then begins another connection.
    public var isEnding: Bool
    /// See ``TranslationUse/isExternal``.
    public var isExternal = false
    /// The ``RowStamp/origin`` of an external connection's row, unless that is this host. Its requests came in there last.
    public var remoteEdge: UInt16?

    public init(
        original: ConnectionTuple, reply: ConnectionTuple, side: Side, isEnding: Bool = false
    ) {
        self.original = original
        self.reply = reply
        self.side = side
        self.isEnding = isEnding
    }
}
