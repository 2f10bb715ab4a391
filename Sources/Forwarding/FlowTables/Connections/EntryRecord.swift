// SPDX-License-Identifier: Apache-2.0
import Wire

/// Names the entry of a connection's owner.
package struct EntryKey: Hashable, Sendable {
    /// The owner's port, by ``Fabric/trackingID(of:)``.
    package var owner: Tag
    /// The tuple of requests as the owner's port sends them.
    package var tuple: ConnectionTuple

    package init(owner: Tag, _ tuple: ConnectionTuple) { (self.owner, self.tuple) = (owner, tuple) }
}

/// The replicated copy of an owner's conntrack entry, from which both ends' zones are restored. Only the owner's host writes it,
/// except at a failover. No packet that a datapath can track is ever translated by it.
package struct EntryRecord: Equatable, Sendable {
    /// What only the owner's host can tell about the connection.
    package struct Traits: OptionSet, Sendable {
        package let rawValue: UInt8
        package init(rawValue: UInt8) { self.rawValue = rawValue }

        /// That end's address is its port's own, so the connection neither moves to another port nor ends with one.
        package static let clientOwnsAddress = Self(rawValue: 1)
        package static let serverOwnsAddress = Self(rawValue: 2)
        /// A UDP session that has its record before it has proved to be a stream. A full table may evict it.
        package static let singleExchange = Self(rawValue: 4)
        /// See ``TranslationUse/isExternal``.
        package static let external = Self(rawValue: 8)
        /// A closed connection whose entry still exists, and is to follow a port to its new host.
        package static let followsPort = Self(rawValue: 16)
    }

    /// The tuple of requests after the entry's NAT.
    package var translated: ConnectionTuple
    package var label: TrackingLabel
    package var phase: TrackingPhase
    package var lifetimeSeconds: UInt32
    /// The server's port, the tuple of requests there, and the ``TrackingLabel/claimant`` of its entry. If replies may come
    /// in by any edge, `server` is that port's bridge or router instead.
    package var server: Tag
    package var delivered: ConnectionTuple
    package var claimant: UInt32
    /// The host that wrote the record, and whose quotas it counts against there.
    package var host: Tag
    package var charged: ConnectionOwner
    package var path: PackedPath
    package var traits: Traits = []
    /// The entry's last packet when it was first recorded, in the milliseconds of ``RowStamp``. Restores, hand-overs and
    /// takeovers keep it. `nil` in claims, and in records of version 0.6.0.
    package var opened: UInt64?

    package init(
        translated: ConnectionTuple, label: TrackingLabel, phase: TrackingPhase, lifetimeSeconds: UInt32, server: Tag,
        delivered: ConnectionTuple, claimant: UInt32, host: Tag, charged: ConnectionOwner, path: PackedPath
    ) {
        (self.translated, self.label, self.phase, self.lifetimeSeconds) = (translated, label, phase, lifetimeSeconds)
        (self.server, self.delivered, self.claimant) = (server, delivered, claimant)
        (self.host, self.charged, self.path) = (host, charged, path)
    }

    /// Whether it only says whose connection a server's zone has accepted. Its key is the server's port and the delivered tuple.
    package var isClaim: Bool { label.isReservation && server.bits == 0 && path.bytes.isEmpty }

    /// Whether it is a UDP session that was in use for longer than a second.
    package var isStream: Bool { translated.ipProtocol == IPProtocol.udp && !traits.contains(.singleExchange) }

    /// Whether the server's entry names the edge where the client came in, and other edges can take its place.
    package var hasNamedEdge: Bool { traits.contains(.external) || claimant & TrackingLabel.edgeFlag != 0 }

    /// Whether a barrier may make entries from it.
    package var isRestorable: Bool { !phase.hasEnded || traits.contains(.followsPort) }

    /// Whether the connection is alive, and rows don't own it.
    package var isOwnedByEntry: Bool { !phase.hasEnded && !label.isReservation }
}

