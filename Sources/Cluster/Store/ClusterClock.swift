// SPDX-License-Identifier: Apache-2.0
import Linux
import Synchronization

/// The time of day by which a node decides: that of its host, unless most other hosts agree on another one. So one
/// wrong clock neither ends credentials nor prolongs them. Any thread may use it.
package final class ClusterClock: Sendable {
    /// Difference up to which two clocks agree, seconds.
    package static let toleranceSeconds: Int64 = 30
    /// The start of 2025, before this program existed. A clock that shows an earlier time is wrong.
    package static let earliest: Int64 = 1_735_689_600

    /// Seconds by the monotonic clock. Waiting is measured by it, because it never jumps.
    package static var uptime: Int64 { Int64(monotonicNanoseconds() / 1_000_000_000) }

    /// The agreed time minus ``uptime``; `.min` while no other clock is known.
    private let origin = Atomic<Int64>(.min)

    package init() {}

    /// Seconds since the Unix epoch.
    package var now: Int64 {
        let own = wallSeconds()
        let origin = origin.load(ordering: .relaxed)
        guard origin != .min else { return own }
        let agreed = origin + Self.uptime
        return Self.agree(own, agreed) ? own : agreed
    }

    /// Sets the time that the hosts agree on at this moment; `nil` if no other clock is known.
    package func follow(_ agreed: Int64?) {
        origin.store(agreed.map { $0 - Self.uptime } ?? .min, ordering: .relaxed)
    }

    package static func agree(_ one: Int64, _ other: Int64) -> Bool { abs(one - other) <= toleranceSeconds }
}
