// SPDX-License-Identifier: Apache-2.0
import Wire

extension RouteNetlink {
    /// Properties of a link.
    package struct Link: Sendable, Equatable {
        package var index: Int32
        package var name: String
        /// `IFF_*` flags.
        package var flags: UInt32
        /// MTU, bytes.
        package var mtu: UInt32
        /// `nil` unless it is an Ethernet link.
        package var mac: MACAddress?
        /// Text that a program stored with the link.
        package var alias = ""
        /// Kind of a virtual link, such as `veth` or `vlan`; empty for physical ones.
        package var kind = ""
        /// Index of the link below this one; 0 if there is none in this namespace. For an end of a veth pair it is the other end.
        package var lower: Int32 = 0
        /// Index of the bond, bridge or datapath that this link is a member of; 0 if there is none.
        package var master: Int32 = 0
        /// For a VLAN interface: the tag of the frames that it takes from the link below.
        package var vlan: VLANTag?

        package init(index: Int32, name: String, flags: UInt32 = 0, mtu: UInt32 = 0) {
            (self.index, self.name, self.flags, self.mtu) = (index, name, flags, mtu)
        }
    }

    /// The MTU of a link, bytes.
    package func mtu(of name: String) throws -> UInt32? { try links().first { $0.name == name }?.mtu }

    package func links() throws -> [Link] { try socket.list(linkMessage(18), "list links", RouteNetlink.link) }

    package func link(named name: String) throws -> Link? {
        var (message, found) = (linkMessage(18), Link?.none)
        message.attribute(3, name)
        try socket.request(&message, "read the link \(name)") { found = RouteNetlink.link($0) }
        return found
    }

    /// Reads a link from a message.
    static func link(_ reader: NetlinkReader) -> Link? {
        guard reader.payload.count >= 16 else { return nil }
        var link = Link(
            index: reader.payload.loadUnaligned(fromByteOffset: 4, as: Int32.self), name: "",
            flags: reader.payload.loadUnaligned(fromByteOffset: 8, as: UInt32.self))
        var isLowerElsewhere = false
        reader.forEachAttribute(from: 16) { type, value in
            switch type {
            case 1 where value.count == 6: link.mac = MACAddress(bits: value.reduce(0) { $0 << 8 | UInt64($1) })
            case 3: link.name = value.text
            case 4: link.mtu = value.number() ?? 0
            case 5: link.lower = value.number() ?? 0  // IFLA_LINK
            case 10: link.master = value.number() ?? 0  // IFLA_MASTER
            case 18: link.readKind(value)  // IFLA_LINKINFO
            case 20: link.alias = value.text
            case 37: isLowerElsewhere = true  // IFLA_LINK_NETNSID
            default: break
            }
        }
        if isLowerElsewhere { link.lower = 0 }
        return link
    }
}

extension RouteNetlink.Link {
    fileprivate mutating func readKind(_ bytes: UnsafeRawBufferPointer) {
        var data: UnsafeRawBufferPointer?
        NetlinkReader.forEachAttribute(bytes) { type, value in
            if type == 1 { kind = value.text }
            if type == 2 { data = value }
        }
        guard kind == "vlan", let data else { return }
        var tag = VLANTag(id: 0)
        NetlinkReader.forEachAttribute(data) { type, value in
            if type == 1 { tag.id = value.number() ?? 0 }  // IFLA_VLAN_ID
            if type == 5 { tag.tpid = UInt16(bigEndian: value.number() ?? 0) }  // IFLA_VLAN_PROTOCOL
        }
        vlan = tag
    }
}

/// Outermost tag of a VLAN's frames.
package struct VLANTag: Sendable, Hashable, Comparable {
    /// 0x8100, or 0x88a8 for a provider's VLANs.
    package var tpid: UInt16
    package var id: UInt16

    package init(id: UInt16, tpid: UInt16 = 0x8100) { (self.id, self.tpid) = (id, tpid) }

    package static func < (a: VLANTag, b: VLANTag) -> Bool { (a.id, a.tpid) < (b.id, b.tpid) }
}
