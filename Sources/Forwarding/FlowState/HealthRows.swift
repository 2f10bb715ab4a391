// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// Key of a health check's result. Services and ports of outside segments use it, too: their `pool` is the port, and `member`
/// is `Tag.serviceMember`.
struct HealthKey: LearnedKey {
    /// The pool, as used by one router.
    var pool: Tag
    var member: UInt64

    static var kind: RowKind { .health }
    static var limits: LearnedLimits { (StateLimits.healths, StateLimits.healthsPerPool) }
    static func lifetime(_ value: MemberHealth) -> UInt64 { StateLimits.healthLifetimeNanoseconds }
    var digestKey: UInt64 { tag.bits }
    var family: AddressFamily { .ipv4 }
    /// Flows of datagrams to a member depend on its health, as do flows through a service.
    var tag: Tag { member == Tag.mtuMember ? .mtuReports : .health(of: member, pool: pool) }
    func port(_ value: MemberHealth) -> Tag { pool }
    var list: UInt64? { member == Tag.mtuMember ? member : nil }
    static func digest(_ value: MemberHealth) -> UInt64 {
        mix(
            value.since | 1 << 63,
            UInt64(value.finding.rawValue) << 32 | UInt64(value.detail) << 8 | (value.isUp ? 3 : 2))
    }
    func write(_ value: MemberHealth, into out: inout ByteWriter) {
        out.number(pool.bits)
        out.number(member)
        out.number(UInt8(value.isUp ? 1 : 0))
        out.number(value.finding.rawValue)
        out.number(value.detail)
        out.number(value.since)
    }
    func value(reading reader: inout ByteReader) throws(MalformedBytes) -> MemberHealth {
        let isUp: UInt8 = try reader.number()
        let finding: UInt8 = try reader.number()
        guard let known = MemberHealth.Finding(rawValue: finding) else {
            throw MalformedBytes("an unknown health check result \(finding) from a newer version")
        }
        let detail: UInt16 = try reader.number()
        return MemberHealth(isUp: isUp != 0, known, detail: detail, since: try reader.number())
    }
}

extension HealthKey {
    init(reading reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes) {
        pool = try reader.tag()
        member = try reader.number()
    }
}
