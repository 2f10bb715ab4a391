// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization

/// The limits that have refused flow state or packets in the last minutes. Alarms and traces report them.
package final class Shortages: Sendable {
    /// The time of each one's last refusal; 0 until ``expire(now:)`` has seen it, because tables have no clock.
    private let times = Mutex<[Shortage: UInt64]>([:])

    /// Room for every port of a host, so that one tenant's refusals can't hide another's.
    private static let limit = 65_536
    /// Long enough for a scrape or a look at `status` after a burst.
    private static let lastingNanoseconds: UInt64 = 300_000_000_000

    package func note(_ shortage: Shortage) {
        times.withLock { if $0.count < Self.limit || $0[shortage] != nil { $0[shortage] = 0 } }
    }

    package var recent: Set<Shortage> { times.withLock { Set($0.keys) } }

    /// Call this about once a second.
    package func expire(now: UInt64) {
        times.withLock { times in
            times = times.mapValues { $0 == 0 ? now : $0 }.filter { now < $0.value + Self.lastingNanoseconds }
        }
    }
}
