// SPDX-License-Identifier: Apache-2.0
import Netlink

/// Decides when a datapath reads all its ports and chains from the kernel. Notifications announce changes at once, so
/// audits only make up for lost ones, and a host with more ports runs them less often.
struct AuditSchedule {
    /// Fewer ports are cheap enough to audit at every check.
    private static let minPorts = 16
    private static let nanosecondsPerPort: UInt64 = 20_000_000

    private var linkCursor = 0
    private var last: UInt64 = 0

    /// The links that have changed since the last call; `nil` if that is unknown.
    mutating func changedLinks() -> Set<Int32>? { LinkCache.changes(since: &linkCursor) }

    mutating func isDue(ports: Int, force: Bool, now: UInt64) -> Bool {
        guard force || ports < Self.minPorts || now >= last + UInt64(ports) * Self.nanosecondsPerPort else {
            return false
        }
        last = now
        return true
    }
}
