// SPDX-License-Identifier: Apache-2.0
import HostStack
import Machines
import Topology
import Wire

extension HostPlan {
    /// The gateways by network. A route that could cut the host off becomes an issue instead.
    mutating func routes(of attachment: DesiredHostState.Attachment) -> [Prefix: IPAddress] {
        var routes: [Prefix: IPAddress] = [:]
        for network in attachment.routes {
            func refuse(_ reason: String, _ remedy: String) {
                let cause = "the host can't route \(network) through \(attachment.bridge): \(reason)"
                issues.append(
                    Issue(subject: attachment.leg.boundInterface, cause: cause, remedy: remedy, isRefusal: true))
            }
            let own = attachment.settings.addresses.first { $0.address.family == network.family }
            if let conflict = conflict(with: network, of: attachment) {
                let remedy =
                    podNetwork(of: attachment) == nil
                    ? "give selvage attach --route a network that the host doesn't use"
                    : "renumber that network, or give Kubernetes another Service CIDR"
                refuse("it overlaps \(conflict)", remedy)
            } else if let gateway = own.flatMap(attachment.settings.gateway) {
                routes[network] = gateway
            } else {
                refuse("the bridge has no gateway of that address family", "link a router to the bridge")
            }
        }
        // Without any route to the entry addresses, rp_filter would drop the replies of NodePorts.
        if podNetwork(of: attachment) != nil, state.checksSources, state.exits[.ipv4] == nil {
            let own = attachment.settings.addresses.first { $0.address.family == .ipv4 }
            routes[Transit.entryNetwork(.ipv4)] = own.flatMap(attachment.settings.gateway)
        }
        return routes
    }

    private func conflict(with route: Prefix, of attachment: DesiredHostState.Attachment) -> String? {
        if let reserved = EgressPolicy.hostOnly.first(where: route.overlaps) {
            return "the reserved network \(reserved)"
        }
        for (link, addresses) in state.addresses.sorted(by: { $0.key < $1.key }) where link != attachment.leg.interface
        {
            // A single address stays local whatever the route says. DNS caches take a Service's address that way.
            if let own = addresses.first(where: { $0.network.overlaps(route) && $0.length < route.family.width }) {
                return "\(own.network) of the interface \(link)"
            }
        }
        return node(in: route)
    }

    /// Describes a node whose address lies in a network.
    func node(in network: Prefix) -> String? {
        desired.tunnelAddresses.union(environment.nodeAddresses).filter(network.contains).min().map {
            "the node at \($0)"
        }
    }
}
