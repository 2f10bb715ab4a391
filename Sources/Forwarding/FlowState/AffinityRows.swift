// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// Key of a client's affinity to one member of a pool.
struct AffinityKey: LearnedKey {
    /// The member, and the pool's persistence time when the client last connected.
    struct Value: Equatable, Sendable {
        var member: UInt64
        var seconds: UInt32
    }

    var client: IPAddress
    /// The pool, as used by one router.
    var pool: Tag

    static var kind: RowKind { .affinity }
    static var limits: LearnedLimits { (StateLimits.affinities, StateLimits.affinitiesPerPool) }
    static func lifetime(_ value: Value) -> UInt64 { UInt64(value.seconds) * 1_000_000_000 }
    var digestKey: UInt64 { tag.bits }
    var family: AddressFamily { client.family }
    var tag: Tag { .affinity(of: client, pool: pool) }
    func isEnded(_ value: Value, _ ends: (IPAddress, IPAddress, _ zone: Tag) -> Bool) -> Bool {
        ends(client, client, pool)
    }
    func port(_ value: Value) -> Tag { pool }
    static func digest(_ value: Value) -> UInt64 { mix(value.member, UInt64(value.seconds) | 1 << 32) }
    func write(_ value: Value, into out: inout ByteWriter) {
        out.words(client)
        out.number(pool.bits)
        out.number(value.member)
        out.number(value.seconds)
    }
    func value(reading reader: inout ByteReader) throws(MalformedBytes) -> Value {
        Value(member: try reader.number(), seconds: try reader.number())
    }
}

extension AffinityKey {
    init(reading reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes) {
        client = try reader.words(RowForm.family(form))
        pool = try reader.tag()
    }
}
