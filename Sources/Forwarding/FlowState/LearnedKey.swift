// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import Wire

/// Key of a row that packets teach, such as a station's location or a neighbor's MAC.
protocol LearnedKey: Hashable, Sendable {
    associatedtype Value: Equatable, Sendable
    static var kind: RowKind { get }
    static var limits: LearnedLimits { get }
    /// Whether flows depend on entries, so that they are decided again when one expires.
    static var decidesFlows: Bool { get }
    /// Time for which an entry is kept after its last use, nanoseconds.
    static func lifetime(_ value: Value) -> UInt64
    /// Time for which the value applies, if that is shorter than its lifetime. The entry is then kept, but lookups don't find
    /// it.
    static func validity(_ value: Value) -> UInt64?
    /// Hash of the key, the same on every host.
    var digestKey: UInt64 { get }
    var family: AddressFamily { get }
    var tag: Tag { get }
    /// The tags of verdicts that a new value may change.
    func tags(_ value: Value) -> [Tag]
    /// Secondary keys, each of which finds one entry.
    func secondaryKeys(_ value: Value) -> [UInt64]
    /// Decides between entries with the same secondary key, ahead of their stamps; `nil`: the entry that changed last wins.
    static func rank(_ value: Value, _ stamp: RowStamp) -> UInt64?
    /// Whether the table keeps the keys for ``LearnedRows/takeLosers()``.
    static var notesLosers: Bool { get }
    /// Whether two entries can't be true at once, so that the later stamp wins regardless of ranks.
    func excludes(_ value: Value, _ other: Self, _ otherValue: Value) -> Bool
    /// Key of a list that several entries share.
    var list: UInt64? { get }
    /// Whether the entry ends with a workload. `ends` tells that for two addresses in a zone.
    func isEnded(_ value: Value, _ ends: (IPAddress, IPAddress, _ zone: Tag) -> Bool) -> Bool
    /// A datagram has room for a fixed number of log entries, so a large row takes several.
    var logEntries: Int { get }
    /// The shortest time between two replications of an unchanged entry.
    static func repeatInterval(_ value: Value) -> UInt64
    /// What a full table lacks.
    static var resource: Shortage.Resource { get }
    /// The port, or another holder of a limit, that an entry counts for.
    func port(_ value: Value) -> Tag
    static func digest(_ value: Value) -> UInt64
    func write(_ value: Value, into out: inout ByteWriter)
    init(reading reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes)
    func value(reading reader: inout ByteReader) throws(MalformedBytes) -> Value
    /// The fact to confirm before the entry expires; `nil` if it isn't confirmed.
    func learned(_ value: Value) -> Learned?
}

extension LearnedKey {
    static var limits: LearnedLimits { (StateLimits.learnedEntries, StateLimits.learnedPerPort) }
    static var decidesFlows: Bool { true }
    func learned(_ value: Value) -> Learned? { nil }
    func secondaryKeys(_ value: Value) -> [UInt64] { [] }
    var list: UInt64? { nil }
    func tags(_ value: Value) -> [Tag] { [tag] }
    static func rank(_ value: Value, _ stamp: RowStamp) -> UInt64? { nil }
    static var notesLosers: Bool { false }
    func excludes(_ value: Value, _ other: Self, _ otherValue: Value) -> Bool { false }
    func isEnded(_ value: Value, _ ends: (IPAddress, IPAddress, _ zone: Tag) -> Bool) -> Bool { false }
    var logEntries: Int { 1 }
    static func repeatInterval(_ value: Value) -> UInt64 { lifetime(value) / 8 }
    static var resource: Shortage.Resource {
        switch kind {
        case .connection: .connections
        case .translation: .translations
        case .station, .neighbor: .stations
        case .affinity: .affinities
        case .lease: .leases
        case .health: .healths
        case .group: .groups
        case .route: .routes
        case .entry: .records
        case .loan, .block: .loans
        case .name: .names
        }
    }
    static func validity(_ value: Value) -> UInt64? { nil }
}

/// Numbers of entries in all and for one ``LearnedKey/port(_:)``, at most.
typealias LearnedLimits = (total: Int, perPort: Int)

/// Limits of entries in all and per port, so that one port can't fill the table. Stations and neighbors share one instance.
final class LearnedBounds: Sendable {
    private let limits: LearnedLimits

    init(_ limits: LearnedLimits) { self.limits = limits }

    private struct Counts {
        var total = 0
        var ofPort: [Tag: Int] = [:]
        var refused: UInt64 = 0
    }
    private let counts = Mutex(Counts())

    func take(_ port: Tag) -> Bool {
        counts.withLock { counts in
            guard counts.total < limits.total, counts.ofPort[port, default: 0] < limits.perPort else {
                counts.refused &+= 1
                return false
            }
            counts.total += 1
            counts.ofPort[port, default: 0] += 1
            return true
        }
    }

    func hasRoom(_ port: Tag) -> Bool {
        counts.withLock { $0.total < limits.total && $0.ofPort[port, default: 0] < limits.perPort }
    }

    func give(back port: Tag) {
        counts.withLock { counts in
            counts.total -= 1
            counts.ofPort.countDown(port)
        }
    }

    func refuse() { counts.withLock { $0.refused &+= 1 } }
    var refused: UInt64 { counts.withLock { $0.refused } }
}
