// SPDX-License-Identifier: Apache-2.0
import Gateway
import Store
import Topology
import Wire

/// The announcements of one uplink, and the reason if some are missing.
package struct RouteAdvertisement: Sendable, Equatable {
    package var prefixes: Set<Prefix> = []
    /// Why prefixes are missing or less preferred, with the remedy; `nil` if none is.
    package var explanation: String?
    package var alarm: Alarm?

    /// - Parameters:
    ///   - own: floating addresses of this host's machines.
    ///   - announced: returns the prefixes of the uplink's router on this host, with or without omissions.
    package init(
        _ plan: UplinkPlan, _ policy: AnnouncementPolicy, own: @autoclosure () -> Set<Prefix>,
        announced: (_ withOmissions: Bool) -> Set<Prefix>
    ) {
        guard plan.speaker?.announced.isEmpty == false else {
            explanation = "the router has no networks to announce: list them in bgp.announce"
            return
        }
        switch policy.stance {
        case .starting: explanation = "the node has just started, and is looking for the other hosts"
        case .announcing:
            prefixes = announced(true)
            explanation = Self.explain(prefixes, omitted: announced(false).subtracting(prefixes))
        case .lastResort(let reason) where plan.isLastResort:
            prefixes = announced(true)
            alarm = reason.alarm(plan.path, isLastResort: true)
        case .steppingBack(let reason), .lastResort(let reason):
            // No other host reaches this one's machines. But a cluster with a leader may reassign their addresses.
            if !policy.isStale { prefixes = announced(true).intersection(own()) }
            alarm = reason.alarm(plan.path, isLastResort: false)
        }
        if let alarm { explanation = alarm.text }
        if policy.stance.reason?.lack == .permission { alarm = nil }
    }

    /// Omitted prefixes that an explanation names, at most.
    private static let mostNamed = 8

    private static func explain(_ prefixes: Set<Prefix>, omitted: Set<Prefix>) -> String? {
        guard omitted.isEmpty else {
            let names = omitted.sorted().prefix(mostNamed).map(\.description).joined(separator: ", ")
            return "no pool member or workload is reachable at "
                + "\(names)\(omitted.count > mostNamed ? " and others" : ""): "
                + "see selvage status"
        }
        return prefixes.isEmpty
            ? "no prefix in bgp.announce is reachable on this host: compare the list with the router's networks" : nil
    }
}
