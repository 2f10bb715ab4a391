// SPDX-License-Identifier: Apache-2.0
import Netlink
import Wire

/// The interfaces without which the host would be cut off. The node neither binds nor closes them.
package struct VitalInterfaces: Sendable, Equatable {
    /// Why the host needs each interface, by name. A reason continues a sentence that begins with the name.
    package private(set) var reasons: [String: String] = [:]

    package static let remedy =
        "bind a spare NIC, share this one with nic: instead of interface:, or set outside: hosts on a router"

    package init() {}

    /// - Parameters:
    ///   - addresses: the host's addresses for nodes and tunnels, each with the name of a link that has it.
    ///   - peers: the routes to the other nodes and hosts.
    package init(
        _ links: LinkStack, addresses: [(address: IPAddress, link: String)], defaults: [RouteNetlink.Egress],
        peers: [(address: IPAddress, route: RouteNetlink.Egress)]
    ) {
        var needed: [(link: RouteNetlink.Link, reason: String)] = []
        if let loopback = links["lo"] { needed.append((loopback, "is the host's loopback interface")) }
        for (address, name) in addresses {
            guard let link = links[name] else { continue }
            needed.append((link, "has the host's address \(address)"))
        }
        let routes =
            defaults.map { ($0, "carries the host's default route") }
            + peers.map { ($0.route, "carries the host's route to \($0.address)") }
        for (route, reason) in routes {
            // A machine must not make its own interface vital by playing a router.
            let trusted = route.links.compactMap { links[$0] }.filter {
                !route.isAutoconfigured || !$0.mayLeadToMachine
            }
            needed += trusted.map { ($0, reason) }
        }
        for (link, reason) in needed where reasons[link.name] == nil { reasons[link.name] = reason }
        var seen: Set<Int32> = []
        for (link, reason) in needed { markLinks(below: link, "is below \(link.name), which \(reason)", links, &seen) }
    }

    private mutating func markLinks(
        below link: RouteNetlink.Link, _ reason: String, _ links: LinkStack, _ seen: inout Set<Int32>
    ) {
        guard seen.insert(link.index).inserted else { return }
        for lower in links.links(below: link) {
            // Both engines leave a VLAN's frames to the VLAN's interface, so its card may be bound.
            if link.vlan == nil, reasons[lower.name] == nil { reasons[lower.name] = reason }
            markLinks(below: lower, reason, links, &seen)
        }
    }
}
