// SPDX-License-Identifier: Apache-2.0
import Linux

/// Waits for changes of nftables and of routing rules, in the network namespace where it was opened.
package struct HostPolicyMonitor: Sendable {
    private let firewall: RuleMonitor
    private let routing: NetlinkSocket

    package init() throws {
        firewall = try RuleMonitor()
        routing = try NetlinkSocket(protocol: 0)
        try routing.join(group: 8)  // RTNLGRP_IPV4_RULE
        try routing.join(group: 19)  // RTNLGRP_IPV6_RULE
    }

    /// Returns whether anything has changed.
    package func wait(milliseconds: Int32) -> Bool {
        let isReadable = waitReadable(
            any: [firewall.descriptor, routing.descriptor], timeoutMilliseconds: milliseconds)
        _ = try? routing.drain { _ in }
        return !firewall.authors().isEmpty || isReadable[1]
    }
}
