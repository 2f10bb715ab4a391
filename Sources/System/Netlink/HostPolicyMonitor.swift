// SPDX-License-Identifier: Apache-2.0
import Linux

/// Waits for changes of nftables and of routing rules, in the network namespace where it was opened.
package struct HostPolicyMonitor: Sendable {
    private let firewall: RuleMonitor
    private let routing: RoutingRuleMonitor

    package init() throws {
        firewall = try RuleMonitor()
        routing = try RoutingRuleMonitor()
    }

    /// Returns whether anything has changed.
    package func wait(milliseconds: Int32) -> Bool {
        _ = waitReadable(any: [firewall.descriptor, routing.socket.descriptor], timeoutMilliseconds: milliseconds)
        return [routing.hasChanged(), !firewall.authors().isEmpty].contains(true)
    }
}

/// Detects changes of routing rules.
package struct RoutingRuleMonitor: Sendable {
    fileprivate let socket: NetlinkSocket

    package init() throws {
        socket = try NetlinkSocket(protocol: 0)
        try socket.join(group: 8)  // RTNLGRP_IPV4_RULE
        try socket.join(group: 19)  // RTNLGRP_IPV6_RULE
    }

    /// Whether any has changed since the last call.
    package func hasChanged() -> Bool {
        var hasChanged = false
        let isWhole = try? socket.drain { _ in hasChanged = true }
        return hasChanged || isWhole != true
    }
}
