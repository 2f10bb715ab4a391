// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink

/// Keeps egress links from filling the kernel's table of connections, which the host's tunnels and its own servers need too.
///
/// A rule that counts would walk a list for each new connection. So the table is read instead, and only when it is half full.
package struct TrackingShares: Sendable {
    private var last: (zones: Set<UInt16>, read: UInt64)?
    /// Time between readings, nanoseconds.
    private static let interval: UInt64 = 5_000_000_000

    package init() {}

    /// The zones of the egress links with more than an equal share of half the table.
    @available(*, noasync)
    package mutating func crowdedZones() throws -> Set<UInt16> {
        let numbers = ["count", "max"].compactMap {
            sysctlValue("net/netfilter/nf_conntrack_\($0)").flatMap { Int($0) }
        }
        guard numbers.count == 2, case let half = numbers[1] / 2, half > 0, numbers[0] > half else {
            last = nil
            return []
        }
        if let last, monotonicNanoseconds() < last.read + Self.interval { return last.zones }
        let counts = try TrackedConnection.countsByZone().filter { EgressID.zones.contains($0.key) }
        let zones = Set(counts.filter { $0.value > half / counts.count }.keys)
        last = (zones, monotonicNanoseconds())
        return zones
    }
}
