// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// Kinds of replicated rows. The raw value names the kind on the wire and in the journal.
///
/// A node can't read past a row of an unknown kind. So send rows of a new kind only once all nodes know it.
package enum RowKind: UInt8, Sendable, CaseIterable {
    /// ``ConnectionRows``
    case connection = 1
    /// ``TranslationRows``
    case translation = 2
    /// ``StationKey``
    case station = 3
    /// ``NeighborKey``
    case neighbor = 4
    /// Clients of load balancers and their members (``AffinityKey``).
    case affinity = 5
    /// Addresses leased by DHCP (``LeaseKey``).
    case lease = 6
    /// Health of pool members and service ports (``HealthKey``).
    case health = 7
    /// Multicast group members (``GroupKey``).
    case group = 8
    /// Routes learned by the daemons of uplinks (``RouteKey``).
    case route = 9
    /// Copies of conntrack entries (``EntryRecord``).
    case entry = 10
    /// Loans of SNAT ports (``LoanKey``).
    case loan = 11
    /// Lent blocks of SNAT ports (``BlockKey``).
    case block = 12
    /// DNS names that ports have resolved (``ResolvedName``).
    case name = 13
}

/// A row's table and its place there. The replication log stores it as `bits`.
struct RowHandle: Sendable {
    var kind: RowKind
    var place: Int32

    init(_ kind: RowKind, _ place: Int32) {
        self.kind = kind
        self.place = place
    }

    init?(bits: UInt64) {
        guard let kind = RowKind(rawValue: UInt8(truncatingIfNeeded: bits >> 32)) else { return nil }
        self.kind = kind
        place = Int32(truncatingIfNeeded: bits)
    }

    var bits: UInt64 { UInt64(kind.rawValue) << 32 | UInt64(UInt32(bitPattern: place)) }
}

/// Result of learning a fact from packets.
package enum LearnOutcome: Sendable, Equatable {
    /// New or changed: flows that were decided without it must be decided again.
    case news
    /// Already known; its lifetime starts again.
    case known
    /// The table, or the share of a port or tenant, is full.
    case refused
    /// Another connection already uses the same addresses and ports.
    case conflict
}

/// What a received row did to its table, which decides whether it is journaled.
enum RowEffect {
    case none
    case changed
    /// A connection or translation was added or changed.
    case connection(ConnectionID, isNew: Bool)
}

/// Identifies a connection or a translation.
struct ConnectionID: Hashable {
    var kind: RowKind
    var key: ConnectionKey
}

/// A table of rows that hosts replicate to each other. A row keeps its place for life. Each row that this host replicated also
/// keeps the number of its latest log entry.
protocol RowTable: AnyObject, Sendable {
    /// Sets this host's number and clock for the stamps of new rows.
    func set(_ stamps: RowStamps)
    /// See ``StateTable/expire(now:step:)``.
    func expire(now: UInt64, step: Int) -> [Tag]?
    /// Reads past a row, whose first byte `form` is already read.
    func skip(_ reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes)
    /// Appends the row at a place if `entry` is still its latest log entry.
    func encode(_ place: Int32, entry: UInt64, now: UInt64, into out: inout ByteWriter)
    /// Reads a row, whose first byte `form` is already read, and merges it. Adds the tags of flows to decide again.
    ///
    /// - Parameter older: nanoseconds to add to the age in the row.
    func merge(_ reader: inout ByteReader, _ form: UInt8, older: UInt64, now: UInt64, _ news: inout Set<Tag>)
        throws(MalformedBytes) -> RowEffect
    /// Reads a key, whose first byte `form` is already read, and appends its row if there is one.
    func find(_ reader: inout ByteReader, _ form: UInt8, now: UInt64, into out: inout ByteWriter) throws(MalformedBytes)
    /// Reads an old row and appends its current version. Appends nothing if the row was replicated or received after `before`:
    /// the journal has a newer copy then.
    func renew(
        _ reader: inout ByteReader, _ form: UInt8, before: UInt64, now: UInt64, into out: inout ByteWriter
    ) throws(MalformedBytes)
    /// Checksums of the rows that all hosts share.
    var digest: TableDigest { get }
    /// Appends the rows of some buckets, starting at a place, until `out` has `limit` bytes. Returns the next place, `nil` at
    /// the end.
    func encode(
        buckets: [Bool], selection: RowSelection, from place: Int32, bytes limit: Int, now: UInt64,
        into out: inout ByteWriter
    ) -> Int32?
}

/// Encoding of rows: one byte with kind and address family, then the kind's fields. Rows carry ages and never dates, because
/// the clocks of hosts differ.
enum RowForm {
    /// Flag for IPv6 addresses.
    static let v6: UInt8 = 0x80
    /// Mask of the ``RowKind``.
    static let kind: UInt8 = 0x0f
    /// Unit of encoded ages, nanoseconds.
    static let ageUnit: UInt64 = 10_000_000

    static func head(_ kind: RowKind, _ family: AddressFamily = .ipv4) -> UInt8 {
        kind.rawValue | (family == .ipv6 ? v6 : 0)
    }
    static func family(_ form: UInt8) -> AddressFamily { form & v6 != 0 ? .ipv6 : .ipv4 }
}

extension ByteWriter {
    mutating func words(_ address: IPAddress) {
        if address.family == .ipv4 {
            number(UInt32(truncatingIfNeeded: address.high >> 32))
        } else {
            number(address.high)
            number(address.low)
        }
    }
    mutating func sides(_ tuple: ConnectionTuple) {
        words(tuple.source)
        words(tuple.destination)
        number(tuple.sourcePort)
        number(tuple.destinationPort)
    }
    mutating func age(_ now: UInt64, _ used: UInt64) { count((now > used ? now - used : 0) / RowForm.ageUnit) }
}

extension ByteReader {
    /// Reads the first byte of a row or a key.
    mutating func head() throws(MalformedBytes) -> (kind: RowKind, form: UInt8) {
        let form: UInt8 = try number()
        guard let kind = RowKind(rawValue: form & RowForm.kind) else {
            throw MalformedBytes("a row of kind \(form & RowForm.kind)")
        }
        return (kind, form)
    }
    mutating func words(_ family: AddressFamily) throws(MalformedBytes) -> IPAddress {
        if family == .ipv4 { return IPAddress(IPv4Address(bits: try number())) }
        return IPAddress(high: try number(), low: try number(), family: .ipv6)
    }
    mutating func sides(_ family: AddressFamily, _ ipProtocol: UInt8) throws(MalformedBytes) -> ConnectionTuple {
        ConnectionTuple(
            source: try words(family), destination: try words(family), sourcePort: try number(),
            destinationPort: try number(), ipProtocol: ipProtocol)
    }
    mutating func tag() throws(MalformedBytes) -> Tag { Tag(bits: try number()) }
    /// Reads an age in nanoseconds and adds `older`. Overflows yield `.max`, which is older than any lifetime.
    mutating func age(plus older: UInt64 = 0) throws(MalformedBytes) -> UInt64 {
        let (age, overflows) = try longCount().multipliedReportingOverflow(by: RowForm.ageUnit)
        let (sum, isMore) = age.addingReportingOverflow(older)
        return overflows || isMore ? .max : sum
    }
}

/// The rows that a table encodes.
enum RowSelection {
    /// For routine comparisons: those that all hosts share for at least ``StateLimits/comparedNanoseconds``.
    case settled
    /// For a node that has just started: also those near their end, whose last use may not have been replicated.
    case shared
    /// Also connections without a reply.
    case all
}
