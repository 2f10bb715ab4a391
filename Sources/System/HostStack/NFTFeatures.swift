// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Netlink

/// Optional features of nftables. The kernel's version says little, because distributions backport and disable them.
struct NFTFeatures: Sendable {
    let hasEgressHook: Bool
    let hasOwnedTables: Bool

    /// Probes the kernel without changing the ruleset. Throws if it gives no definite answer, as without privileges.
    init(_ tables: NFTables) throws {
        func supports(_ messages: NetlinkMessage...) throws -> Bool {
            do {
                try tables.check(messages, "probe nftables")
                return true
            } catch let error as SystemError where [EOPNOTSUPP, EINVAL, ENOENT].contains(error.code) { return false }
        }
        let netdev = NFTables.Table(.netdev, "selvage_features")
        let egressHook: UInt32 = 1
        hasEgressHook = try supports(
            netdev.message(.newTable), netdev.chain("egress", hook: egressHook, priority: 0, device: "lo"))
        hasOwnedTables = try supports(NFTables.Table(.inet, netdev.name).createOwned)
    }
}
