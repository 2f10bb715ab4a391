// SPDX-License-Identifier: Apache-2.0
import Netlink
import Wire

/// Keeps the node's routing rules in force. With hundreds of them, they are read and compared only after a change.
struct RoutingRuleWriter {
    private let monitor = try? RoutingRuleMonitor()
    private var found: (own: Set<RoutingRule>, others: [RoutingRule])?
    private var written: [RoutingRule] = []
    /// Whether ``found`` has been compared with ``written``.
    private var isVerified = false

    mutating func read(_ route: RouteNetlink) throws -> (own: Set<RoutingRule>, others: [RoutingRule]) {
        if monitor?.hasChanged() != false { (found, isVerified) = (nil, false) }
        if let found { return found }
        let all = try route.rules()
        let rules = (Set(all.filter(\.isOwn)), all.filter { !$0.isOwn })
        found = rules
        return rules
    }

    /// Adds before it removes, so that moving a rule loses no packet. Returns a report if that repaired damage.
    mutating func write(_ wanted: [RoutingRule], _ route: RouteNetlink) throws -> HostReport? {
        let present = try read(route).own
        if isVerified, written == wanted { return nil }
        let before = exchange(&written, with: [])
        isVerified = false
        for rule in wanted where !present.contains(rule) { try route.add(rule) }
        for rule in present.subtracting(wanted) { try route.remove(rule) }
        guard try read(route).own == Set(wanted) else {
            throw Explanation("another program keeps changing the node's routing rules")
        }
        (written, isVerified) = (wanted, true)
        if present.isSuperset(of: before) { return nil }
        return HostReport(
            .links, "another program removed the routing rules for \(EgressID.prefix)*: they were restored")
    }
}
