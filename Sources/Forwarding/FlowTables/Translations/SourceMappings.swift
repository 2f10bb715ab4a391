// SPDX-License-Identifier: Apache-2.0
import Wire

/// External port of each source, which it keeps toward every destination: endpoint-independent mapping (RFC 4787 REQ-1, RFC 5382
/// REQ-1). Otherwise peers couldn't reach a port that a STUN server saw, and would fall back to relays.
struct SourceMappings: ~Copyable {
    /// Place of the latest record by source.
    private var places = HashIndex()
    /// Number of records by external port, whatever their remote end.
    private var uses = HashIndex()

    /// Notes a record whose source is translated.
    mutating func add(_ place: Int32, _ record: TranslationTable.Record) {
        places[Self.key(record.original, record.zone)] = UInt64(place)
        uses.add(1, to: Self.key(record.reply.reversed, record.zone))
    }

    /// Makes a record that is used again its source's mapping, if the source has none since a later record expired.
    mutating func keep(_ place: Int32, _ record: TranslationTable.Record) {
        let key = Self.key(record.original, record.zone)
        if places[key] == nil { places[key] = UInt64(place) }
    }

    mutating func remove(_ place: Int32, _ record: TranslationTable.Record) {
        let key = Self.key(record.original, record.zone)
        if places[key] == UInt64(place) { places[key] = nil }
        uses.add(-1, to: Self.key(record.reply.reversed, record.zone))
    }

    func place(of tuple: ConnectionTuple, zone: Tag) -> Int32? {
        places[Self.key(tuple, zone)].map { Int32(truncatingIfNeeded: $0) }
    }

    /// Whether no source has an external port.
    func isUnused(_ address: IPAddress, _ port: UInt16, _ ipProtocol: UInt8, zone: Tag) -> Bool {
        uses[Self.key(address, port, ipProtocol, zone)] == nil
    }

    private static func key(_ tuple: ConnectionTuple, _ zone: Tag) -> UInt64 {
        key(tuple.source, tuple.sourcePort, tuple.ipProtocol, zone)
    }

    private static func key(_ address: IPAddress, _ port: UInt16, _ ipProtocol: UInt8, _ zone: Tag) -> UInt64 {
        RedirectedCounts.key(address, port, ipProtocol, zone)
    }
}
