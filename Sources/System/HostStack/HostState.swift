// SPDX-License-Identifier: Apache-2.0
import Netlink
import Wire

/// The host's own network as it is.
package struct HostState: Sendable, Equatable {
    private var table = LinkTable([])
    package var links: [RouteNetlink.Link] {
        get { table.all }
        set { table = LinkTable(newValue) }
    }
    /// Addresses by the name of their link.
    package var addresses: [String: [InterfaceAddress]] = [:]
    /// Names of the links with a default route.
    package var exits: [AddressFamily: Set<String>] = [:]
    /// The families that the host forwards, and those of them that the node hasn't turned on.
    package var forwards: Set<AddressFamily> = []
    package var routes: Set<AddressFamily> = []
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

    /// The other end of a veth pair.
    package func peer(of name: String) -> RouteNetlink.Link? {
        link(name).flatMap { table[$0.lower] }
    }
}

extension RouteNetlink.Link {
    /// `IFF_*`.
    package enum Flag: UInt32 {
        case up = 0x1
        case running = 0x40
        case noARP = 0x80
        case promiscuous = 0x100
    }

    package func has(_ flag: Flag) -> Bool { flags & flag.rawValue != 0 }

    /// Whether it is a NIC, or made of some.
    package var isNIC: Bool { ["", "bond", "vlan"].contains(kind) && name != "lo" }
}
