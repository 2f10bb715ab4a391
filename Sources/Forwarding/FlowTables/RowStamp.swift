// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// Time and host of the beginning of a row of flow state. Of two rows about the same thing the one with the later stamp stands, on
/// every host and in whatever order they arrive. So hosts needn't agree on rows.
///
/// The highest bit is a rank: rows whose beginning was seen stand above rows picked up in the middle of a connection. Wall-clock
/// milliseconds follow, then the host's number, which decides between rows of the same time. A host that knows an earlier row makes
/// the stamp of its own row later, whatever its clock shows.
public struct RowStamp: Sendable, Hashable, Comparable {
    /// 1 bit of rank, 47 bits of milliseconds, 16 bits of the host's number.
    public let bits: UInt64

    /// A stamp from another host.
    public init(bits: UInt64) { self.bits = bits }

    public static let none = RowStamp(bits: 0)

    /// The host's number.
    public var origin: UInt16 { UInt16(truncatingIfNeeded: bits) }
    /// Milliseconds since 1970, by the host's clock.
    public var milliseconds: UInt64 { bits >> 16 & 0x7fff_ffff_ffff }
    /// Whether the beginning was seen, so that the row stands above those picked up later.
    public var isBeginning: Bool { bits >> 63 == 1 }

    /// Compares rank, time and host, in this order.
    @inlinable public static func < (a: RowStamp, b: RowStamp) -> Bool { a.bits < b.bits }
}

/// Makes stamps of one host. It follows the clock that is furthest ahead among all hosts. So a row that begins after another one
/// was announced gets a later stamp, even if this host doesn't know the other row. Clocks of hosts may differ by any time, and may
/// restart in the past.
public final class RowStamps: Sendable {
    /// The host's number.
    public let origin: UInt16
    /// Nanoseconds to add to the caller's clock for the time since 1970, or later. Changes of the wall clock have no effect.
    private let offset: Atomic<UInt64>

    /// Creates a maker of stamps.
    ///
    /// - Parameter offset: nanoseconds to add to the caller's clock for the time since 1970.
    public init(origin: UInt16 = 0, offset: UInt64 = 0) {
        self.origin = origin
        self.offset = Atomic(offset)
    }

    /// Limit for clocks to follow: the year 2527, which still fits into 64 bits of nanoseconds. Later times are errors.
    private static let latest: UInt64 = 1 << 44

    /// Milliseconds since 1970, by the clock that is furthest ahead.
    public func milliseconds(now: UInt64) -> UInt64 { (now &+ offset.load(ordering: .relaxed)) / 1_000_000 }

    /// Follows the clock of another host, in milliseconds since 1970. Later stamps of this host aren't earlier than that.
    public func follow(_ milliseconds: UInt64, now: UInt64) {
        guard milliseconds > self.milliseconds(now: now), milliseconds < RowStamps.latest else { return }
        offset.max(milliseconds * 1_000_000 &- now, ordering: .relaxed)
    }

    /// The stamp of this host that is one millisecond later than another.
    public func next(justAfter old: RowStamp) -> RowStamp {
        RowStamp(bits: (old.bits >> 16 &+ 1) << 16 | UInt64(origin))
    }

    /// Makes a stamp that is later than a known one.
    ///
    /// - Parameter isBeginning: whether the beginning was seen. The rank is never lower than that of `old`.
    public func next(after old: RowStamp = .none, isBeginning: Bool = true, now: UInt64) -> RowStamp {
        let milliseconds = max(milliseconds(now: now), old.milliseconds + 1) & 0x7fff_ffff_ffff
        let rank: UInt64 = isBeginning || old.isBeginning ? 1 : 0
        return RowStamp(bits: rank << 63 | milliseconds << 16 | UInt64(origin))
    }
}
