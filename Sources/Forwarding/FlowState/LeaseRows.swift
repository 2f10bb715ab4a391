// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// Key of an address that a bridge leased to a machine. A released address becomes a lease of client 0 for one second, so that
/// the release is replicated like any lease.
struct LeaseKey: LearnedKey {
    /// The lease, and the port where it was requested.
    struct Value: Equatable, Sendable {
        var lease: Lease
        var port: Tag
    }

    var address: IPAddress
    var bridge: Tag

    static var kind: RowKind { .lease }
    static var limits: LearnedLimits { (StateLimits.leases, StateLimits.leasesPerPort) }
    static var decidesFlows: Bool { false }
    static func lifetime(_ value: Value) -> UInt64 { UInt64(value.lease.seconds) * 1_000_000_000 }
    var digestKey: UInt64 { mix(address.high ^ bridge.bits, address.low &+ 0xd4c9_1ea5_e000_0019) }
    var family: AddressFamily { address.family }
    var tag: Tag { Tag(bits: digestKey) }
    func port(_ value: Value) -> Tag { value.port }
    func secondaryKeys(_ value: Value) -> [UInt64] {
        LeaseKey.holder(value.lease.client, bridge: bridge).map { [$0, LeaseKey.place(value.port, family)] } ?? []
    }
    /// By stamp, so that all hosts agree on a port's latest lease, and the one before counts again when that moves away.
    static func rank(_ value: Value, _ stamp: RowStamp) -> UInt64? { 0 }
    /// Secondary key that finds the address leased last at a port.
    static func place(_ port: Tag, _ family: AddressFamily) -> UInt64 {
        mix(port.bits, family == .ipv4 ? 0xd4c9_0000_0000_0041 : 0xd4c9_0000_0000_0061)
    }
    /// Secondary key that finds a machine's lease on a bridge; `nil` for a released address.
    static func holder(_ client: UInt64, bridge: Tag) -> UInt64? {
        client == 0 ? nil : mix(client, bridge.bits ^ 0xd4c9_0000_0000_0021)
    }
    static func digest(_ value: Value) -> UInt64 {
        mix(value.lease.client ^ value.port.bits, UInt64(value.lease.seconds) | 1 << 32)
    }
    func write(_ value: Value, into out: inout ByteWriter) {
        out.words(address)
        out.number(bridge.bits)
        out.number(value.lease.client)
        out.number(value.lease.seconds)
        out.number(value.port.bits)
    }
    func value(reading reader: inout ByteReader) throws(MalformedBytes) -> Value {
        Value(
            lease: Lease(client: try reader.number(), seconds: try reader.number()), port: try reader.tag())
    }
}

extension LeaseKey {
    init(reading reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes) {
        address = try reader.words(RowForm.family(form))
        bridge = try reader.tag()
    }
}
