// SPDX-License-Identifier: Apache-2.0
import Netlink
import Wire

/// The filters that keep machines and strangers out of the host. ``FilterWriter`` alone puts them in force and repairs them.
///
/// They are no part of ``HostNetwork``: they change in step with bindings, and must not wait for `nft`.
package struct InterfaceFilters: Sendable, Equatable {
    /// The rule of one interface.
    package enum Rule: Sendable, Equatable {
        /// Nothing passes between the interface and the host's stack, except the host's own VLANs.
        case closed(except: Set<VLANTag>)
        /// The same for received frames only. Packet sockets still receive and send.
        case closedInbound(except: Set<VLANTag>)
        /// A tunnel interface receives from these outer sources only.
        case tunnel(sources: Set<IPv4Address>)

        /// The filters, in an order in which adding them drops nothing that the rule lets pass.
        package var filters: [TrafficFilter] {
            switch self {
            case .closed(let vlans): [.dropAll(.ingress, except: vlans), .dropAll(.egress, except: vlans)]
            case .closedInbound(let vlans): [.dropAll(.ingress, except: vlans)]
            case .tunnel(let sources): sources.sorted().map(TrafficFilter.accept) + [.dropOtherSources]
            }
        }
    }

    /// Rules by the index of their interface.
    package var rules: [Int32: Rule] = [:]

    package init() {}

    /// The steps from the filters that an interface has to those that it needs. Additions come first.
    package static func steps(
        from found: Set<TrafficFilter>, to wanted: [TrafficFilter]
    ) -> (add: [TrafficFilter], remove: [TrafficFilter]) {
        let added = wanted.filter { !found.contains($0) }
        let removed = found.subtracting(wanted).filter { old in !added.contains { $0.replaces(old) } }
        // Without its last filter a tunnel accepts all sources, so that one goes first.
        let first: [TrafficFilter] = removed.filter { $0 == .dropOtherSources }
        let rest: [TrafficFilter] = removed.filter { $0 != .dropOtherSources }
        return (added, first + rest)
    }
}
