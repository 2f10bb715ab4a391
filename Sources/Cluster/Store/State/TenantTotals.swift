// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology
import Wire

/// Sums over each tenant's objects. They follow from the stored rows, and are updated with each change.
package struct TenantTotals: Sendable, Equatable {
    /// The sums of one tenant.
    package struct Totals: Sendable, Equatable {
        package var quotaBytes = 0
        /// Changes whenever an object is created, changed or deleted, except when ports with an owner, such as
        /// those of containers, only come and go.
        /// Part of the command format.
        package var fingerprint: UInt64 = 0
    }

    private var totals = TreeDictionary<String, Totals>()

    package subscript(_ tenant: String) -> Totals { totals[tenant] ?? Totals() }

    /// - Parameter sign: 1 to add an object, -1 to remove it.
    mutating func count(_ object: TopologyObject, _ stamp: ClusterState.Stamp, of tenant: String?, sign: Int) {
        guard let tenant else { return }
        var sums = self[tenant]
        sums.quotaBytes += sign * object.quotaBytes(storedAs: stamp.size)
        if object.as(Port.self)?.owner == nil || stamp.version.modified != stamp.version.created {
            let revision = stamp.version.modified
            sums.fingerprint &+=
                UInt64(truncatingIfNeeded: sign)
                &* mix(revision ^ 0x9e37_79b9_7f4a_7c15, revision ^ 0xe703_7ed1_a0b4_28db)
        }
        totals[tenant] = sums == Totals() ? nil : sums
    }
}
