// SPDX-License-Identifier: Apache-2.0
import Netlink
import Wire

/// The host's own network as it is.
package struct HostState: Sendable, Equatable {
    /// The link by which the host sends to the Internet from one of its addresses.
    package struct InternetPath: Sendable, Equatable {
        package var address: IPAddress
        package var link: String
    }

    /// Who has enabled IP forwarding.
    package enum ForwardingOwner: Sendable {
        case node
        /// The node, but others may have enabled it since without a trace, as under version 0.4.0.
        case shared
        case others
    }

    private var table = LinkTable([])
    package var links: [RouteNetlink.Link] {
        get { table.all }
        set { table = LinkTable(newValue) }
    }
    /// Addresses by the name of their link.
    package var addresses: [String: [InterfaceAddress]] = [:]
    /// The links that have a default route in the main table, or that route lookups for the Internet return.
    package var exits: [AddressFamily: Set<String>] = [:]
    /// Those of them whose private networks workloads reach too: they have such a default route, and are no VPN.
    package var lanExits: [AddressFamily: Set<String>] = [:]
    /// The next hops of the main table's default routes.
    package var gateways: Set<IPAddress> = []
    /// The host's usual path of each family, and that of each address with a routing rule of its own.
    package var internetPaths: [InternetPath] = []
    /// Without the node's own.
    package var routingRules: [RoutingRule] = []
    /// No entry for a family that the host doesn't forward.
    package var forwarding: [AddressFamily: ForwardingOwner] = [:]
    /// Links for which others have enabled IPv4 forwarding, although not for the whole host.
    package var forwardingLinks: Set<String> = []
    /// Exits for which others have disabled it, although the host forwards.
    package var nonForwardingExits: Set<String> = []
    /// Whether the kernel supports the ``FlushGuard``.
    package var hasOwnedTables = true
    /// Whether sources are checked against routes on all links (`rp_filter`).
    package var checksSources = false
    package var hasIPv6 = true
    /// Whether nftables sees the frames that a link sends, as from Linux 5.16.
    package var hasEgressHook = true

    package init() {}

    /// Reads links and addresses only.
    ///
    /// - Parameter isWorkload: whether a link leads to a workload. Such links are left out unless the host has a routable address there.
    package init(_ route: RouteNetlink, omitting isWorkload: (RouteNetlink.Link) -> Bool = { _ in false }) throws {
        let all = try LinkCache.links()
        let found = try route.addresses(of: all)
        let used = Set(found.lazy.filter { $0.own.v6?.isLinkLocal != true }.map { $0.link })
        table = LinkTable(all.filter { !isWorkload($0) || used.contains($0.name) })
        for address in found where table[address.link] != nil {
            addresses[address.link, default: []].append(InterfaceAddress(address.own, length: address.network.length))
        }
    }

    package func link(_ name: String) -> RouteNetlink.Link? { table[name] }

    package func link(_ index: Int32) -> RouteNetlink.Link? { table[index] }

    /// The other end of a veth pair.
    package func peer(of name: String) -> RouteNetlink.Link? {
        link(name).flatMap { table[$0.lower] }
    }
}

extension RouteNetlink.Link {
    /// `IFF_*`.
    package enum Flag: UInt32 {
        case up = 0x1
        case pointToPoint = 0x10
        case running = 0x40
        case noARP = 0x80
        case promiscuous = 0x100
    }

    package func has(_ flag: Flag) -> Bool { flags & flag.rawValue != 0 }

    /// Whether it is a NIC, or made of some.
    package var isNIC: Bool { ["", "bond", "vlan"].contains(kind) && name != "lo" }
}
