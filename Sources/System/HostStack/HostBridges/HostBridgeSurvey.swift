// SPDX-License-Identifier: Apache-2.0
import Netlink
import Wire

/// The Linux bridges that hypervisors plug guests into, and the relays of those guests, as the kernel has them.
package struct HostBridgeSurvey: Sendable {
    /// The aliases that mark a bridge as the node's: one that it created, and one that it took over.
    static let createdAlias = "selvage"
    static let existingAlias = "selvage (existing bridge)"

    let links: LinkTable
    /// A routable address of each link that has one.
    private let addresses: [String: IPAddress]

    /// Not from the link cache: the kernel doesn't announce the aliases of links that are down.
    package init(_ route: RouteNetlink) throws {
        let links = try route.links()
        let routable = try route.addresses(of: links).filter { $0.own.v6?.isLinkLocal != true }
        self.links = LinkTable(links)
        addresses = Dictionary(routable.map { ($0.link, $0.own) }, uniquingKeysWith: min)
    }

    /// Whether the node has left anything that it may have to remove.
    package var hasOwnLinks: Bool { links.all.contains { $0.isHostBridge || GuestRelay(peer: $0) != nil } }

    package var relays: [GuestRelay] { links.all.compactMap(GuestRelay.init(peer:)) }

    /// Whether the node must keep a former host bridge closed. If it also has a NIC, the host may depend on it.
    func hasOnlyGuests(_ name: String) -> Bool {
        let members = members(of: name)
        return !members.isEmpty && members.allSatisfy(leadsToGuest)
    }

    /// Why a name can't be a `hostBridge` here. The reason continues a sentence that begins with the name.
    package func refusal(of name: String) -> String? {
        guard let bridge = links[name] else { return nil }
        if bridge.kind != "bridge" { return "is an interface, but not a Linux bridge" }
        if let address = addresses[name] { return "has the host's address \(address)" }
        // A hypervisor's users can stack a macvlan on the bridge. That must not disconnect the other guests.
        if bridge.isHostBridge { return nil }
        if let upper = links.all.first(where: { $0.lower == bridge.index || $0.index == bridge.master }) {
            return "is used by \(upper.name)"
        }
        return members(of: name).first { !leadsToGuest($0) }.map { "contains the host's interface \($0.name)" }
    }

    package func members(of name: String) -> [RouteNetlink.Link] {
        guard let index = links[name]?.index else { return [] }
        return links.all.filter { $0.master == index }
    }

    /// A tap, or a veth whose peer the host doesn't use. The peer of Proxmox's `fwpr` is in the guest's firewall bridge.
    package func leadsToGuest(_ link: RouteNetlink.Link) -> Bool {
        guard link.kind == "tun" || link.kind == "veth", addresses[link.name] == nil, !link.name.hasPrefix("sel-")
        else { return false }
        guard let peer = links[link.lower] else { return true }
        return addresses[peer.name] == nil && (peer.master == 0 || link.name.hasPrefix("fwpr"))
    }
}

/// A veth pair between a guest's interface and the datapath.
///
/// The guest's interface stays in its Linux bridge, where the hypervisor expects it, and so can't join the kernel's datapath.
/// The port is bound to one end of the pair instead. That end's name follows from the guest's identity, so a binding never
/// passes to the next `vnet0`.
package struct GuestRelay: Sendable, Hashable {
    private static let boundPrefix = "sel-g"
    private static let peerPrefix = "sel-r"
    private static let aliasPrefix = "relay to link "

    private let suffix: String
    /// The index of the guest's interface; 0 for a pair that isn't finished.
    package let guestIndex: Int32

    /// - Parameter suffix: up to 10 characters.
    package init(suffix: String, guestIndex: Int32) { (self.suffix, self.guestIndex) = (suffix, guestIndex) }

    init?(peer link: RouteNetlink.Link) {
        guard link.kind == "veth", link.name.hasPrefix(Self.peerPrefix) else { return nil }
        self.init(
            suffix: String(link.name.dropFirst(Self.peerPrefix.count)),
            guestIndex: Int32(link.alias.dropFirst(Self.aliasPrefix.count)) ?? 0)
    }

    package var boundName: String { Self.boundPrefix + suffix }
    var peerName: String { Self.peerPrefix + suffix }
    /// Tells the next run of the node whose relay this is.
    var alias: String { Self.aliasPrefix + String(guestIndex) }
}

extension LinkTable {
    /// The guest's own interface, if `link` is the bound end of a relay.
    package func guest(behind link: RouteNetlink.Link) -> RouteNetlink.Link? {
        self[link.lower].flatMap(GuestRelay.init(peer:)).flatMap { self[$0.guestIndex] }
    }
}

extension RouteNetlink.Link {
    var isHostBridge: Bool {
        kind == "bridge" && [HostBridgeSurvey.createdAlias, HostBridgeSurvey.existingAlias].contains(alias)
    }
}