/// The rows that the devices on a connection's path would keep. Each tuple is stored by its difference from the one before.
package struct PackedPath: Equatable, Sendable {
    private enum Kind: UInt8 { case connection, translation, externalTranslation }

    package private(set) var bytes: [UInt8]

    /// - Parameter first: the tuple that the connection begins with.
    package init(_ rows: [PathRow], after first: ConnectionTuple) {
        var (out, last) = (ByteWriter(), first)
        for row in rows {
            out.number(row.zone.bits)
            out.tuple(row.tuple, after: exchange(&last, with: row.tuple))
            if case .translation(let use) = row {
                out.number((use.isExternal ? Kind.externalTranslation : .translation).rawValue)
                out.tuple(use.reply.reversed, after: exchange(&last, with: use.reply.reversed))
            } else {
                out.number(Kind.connection.rawValue)
            }
        }
        bytes = out.finish()
    }

    package init(bytes: [UInt8]) { self.bytes = bytes }

    /// Stops at a damaged row.
    package func rows(after first: ConnectionTuple) -> [PathRow] {
        var (reader, last, rows) = (ByteReader(bytes), first, [PathRow]())
        while !reader.isAtEnd, let row = try? Self.read(&reader, &last) { rows.append(row) }
        return rows
    }

    private static func read(_ reader: inout ByteReader, _ last: inout ConnectionTuple) throws(MalformedBytes)
        -> PathRow
    {
        let zone = Tag(bits: try reader.number())
        let original = try reader.tuple(after: last)
        last = original
        guard let kind = Kind(rawValue: try reader.number()) else { throw MalformedBytes("a row of an unknown kind") }
        if kind == .connection { return .connection(original, zone: zone) }
        last = try reader.tuple(after: original)
        var use = TranslationUse(zone: zone, original: original, reply: last.reversed, isNew: false, isReturn: false)
        use.isExternal = kind == .externalTranslation
        return .translation(use)
    }
}

extension ByteWriter {
    /// Writes one bit for each address and port that differs from those of `last`, and then these.
    package mutating func tuple(_ tuple: ConnectionTuple, after last: ConnectionTuple) {
        let differs = [
            tuple.source != last.source, tuple.destination != last.destination, tuple.sourcePort != last.sourcePort,
            tuple.destinationPort != last.destinationPort,
        ]
        number(differs.reversed().reduce(UInt8(0)) { $0 << 1 | ($1 ? 1 : 0) })
        if differs[0] { address(tuple.source) }
        if differs[1] { address(tuple.destination) }
        if differs[2] { number(tuple.sourcePort) }
        if differs[3] { number(tuple.destinationPort) }
    }
}

extension ByteReader {
    package mutating func tuple(after last: ConnectionTuple) throws(MalformedBytes) -> ConnectionTuple {
        var tuple = last
        let differs: UInt8 = try number()
        if differs & 1 != 0 { tuple.source = try address() }
        if differs & 2 != 0 { tuple.destination = try address() }
        if differs & 4 != 0 { tuple.sourcePort = try number() }
        if differs & 8 != 0 { tuple.destinationPort = try number() }
        return tuple
    }
}

extension Tag {
    /// The owners of the connections that a router translates for the clients in a prefix.
    ///
    /// - Parameter length: one of ``clientPrefixLengths(_:)``.
    package static func clients(around address: IPAddress, length: Int, of router: Tag) -> Tag {
        let network = Prefix(address, length: length).address
        let hash = mix(network.high ^ 0x7ec0_4d50_0000_0049, network.low ^ 0x9e37_79b9_7f4a_7c15)
        return Tag(bits: mix(hash ^ UInt64(length), router.bits))
    }

    package static func clientPrefixLengths(_ family: AddressFamily) -> [Int] {
        family == .ipv4 ? [8, 16, 24, 32] : [16, 32, 64, 128]
    }

    /// The record of the connection to which a port's packets with this tuple belong, in either role.
    ///
    /// - Parameter port: by ``Fabric/trackingID(of:)``.
    package static func entry(_ tuple: ConnectionTuple, sentBy port: Tag) -> Tag {
        Tag(bits: mix(tuple.directedHash(0xe417_0000_0000_0043), port.bits))
    }
}
