// SPDX-License-Identifier: Apache-2.0
import Netlink
import Wire

extension HostState {
    /// Destinations for route lookups; nothing is sent to them. They are spread over the address space and are really routed,
    /// because a host with a full BGP table has no route for others.
    private static let samples = [
        "1.1.1.1", "8.8.8.8", "193.0.14.129", "202.12.27.33", "2001:7fd::1", "2606:4700::1", "2a00:1450::1",
    ].compactMap { IPAddress($0) }

    /// The host's addresses that routing rules select by source, in order. A mark has room for 255.
    package var sourceRoutedAddresses: [IPAddress] {
        let sources = routingRules.filter(\.selectsBySource).compactMap(\.source)
        if sources.isEmpty { return [] }
        let own = addresses.filter { !$0.key.hasPrefix(EgressID.prefix) }.values.joined().map(\.address)
        return Array(Set(own).filter { address in sources.contains { $0.contains(address) } }.sorted().prefix(255))
    }

    /// - Parameter defaults: the default routes of the main table.
    mutating func findExits(_ route: RouteNetlink, defaults: [RouteNetlink.Egress]) {
        gateways = Set(defaults.flatMap(\.gateways))
        for found in defaults {
            lanExits[found.family, default: []].formUnion(
                addExits(found).filter { $0.kind != "tun" && !$0.has(.pointToPoint) && !$0.has(.noARP) }.map(\.name))
        }
        for sample in Self.samples { addExits(route.route(to: sample)) }
        let usual = [AddressFamily.ipv4, .ipv6].compactMap { try? route.source(toward: HostProbe.remote($0)) }
        for address in usual + sourceRoutedAddresses.filter({ !usual.contains($0) })
        where address.v6?.isLinkLocal != true {
            let found = addExits(route.route(to: HostProbe.remote(address.family), from: address))
            let own = found.first { addresses[$0.name]?.contains { $0.address == address } == true }
            if let link = own ?? found.first { internetPaths.append(InternetPath(address: address, link: link.name)) }
        }
    }

    /// A longer prefix than the Internet has is a split tunnel's route to a name server, and makes no exit.
    @discardableResult
    private mutating func addExits(_ route: RouteNetlink.Egress?) -> [RouteNetlink.Link] {
        guard let route, route.prefixLength <= (route.family == .ipv4 ? 24 : 48) else { return [] }
        let found = route.links.compactMap { link($0) }.filter { $0.has(.up) }
        for link in found { exits[route.family, default: []].insert(link.name) }
        return found
    }
}

extension RoutingRule {
    /// Whether it routes all packets that the host sends from some addresses, as for a second uplink.
    package var selectsBySource: Bool {
        source != nil && !isInverted && markMask == 0 && !hasOtherSelectors && inputInterface ?? "lo" == "lo"
    }
}
