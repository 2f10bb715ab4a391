// SPDX-License-Identifier: Apache-2.0
import Wire

/// Sums of a table's rows, by which two hosts find differences without sending all rows. Rows are divided into buckets by key, and
/// each bucket has a sum. Rows are also counted by the host where they began.
///
/// Each bucket has the time of its last change: a recent change may still be on its way to the other host.
package struct TableDigest: Sendable {
    /// Number of buckets.
    package static let buckets = 1024

    package private(set) var sums = [UInt64](repeating: 0, count: buckets)
    /// The part of ``sums`` for rows that may have expired on other hosts already. Routine comparisons leave them out.
    package private(set) var fading = [UInt64](repeating: 0, count: buckets)
    /// The latest time seen. Flows report their use with the time of their last packet, which may be seconds ago.
    private var clock: UInt64 = 0
    /// Each host looks for expired rows once a second, so another host may notice the same expiry this much later.
    private static let expirySkewNanoseconds: UInt64 = 1_200_000_000
    /// Time of each bucket's last change, or the time until which other hosts will have made it too.
    package private(set) var changed = [UInt64](repeating: 0, count: buckets)
    /// Number of rows and their sum, by the number of the host where they began.
    package private(set) var origins: [UInt16: (count: Int, sum: UInt64)] = [:]

    package init() {}

    /// The bucket of a key.
    @inline(__always)
    package static func bucket(_ key: UInt64) -> Int { Int(truncatingIfNeeded: key >> 32) & (buckets - 1) }

    @inline(__always)
    package mutating func add(key: UInt64, value: UInt64, origin: UInt16, _ now: UInt64) {
        toggle(key, value, origin, 1, now)
    }

    /// Removes a row, or its old state before a change.
    @inline(__always)
    package mutating func remove(key: UInt64, value: UInt64, origin: UInt16, _ now: UInt64) {
        toggle(key, value, origin, -1, now)
    }

    /// Keeps a bucket out of routine comparisons until the other hosts have noticed a row's expiry too.
    package mutating func awaitExpiry(key: UInt64, _ now: UInt64) {
        changed[Self.bucket(key)] = now + Self.expirySkewNanoseconds
    }

    mutating func advance(to now: UInt64) { clock = max(clock, now) }

    package func sum(of bucket: Int, isFull: Bool) -> UInt64 { isFull ? sums[bucket] : sums[bucket] ^ fading[bucket] }

    private static func sum(_ key: UInt64, _ value: UInt64) -> UInt64 { mix(key, value ^ 0x6c62_272e_07bb_0142) }

    private mutating func toggle(
        _ key: UInt64, _ value: UInt64, _ origin: UInt16, _ count: Int, _ now: UInt64, isFading: Bool = false
    ) {
        let sum = Self.sum(key, value)
        let bucket = TableDigest.bucket(key)
        sums[bucket] ^= sum
        advance(to: now)
        if isFading { fading[bucket] ^= sum } else { changed[bucket] = max(changed[bucket], clock) }
        let known = origins[origin] ?? (0, 0)
        origins[origin] = known.count + count == 0 ? nil : (known.count + count, known.sum ^ sum)
    }
}

extension ConnectionRecord {
    /// Key in a ``TableDigest``, the same on all hosts and for both directions.
    package var digestKey: UInt64 { mix(original.hash(0x5e1f_a6e0_0000_0001), zone.bits) }
    fileprivate var digestValue: UInt64 { mix(stamp.bits ^ tuplesHash, UInt64(life.milestones) | 1 << 32) }
}

/// Only connections that all hosts share are summed.
extension TableDigest {
    mutating func toggleFading(_ record: inout some ConnectionRecord, _ now: UInt64) {
        record.life.isFading.toggle()
        guard record.life.isShared else { return }
        fading[Self.bucket(record.digestKey)] ^= Self.sum(record.digestKey, record.digestValue)
        awaitExpiry(key: record.digestKey, now)
    }

    mutating func add(_ record: some ConnectionRecord, _ now: UInt64) {
        if record.life.isShared {
            toggle(record.digestKey, record.digestValue, record.stamp.origin, 1, now, isFading: record.life.isFading)
        }
    }

    mutating func remove(_ record: some ConnectionRecord, _ now: UInt64) {
        if record.life.isShared {
            toggle(record.digestKey, record.digestValue, record.stamp.origin, -1, now, isFading: record.life.isFading)
        }
    }
}
