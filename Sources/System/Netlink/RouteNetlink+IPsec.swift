// SPDX-License-Identifier: Apache-2.0
import CNetlink
import Glibc

/// Interfaces that send and receive only by IPsec.
extension RouteNetlink {
    /// Makes an interface for the states and policies of this namespace that have an ID. It keeps them when it moves.
    package func addIPsecInterface(_ name: String, id: UInt32) throws {
        var message = linkMessage(UInt16(RTM_NEWLINK), UInt16(NLM_F_CREATE | NLM_F_EXCL))
        message.attribute(UInt16(IFLA_IFNAME), name)
        message.nest(UInt16(IFLA_LINKINFO)) { info in
            info.attribute(UInt16(IFLA_INFO_KIND), "xfrm")
            info.nest(UInt16(IFLA_INFO_DATA)) { $0.attribute(UInt16(IFLA_XFRM_IF_ID), id) }
        }
        try socket.request(&message, "create an xfrm interface")
    }

    package func move(_ name: String, toNamespace descriptor: Int32) throws {
        var message = linkMessage(UInt16(RTM_NEWLINK), index: try index(of: name))
        message.attribute(UInt16(IFLA_NET_NS_FD), descriptor)
        try socket.request(&message, "move \(name) to another namespace")
    }

    /// Routes all of IPv4 by a link that needs no next hop.
    package func addDefaultRoute(by name: String) throws {
        var header = rtmsg()
        header.rtm_family = UInt8(AF_INET)
        header.rtm_table = UInt8(RT_TABLE_MAIN.rawValue)
        header.rtm_protocol = UInt8(RTPROT_STATIC)
        header.rtm_type = UInt8(RTN_UNICAST)
        var message = NetlinkMessage(type: UInt16(RTM_NEWROUTE), flags: UInt16(NLM_F_CREATE))
        message.append(header)
        message.attribute(UInt16(RTA_OIF.rawValue), try index(of: name))
        try socket.request(&message, "add the route via \(name)")
    }
}
