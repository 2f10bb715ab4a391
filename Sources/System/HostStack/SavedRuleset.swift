// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux

/// The node's tables in the firewall that a host loads at boot. `nft list ruleset` saves them with the operator's own.
package enum SavedRuleset {
    private static let files = ["/etc/nftables.conf", "/etc/sysconfig/nftables.conf", "/etc/nftables.nft"]

    /// `nil` if there are none. Chains of the netdev family name interfaces, and on older kernels nft refuses the whole
    /// file unless these exist.
    package static func check() -> (conflict: HostConflict, breaksBoot: Bool)? {
        for file in files {
            let text = "\n" + (Files.text(of: file, limit: 16 << 20) ?? "")
            let breaksBoot = text.withCString { strstr($0, "\ntable netdev selvage") != nil }
            guard breaksBoot || text.withCString({ strstr($0, "\ntable inet selvage_") != nil }) else { continue }
            let effect =
                breaksBoot
                ? "which name interfaces that don't exist at boot, so the host may start without its firewall"
                : "whose old rules apply after each reload, until the node replaces them"
            let remedy = "sed -i '/^table [a-z]* selvage/,/^}/d' \(file)"
            return (HostConflict(cause: "\(file) contains Selvage's tables, \(effect)", remedy: remedy), breaksBoot)
        }
        return nil
    }
}
