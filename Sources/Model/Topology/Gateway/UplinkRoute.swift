// SPDX-License-Identifier: Apache-2.0
import Wire

/// Routes to one destination, as reported by an uplink's routing daemon.
package struct UplinkRoute: Sendable, Hashable {
    /// Next hops outside. The unspecified address means that the destination is on the uplink's own network. Empty: this uplink
    /// doesn't reach the destination.
    package var gateways: [IPAddress]
    /// Cost, comparable among all uplinks of a router. The lowest wins.
    package var metric: UInt32

    /// The destination isn't reachable by the uplink.
    package static let withdrawn = UplinkRoute(gateways: [], metric: 0)
    /// The same route marked as stale, after its daemon restarted. It is used only if there is no other.
    package var stale: UplinkRoute { UplinkRoute(gateways: gateways, metric: Self.staleMetric) }
    /// Higher than the metric of any daemon.
    private static let staleMetric = UInt32.max
    /// Next hops of one destination and uplink, at most.
    package static let mostGateways = 32

    package init(gateways: [IPAddress], metric: UInt32) {
        self.gateways = gateways.sorted()
        self.metric = metric
    }
}
