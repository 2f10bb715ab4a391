// SPDX-License-Identifier: Apache-2.0
import Netlink

/// The host's links, and which are stacked on which. The interface of a port may also carry links that the host uses, such as VLANs.
package struct LinkStack: Sendable {
    private let table: LinkTable
    private let upper: [Int32: [RouteNetlink.Link]]
    private let members: [Int32: [RouteNetlink.Link]]

    /// Kinds of links that receive frames from the link below. Veth pairs and tunnels name another link too, but aren't stacked on it.
    private static let takers: Set<String> = ["vlan", "macvlan", "macvtap", "ipvlan", "ipvtap", "macsec"]

    package init(_ links: [RouteNetlink.Link]) { self.init(table: LinkTable(links)) }

    init(table: LinkTable) {
        self.table = table
        let links = table.all
        members = Dictionary(grouping: links.filter { $0.master != 0 }, by: \.master)
        upper = Dictionary(grouping: links.filter { $0.lower != 0 && Self.takers.contains($0.kind) }, by: \.lower)
    }

    /// The current links; none if they can't be read.
    static var current: LinkStack { LinkStack(table: (try? LinkCache.table()) ?? LinkTable([])) }

    subscript(_ name: String) -> RouteNetlink.Link? { table[name] }
    subscript(_ index: Int32) -> RouteNetlink.Link? { table[index] }

    /// The links that a link gets its frames from: its members, or the link that it is stacked on.
    func links(below link: RouteNetlink.Link) -> [RouteNetlink.Link] {
        guard Self.takers.contains(link.kind) else { return members[link.index] ?? [] }
        return table[link.lower].map { [$0] } ?? []
    }

    private func links(on name: String) -> [RouteNetlink.Link] {
        (table[name].flatMap { upper[$0.index] } ?? []).sorted { $0.name < $1.name }
    }

    /// VLANs of a link that interfaces of the host receive.
    package func vlans(on name: String) -> Set<VLANTag> { Set(links(on: name).compactMap(\.vlan)) }

    /// Warns the operator if other interfaces of the host are stacked on a port's interface; `nil` if there are none.
    ///
    /// The kernel passes a VLAN's frames to the VLAN's interface before openvswitch sees them. Packet sockets get a copy before
    /// that, so the host and the virtual network both receive them.
    package func warning(of name: String, engine: DatapathKind) -> String? {
        let warnings = links(on: name).map { link in
            guard let vlan = link.vlan else {
                return "\(link.name) receives no traffic through \(name) while a port is bound to it"
            }
            return engine == .kernel
                ? "VLAN \(vlan.id) goes to this host's \(link.name), not to the virtual network"
                : "VLAN \(vlan.id) goes to this host's \(link.name) as well as to the virtual network"
        }
        return warnings.isEmpty ? nil : warnings.joined(separator: "; ")
    }
}

extension RouteNetlink.Link {
    /// `IFF_UP`.
    var isUp: Bool { flags & 1 != 0 }
    /// Whether the link is of a kind that machines and containers have.
    var mayLeadToMachine: Bool { kind == "veth" || kind == "tun" }
}
