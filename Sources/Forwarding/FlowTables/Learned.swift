// SPDX-License-Identifier: Apache-2.0
import Wire

/// State that a packet taught or confirmed.
package enum Learned: Sendable, Hashable {
    /// A station's MAC was seen at a port of a bridge.
    case mac(MACAddress, vlan: UInt16, bridge: Tag, port: Tag)
    /// The MAC of a router port's neighbor was learned.
    case neighbor(IPAddress, mac: MACAddress, port: Tag)
    /// A packet of a connection was forwarded in a zone. The flags are its TCP flags, or those of all packets since the last
    /// report.
    case connection(ConnectionTuple, zone: Tag, flags: UInt16)
    /// A packet of a translated connection was forwarded by a router.
    case translation(TranslationUse, flags: UInt16)
    /// A pool member was chosen for a connection that the datapath tracks.
    case balance(BalanceChoice)
    /// A connection was opened with lent SNAT ports.
    case block(LentBlock)
    case loan(PortLoan)
    /// A bridge leased an address to a machine at a port, or the lease was released.
    case lease(IPAddress, bridge: Tag, port: Tag, Lease)
    /// A machine at a port joined a multicast group for this many seconds, unless it repeats that; 0: it left.
    case member(GroupMember, seconds: UInt32)
    /// The first fragment of a packet. It identifies the connection of later fragments.
    case fragment(FragmentName, zone: Tag, tuple: ConnectionTuple)

    /// Whether it belongs to a connection. Only packets begin connections and keep them alive; flows that are decided again
    /// don't.
    package var isOfConnection: Bool {
        switch self {
        case .connection, .translation, .fragment: true
        case .mac, .neighbor, .lease, .member, .balance, .block, .loan: false
        }
    }

    /// Whether a packet is dropped if this can't be stored. Without its connection the replies would be dropped, and an
    /// unrecorded lease could be given out twice.
    package var isNeededToForward: Bool {
        if case .lease = self { true } else { isOfConnection }
    }

    /// The tags of verdicts that this may change.
    package var tags: [Tag] {
        switch self {
        case .translation(let use, _):
            [.translation(use.original, zone: use.zone), .translation(use.reply, zone: use.zone)]
                + (use.isFirstDirect ? [.direct(use.original.destination, zone: use.zone)] : [])
        // Later fragments are recognized by the pair of addresses alone.
        case .connection(let tuple, let zone, _): [tag, .connection(tuple.pair, zone: zone)]
        default: [tag]
        }
    }

    /// The first of ``tags``.
    package var tag: Tag {
        switch self {
        case .mac(let mac, let vlan, let bridge, _): .mac(mac, vlan: vlan, bridge: bridge)
        case .neighbor(let address, _, let port): .neighbor(address, port: port)
        case .connection(let tuple, let zone, _): .connection(tuple, zone: zone)
        case .translation(let use, _): .translation(use.isReturn ? use.reply : use.original, zone: use.zone)
        case .fragment(let name, let zone, _): .fragment(name, zone: zone)
        case .lease(let address, let bridge, _, _): .lease(address, bridge: bridge)
        case .member(let member, _): member.tag
        case .balance(let choice): .affinity(of: choice.client, pool: choice.pool)
        case .block(let block): block.tag
        case .loan(let loan): loan.group.tag
        }
    }
}

/// State that was looked up and isn't known on this host.
package enum MissedState: Sendable, Hashable {
    case connection(ConnectionTuple, zone: Tag)
    /// A translated connection, in a router's zone.
    case translation(ConnectionTuple, zone: Tag)
    /// The first fragment of a packet, which later fragments depend on.
    case fragment(FragmentName, zone: Tag)
    /// The record of a connection that a datapath tracks.
    case entry(EntryQuery)

    /// The tag of verdicts that change once the state is known.
    package var tag: Tag {
        switch self {
        case .connection(let tuple, let zone): .connection(tuple, zone: zone)
        case .translation(let tuple, let zone): .translation(tuple, zone: zone)
        case .fragment(let name, let zone): .fragment(name, zone: zone)
        case .entry(let query): .entry(query.tuple, sentBy: query.sender)
        }
    }
}

/// Asks the owner of a connection for its record, which a young connection doesn't have yet.
package struct EntryQuery: Sendable, Hashable {
    /// A zone that may have the owner's entry.
    package struct Hint: Sendable, Hashable {
        /// The tunnel key of the zone's port.
        package var port: UInt32
        /// Of requests or replies.
        package var tuple: ConnectionTuple

        package init(port: UInt32, _ tuple: ConnectionTuple) { (self.port, self.tuple) = (port, tuple) }
    }

    /// Either end's port, by ``Fabric/trackingID(of:)``, and the tuple of the packets that it sends.
    package var sender: Tag
    package var tuple: ConnectionTuple
    /// Whether the owner has to hand the connection to rows, because no entry can carry the packet.
    package var handsOver: Bool
    /// Whether an ICMP error waits. It may come in by any edge, so it doesn't show that the client has moved.
    package var isForError = false
    package var hints: [Hint]

    package static let maxHints = 8

    package init(_ tuple: ConnectionTuple, sentBy sender: Tag, handsOver: Bool, hints: [Hint]) {
        (self.sender, self.tuple, self.handsOver, self.hints) = (sender, tuple, handsOver, hints)
    }
}

extension Tag {
    /// The port where a MAC was learned on a bridge.
    @inlinable
    public static func mac(_ mac: MACAddress, vlan: UInt16, bridge: Tag) -> Tag {
        Tag(bits: mix(bridge.bits ^ 0xac00_0000_0000_0003, mac.bits << 12 | UInt64(vlan)))
    }
    /// The MAC of a neighbor of a router port.
    @inlinable
    public static func neighbor(_ address: IPAddress, port: Tag) -> Tag {
        Tag(
            bits: mix(
                mix(port.bits ^ 0xa49_0000_0000_0005, address.high), address.low ^ UInt64(address.family.rawValue)))
    }
}
