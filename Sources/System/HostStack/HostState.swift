// SPDX-License-Identifier: Apache-2.0
import Netlink
import Wire

/// The host's own network as it is.
package struct HostState: Sendable, Equatable {
    package var links: [RouteNetlink.Link] = [] {
        didSet {

            placeOfName = Dictionary(zip(links.lazy.map(\.name), 0...)) { first, _ in first }
            placeOfIndex = Dictionary(zip(links.lazy.map(\.index), 0...)) { first, _ in first }
        }
    }
    private var placeOfName: [String: Int] = [:]
    private var placeOfIndex: [Int32: Int] = [:]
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
    package init(_ route: RouteNetlink) throws { try read(route) }

    private mutating func read(_ route: RouteNetlink) throws {
        links = try LinkCache.links()
        for address in try route.addresses(of: links) {
            addresses[address.link, default: []].append(InterfaceAddress(address.own, length: address.network.length))
        }
    }

    package func link(_ name: String) -> RouteNetlink.Link? { placeOfName[name].map { links[$0] } }

    /// The other end of a veth pair.
    package func peer(of name: String) -> RouteNetlink.Link? {
        link(name).flatMap { placeOfIndex[$0.lower] }.map { links[$0] }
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

    /// Whether it is a network card, or made of some.
    package var isCard: Bool { ["", "bond", "vlan"].contains(kind) && name != "lo" }
}
