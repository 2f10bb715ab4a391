// SPDX-License-Identifier: Apache-2.0
import CNetlink
import Glibc
import Linux
import Wire

/// Links, addresses and routes of the network namespace in which it was opened (rtnetlink(7)).
package struct RouteNetlink: Sendable {
    let socket: NetlinkSocket

    /// Opens a socket in this thread's network namespace.
    package init() throws { socket = try NetlinkSocket(protocol: 0) }

    static let create: UInt16 = 0x400
    private static let exclusive: UInt16 = 0x200

    func linkMessage(
        _ type: UInt16, index: Int32 = 0, flags: UInt32 = 0, change: UInt32 = 0, _ extra: UInt16 = 0
    ) -> NetlinkMessage {
        var message = NetlinkMessage(type: type, flags: extra)
        message.append(
            ifinfomsg(ifi_family: 0, __ifi_pad: 0, ifi_type: 0, ifi_index: index, ifi_flags: flags, ifi_change: change))
        return message
    }

    /// Makes a pair of virtual Ethernet interfaces. The second one is created in another namespace.
    package func addVeth(
        _ name: String, mtu: Int, peer: String, peerNamespace: Int32, peerMAC: MACAddress? = nil
    ) throws {
        var message = linkMessage(16, RouteNetlink.create | RouteNetlink.exclusive)
        message.attribute(3, name)
        message.attribute(4, UInt32(mtu))
        message.nest(18) { info in  // IFLA_LINKINFO
            info.attribute(1, "veth")
            info.nest(2) { data in
                data.nest(1) { end in  // VETH_INFO_PEER
                    end.append(
                        ifinfomsg(ifi_family: 0, __ifi_pad: 0, ifi_type: 0, ifi_index: 0, ifi_flags: 0, ifi_change: 0))
                    end.attribute(3, peer)
                    end.attribute(4, UInt32(mtu))
                    end.attribute(28, UInt32(bitPattern: peerNamespace))  // IFLA_NET_NS_FD
                    if let peerMAC {
                        end.attribute(
                            1, bytes: (0..<6).map { UInt8(truncatingIfNeeded: peerMAC.bits >> UInt64(40 - 8 * $0)) })
                    }
                }
            }
        }
        try socket.request(&message, "create the veth pair \(name)")
    }

    /// Makes a bridge.
    ///
    /// - Parameter learns: whether it learns where stations are. Otherwise it sends every frame to all other ports.
    package func addBridge(_ name: String, learns: Bool = true) throws {
        var message = linkMessage(16, RouteNetlink.create | RouteNetlink.exclusive)
        message.attribute(3, name)
        message.nest(18) { info in
            info.attribute(1, "bridge")
            if !learns { info.nest(2) { $0.attribute(4, UInt32(0)) } }  // IFLA_BR_AGEING_TIME
        }
        try socket.request(&message, "create bridge \(name)")
    }

    /// Makes a bridge treat link-local frames (01:80:c2:00:00:0x) like others, where it can, and not pass them to the host.
    package func keepLinkLocalFramesFromHost(ofBridge name: String) throws {
        var message = linkMessage(16, index: try index(of: name))
        message.nest(18) { info in
            info.attribute(1, "bridge")
            info.nest(2) { data in
                data.attribute(5, UInt32(0))  // IFLA_BR_STP_STATE
                data.attribute(9, UInt16(0xfff8))  // IFLA_BR_GROUP_FWD_MASK
            }
        }
        try socket.request(&message, "configure bridge \(name)")
    }

    /// Makes a VLAN interface on another interface. Throws `EOPNOTSUPP` if the kernel has no 802.1Q.
    package func addVLAN(_ name: String, of parent: String, id: UInt16) throws {
        var message = linkMessage(16, RouteNetlink.create | RouteNetlink.exclusive)
        message.attribute(3, name)
        message.attribute(5, UInt32(bitPattern: try index(of: parent)))  // IFLA_LINK
        message.nest(18) { info in
            info.attribute(1, "vlan")
            info.nest(2) { $0.attribute(1, id) }
        }
        try socket.request(&message, "create the VLAN interface \(name)")
    }

    package func setMAC(_ name: String, _ mac: MACAddress) throws {
        var message = linkMessage(16, index: try index(of: name))
        message.attribute(1, bytes: (0..<6).map { UInt8(truncatingIfNeeded: mac.bits >> UInt64(40 - 8 * $0)) })
        try socket.request(&message, "set the MAC of \(name)")
    }

    /// Makes a GRE interface that gets its tunnel header with each packet.
    package func addGRE(_ name: String) throws {
        var message = linkMessage(16, RouteNetlink.create | RouteNetlink.exclusive)
        message.attribute(3, name)
        message.nest(18) { info in
            info.attribute(1, "gretap")
            info.nest(2) { $0.flag(18) }  // IFLA_GRE_COLLECT_METADATA
        }
        try socket.request(&message, "create the GRE interface \(name)")
    }

    /// Makes a GRE interface from one address to another. It only sends frames.
    ///
    /// - Parameter key: the GRE key, or the session of ERSPAN type II if `isERSPAN`.
    package func addGRE(
        _ name: String, from local: IPv4Address, to remote: IPv4Address, key: UInt32, isERSPAN: Bool
    ) throws {
        var message = linkMessage(16, RouteNetlink.create | RouteNetlink.exclusive)
        message.attribute(3, name)
        message.nest(18) { info in
            info.attribute(1, isERSPAN ? "erspan" : "gretap")
            info.nest(2) { data in
                // GRE_KEY, and GRE_SEQ, which ERSPAN requires.
                let flags: UInt16 = isERSPAN ? 0x3000 : 0x2000
                data.attribute(2, flags.bigEndian)  // IFLA_GRE_IFLAGS
                data.attribute(3, flags.bigEndian)  // IFLA_GRE_OFLAGS
                data.attribute(4, key.bigEndian)  // IFLA_GRE_IKEY
                data.attribute(5, key.bigEndian)  // IFLA_GRE_OKEY
                data.attribute(6, local.bits.bigEndian)  // IFLA_GRE_LOCAL
                data.attribute(7, remote.bits.bigEndian)  // IFLA_GRE_REMOTE
                data.attribute(8, UInt8(64))  // IFLA_GRE_TTL
                // Fragment packets that exceed the path's MTU, whatever the frame's header says.
                data.attribute(10, UInt8(0))  // IFLA_GRE_PMTUDISC
                data.attribute(19, UInt8(1))  // IFLA_GRE_IGNORE_DF
                if isERSPAN { data.attribute(22, UInt8(1)) }  // IFLA_GRE_ERSPAN_VER
            }
        }
        try socket.request(&message, "create the \(isERSPAN ? "ERSPAN" : "GRE") interface \(name) to \(remote)")
    }

    /// Makes a VXLAN interface that gets its tunnel header with each packet.
    ///
    /// - Parameter namespace: a descriptor of another namespace for the interface. Its tunnel packets use this one.
    package func addVXLAN(_ name: String, port: UInt16, namespace: Int32? = nil) throws {
        var message = linkMessage(16, RouteNetlink.create | RouteNetlink.exclusive)
        if let namespace { message.attribute(28, UInt32(bitPattern: namespace)) }  // IFLA_NET_NS_FD
        message.attribute(3, name)
        message.nest(18) { info in
            info.attribute(1, "vxlan")
            info.nest(2) { data in
                data.attribute(25, UInt8(1))  // IFLA_VXLAN_COLLECT_METADATA
                data.attribute(7, UInt8(0))  // IFLA_VXLAN_LEARNING
                data.attribute(20, UInt8(1))  // IFLA_VXLAN_UDP_ZERO_CSUM6_RX
                // IFLA_VXLAN_PORT_RANGE: 64 source ports. Each takes an entry of the host's conntrack table for each peer.
                data.attribute(10, bytes: [0xf0, 0, 0xf0, 64])
                data.attribute(15, port.bigEndian)  // IFLA_VXLAN_PORT
            }
        }
        try socket.request(&message, "create the VXLAN interface \(name)")
    }

    /// Makes a VXLAN interface for one network (RFC 7348). Its tunnel packets use this namespace, wherever the interface is.
    ///
    /// - Parameters:
    ///   - learns: whether it learns where stations are.
    ///   - namespace: a descriptor of the namespace to create the interface in; `nil`: this one.
    package func addVXLAN(
        _ name: String, identifier: UInt32, local: IPv4Address, port: UInt16, learns: Bool = true,
        namespace: Int32? = nil
    ) throws {
        var message = linkMessage(16, RouteNetlink.create | RouteNetlink.exclusive)
        message.attribute(3, name)
        if let namespace { message.attribute(28, UInt32(bitPattern: namespace)) }  // IFLA_NET_NS_FD
        message.nest(18) { info in
            info.attribute(1, "vxlan")
            info.nest(2) { data in
                data.attribute(1, identifier)  // IFLA_VXLAN_ID
                data.attribute(4, local.bits.bigEndian)  // IFLA_VXLAN_LOCAL
                data.attribute(5, UInt8(64))  // IFLA_VXLAN_TTL
                data.attribute(7, UInt8(learns ? 1 : 0))  // IFLA_VXLAN_LEARNING
                data.attribute(15, port.bigEndian)  // IFLA_VXLAN_PORT
            }
        }
        try socket.request(&message, "create the VXLAN interface \(name)")
    }

    /// Adds or removes an end point that a VXLAN interface sends broadcasts and frames for unknown stations to.
    package func setFlood(of name: String, to remote: IPv4Address, isThere: Bool) throws {
        // RTM_NEWNEIGH, which adds to the existing entries (NLM_F_APPEND), or RTM_DELNEIGH.
        var message = NetlinkMessage(type: isThere ? 28 : 29, flags: isThere ? RouteNetlink.create | 0x800 : 0)
        message.append(
            ndmsg(
                ndm_family: UInt8(AF_BRIDGE), ndm_pad1: 0, ndm_pad2: 0, ndm_ifindex: try index(of: name),
                // NUD_PERMANENT and NUD_NOARP; NTF_SELF
                ndm_state: 0xc0, ndm_flags: 0x02, ndm_type: 0))
        message.attribute(2, bytes: [UInt8](repeating: 0, count: 6))  // NDA_LLADDR
        message.attribute(1, remote.bits.bigEndian)  // NDA_DST
        try socket.request(&message, "set whether \(name) sends to \(remote)")
    }

    package func setUp(_ name: String) throws {
        var message = linkMessage(16, index: try index(of: name), flags: 1, change: 1)
        try socket.request(&message, "bring \(name) up")
    }

    package func setDown(_ name: String) throws {
        var message = linkMessage(16, index: try index(of: name), flags: 0, change: 1)
        try socket.request(&message, "bring \(name) down")
    }

    /// Sets or clears one of the `IFF_*` flags.
    package func setFlag(_ flag: UInt32, _ isOn: Bool, of name: String) throws {
        var message = linkMessage(16, index: try index(of: name), flags: isOn ? flag : 0, change: flag)
        try socket.request(&message, "set a flag of \(name)")
    }

    /// Makes a link a port of a bridge.
    package func setMaster(_ name: String, bridge: String) throws {
        var message = linkMessage(16, index: try index(of: name))
        message.attribute(10, UInt32(bitPattern: try index(of: bridge)))
        try socket.request(&message, "add \(name) to bridge \(bridge)")
    }

    /// Makes a bridge forget the stations that it learned behind one of its ports.
    package func flushStations(of name: String) throws {
        var message = NetlinkMessage(type: 19, flags: 0)  // RTM_SETLINK
        message.append(
            ifinfomsg(
                ifi_family: UInt8(AF_BRIDGE), __ifi_pad: 0, ifi_type: 0, ifi_index: try index(of: name), ifi_flags: 0,
                ifi_change: 0))
        message.nest(12 | 0x8000) { $0.flag(24) }  // IFLA_PROTINFO, IFLA_BRPORT_FLUSH
        try socket.request(&message, "flush the MAC addresses learned on \(name)")
    }

    /// Stores a text with a link, at most 255 bytes.
    package func setAlias(_ name: String, _ alias: String) throws {
        var message = linkMessage(16, index: try index(of: name))
        message.attribute(20, alias)
        try socket.request(&message, "set the alias of \(name)")
    }

    /// Sets a link's MTU, bytes.
    package func setMTU(_ name: String, _ mtu: Int) throws {
        var message = linkMessage(16, index: try index(of: name))
        message.attribute(4, UInt32(mtu))
        try socket.request(&message, "set the MTU of \(name)")
    }

    package func remove(_ name: String) throws {
        var message = linkMessage(17, index: try index(of: name))
        try socket.request(&message, "remove \(name)")
    }

    /// Adds an address to a link. It can be used at once, because duplicate detection is off.
    ///
    /// - Parameter isLinkScoped: whether the host never chooses it as its source on other links.
    package func addAddress(_ address: InterfaceAddress, to name: String, isLinkScoped: Bool = false) throws {
        var message = NetlinkMessage(type: 20, flags: RouteNetlink.create | RouteNetlink.exclusive)
        message.append(
            ifaddrmsg(
                ifa_family: address.address.family == .ipv4 ? UInt8(AF_INET) : UInt8(AF_INET6),
                ifa_prefixlen: UInt8(address.length), ifa_flags: 0, ifa_scope: isLinkScoped ? 253 : 0,
                ifa_index: UInt32(try index(of: name))
            ))
        message.attribute(2, bytes: address.address.bytes)  // IFA_LOCAL
        message.attribute(1, bytes: address.address.bytes)  // IFA_ADDRESS
        message.attribute(8, UInt32(0x02))  // IFA_FLAGS: IFA_F_NODAD
        try socket.request(&message, "add the address \(address) to \(name)")
    }

    package func removeAddress(_ address: InterfaceAddress, from name: String) throws {
        var message = NetlinkMessage(type: 21, flags: 0)  // RTM_DELADDR
        message.append(
            ifaddrmsg(
                ifa_family: address.address.family == .ipv4 ? UInt8(AF_INET) : UInt8(AF_INET6),
                ifa_prefixlen: UInt8(address.length), ifa_flags: 0, ifa_scope: 0, ifa_index: UInt32(try index(of: name))
            ))
        message.attribute(2, bytes: address.address.bytes)  // IFA_LOCAL
        try socket.request(&message, "remove the address \(address) from \(name)")
    }

    /// Adds a permanent neighbor entry.
    package func addNeighbor(_ address: IPAddress, mac: MACAddress, on name: String) throws {
        var message = NetlinkMessage(type: 28, flags: RouteNetlink.create | 0x100)
        message.append(
            ndmsg(
                ndm_family: address.family == .ipv4 ? UInt8(AF_INET) : UInt8(AF_INET6), ndm_pad1: 0, ndm_pad2: 0,
                ndm_ifindex: try index(of: name), ndm_state: 0x80, ndm_flags: 0, ndm_type: 0))
        message.attribute(1, bytes: address.bytes)
        message.attribute(2, bytes: (0..<6).map { UInt8(truncatingIfNeeded: mac.bits >> UInt64(40 - 8 * $0)) })
        try socket.request(&message, "add neighbor \(address) with MAC \(mac)")
    }

    /// Adds a route through a gateway.
    ///
    /// - Parameter metric: the kernel's metric; lower is preferred.
    package func addRoute(to destination: Prefix, via gateway: IPAddress, on link: String? = nil, metric: UInt32 = 0)
        throws
    {
        var message = NetlinkMessage(type: 24, flags: RouteNetlink.create | RouteNetlink.exclusive)
        message.append(
            rtmsg(
                rtm_family: destination.family == .ipv4 ? UInt8(AF_INET) : UInt8(AF_INET6),
                rtm_dst_len: UInt8(destination.length), rtm_src_len: 0, rtm_tos: 0, rtm_table: 254, rtm_protocol: 4,
                rtm_scope: 0, rtm_type: 1, rtm_flags: 0))
        if destination.length > 0 { message.attribute(1, bytes: destination.address.bytes) }
        message.attribute(5, bytes: gateway.bytes)
        if let link { message.attribute(4, try index(of: link)) }  // RTA_OIF
        if metric > 0 { message.attribute(6, metric) }  // RTA_PRIORITY
        try socket.request(&message, "add the route to \(destination) via \(gateway)")
    }

    /// Adds a destination to a table as a blackhole, or removes it. Packets that use the table are dropped there, so the table must
    /// be one that only programs read.
    ///
    /// - Parameter origin: the program to record as the route's origin (`RTPROT_*`).
    package func setBlackhole(_ destination: Prefix, table: UInt32, origin: UInt8, isThere: Bool) throws {
        var message = NetlinkMessage(
            type: isThere ? 24 : 25, flags: isThere ? RouteNetlink.create | 0x100 : 0)  // NLM_F_REPLACE
        message.append(
            rtmsg(
                rtm_family: destination.family == .ipv4 ? UInt8(AF_INET) : UInt8(AF_INET6),
                rtm_dst_len: UInt8(destination.length), rtm_src_len: 0, rtm_tos: 0,
                rtm_table: UInt8(truncatingIfNeeded: table), rtm_protocol: origin, rtm_scope: 0, rtm_type: 6,
                rtm_flags: 0))
        if destination.length > 0 { message.attribute(1, bytes: destination.address.bytes) }
        try socket.request(
            &message, "\(isThere ? "add" : "remove") \(destination) \(isThere ? "to" : "from") table \(table)")
    }

    /// The index of a link.
    package func index(of name: String) throws -> Int32 {
        let index = if_nametoindex(name)
        if index == 0 { throw SystemError(ENODEV, "find interface \(name)") }
        return Int32(index)
    }
}

extension IPAddress {
    /// The address in network order, 4 or 16 bytes.
    package var bytes: [UInt8] {
        (0..<family.width / 8).map { (index: Int) in
            let shift: Int = 56 - 8 * (index & 7)
            return UInt8(truncatingIfNeeded: (index < 8 ? high : low) >> shift)
        }
    }
}
