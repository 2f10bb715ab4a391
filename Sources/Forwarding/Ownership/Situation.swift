// SPDX-License-Identifier: Apache-2.0

/// What a node knows about a packet after simulating it. Pure.
///
/// Its methods answer one question in steps: who owns the packet's connection, and what must be asked first? Each is a table
/// whose first matching line gives a ``Ruling``. Facts that cost a lookup are autoclosures, and have no side effects.
///
/// | table | decides |
/// |---|---|
/// | ``ruleOnEntry(_:)`` | whether the local entry keeps the connection |
/// | ``ruleOnFormerOwner(_:mayWait:)`` | how rows get a connection whose client has moved here |
/// | ``ruleOnRecord(_:)``, ``ruleOnError(_:)`` | whether another host's entry may own the connection |
/// | ``ruleBeforeLearning(doubt:)`` | whether to query other hosts before the packet creates rows |
/// | ``ruleBeforeForwarding(_:)`` | whether the packet is safe to forward after that |
/// | ``ruleBeforeRejecting()`` | whether a device may reject a packet of an unknown connection |
package struct Situation: Hashable, Sendable {
    /// The packet's kind. `segment` is any TCP packet but a SYN or SYN-ACK, `datagram` is UDP, and `other` is neither TCP nor
    /// UDP.
    package enum Packet: CaseIterable, Sendable { case syn, synACK, segment, datagram, other }

    /// A conntrack entry in the zone of the packet's port.
    package enum Entry: CaseIterable, Sendable {
        case client, server, clientReservation, serverReservation

        package var isReservation: Bool { self == .clientReservation || self == .serverReservation }
        package var isClient: Bool { self == .client || self == .clientReservation }
    }

    /// What the simulation found in the rows.
    package struct Rows: OptionSet, Hashable, Sendable {
        package let rawValue: UInt8
        package init(rawValue: UInt8) { self.rawValue = rawValue }

        /// A device found no row for the packet.
        package static let missing = Self(rawValue: 1 << 0)
        /// A router found no translation row for the packet, and didn't translate it.
        package static let untranslated = Self(rawValue: 1 << 1)
        /// The packet reaches a port.
        package static let delivered = Self(rawValue: 1 << 2)
        package static let newTranslation = Self(rawValue: 1 << 3)
        package static let knownTranslation = Self(rawValue: 1 << 4)
        package static let newConnection = Self(rawValue: 1 << 5)
        package static let knownConnection = Self(rawValue: 1 << 6)
        /// The receiver's security group drops this UDP datagram. Its session still gets rows, so that the sender can receive
        /// datagrams from that peer, as UDP hole punching requires.
        package static let blockedConnection = Self(rawValue: 1 << 7)
    }

    /// How complete this host's copy of the rows and records is.
    package struct Replication: OptionSet, Hashable, Sendable {
        package let rawValue: UInt8
        package init(rawValue: UInt8) { self.rawValue = rawValue }

        /// The node has just started, and hasn't synchronized yet.
        package static let starting = Self(rawValue: 1 << 0)
        package static let hasOtherHosts = Self(rawValue: 1 << 1)
        /// Some host is suspected, or was a moment ago. Queries don't wait for that host, and it may have the only copy of a
        /// connection's rows, so a query that finds nothing doesn't prove that the connection is unknown.
        package static let hasSilentHost = Self(rawValue: 1 << 2)
    }

    package var packet: Packet
    package var isFirstFragment = false
    /// The entry that the datapath's lookup has matched, if any. `isReply` tells whether it matched in the reply direction.
    package var entry: Entry?
    package var isReply = false
    package var rows: Rows = []
    package var replication: Replication = []

    package init(_ packet: Packet) { self.packet = packet }

    var isTCP: Bool { packet == .syn || packet == .synACK || packet == .segment }

    /// Whether other hosts may have rows from before this node's start.
    var isBehind: Bool { replication.isSuperset(of: [.starting, .hasOtherHosts]) }

    var beginsConnection: Bool { !rows.isDisjoint(with: [.newConnection, .newTranslation]) }

    /// Whether a missing row may have changed the packet's fate: a device found no row, and the packet was then either not
    /// delivered, or passed a router without NAT. With another host's rows, the verdict could be different.
    package var lacksState: Bool {
        rows.contains(.missing) && (!rows.contains(.delivered) || rows.contains(.untranslated))
    }

    /// Whether the packet would begin a translation in the middle of a TCP connection, perhaps with another port than before.
    var picksUp: Bool { isTCP && packet != .syn && rows.isSuperset(of: [.missing, .newTranslation]) }

    /// Whether the packet would create rows for a connection that other hosts may know from before this node's start. That
    /// includes a datagram that a security group drops, because its rows would replace those of an open session.
    package var mayRepeatConnection: Bool {
        isBehind && rows.contains(.missing) && (beginsConnection || rows.contains(.blockedConnection))
    }

    /// Whether a SYN-ACK would begin a connection in the wrong direction. It has probably overtaken the rows of its SYN.
    var answersUnknownSYN: Bool { packet == .synACK && beginsConnection }
}
