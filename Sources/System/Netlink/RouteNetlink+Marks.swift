// SPDX-License-Identifier: Apache-2.0
import CNetlink
import Glibc
import Linux
import Wire

/// Routing by the mark of a packet (ip-rule(8)). Each mark has a table of the same number, with one route.
extension RouteNetlink {
    private enum Request: UInt16 {
        case newRoute = 24
        case newRule = 32
        case deleteRule
    }

    /// `RTA_*` and `FRA_*`.
    private enum Attribute {
        static let link: UInt16 = 4
        static let gateway: UInt16 = 5
        static let priority: UInt16 = 6
        static let mark: UInt16 = 10
        static let table: UInt16 = 15
        static let origin: UInt16 = 21
    }

    /// Ahead of the rules of VPNs, which take all traffic.
    private static let rulePriority: UInt32 = 50
    /// `RTPROT_KERNEL`. systemd-networkd removes the rules of all other origins when it starts.
    private static let ruleOrigin: UInt8 = 2
    /// `RTNH_F_ONLINK`.
    private static let onLink: UInt32 = 4

    /// Sends all packets of a family that have the mark to a neighbor.
    package func steer(mark: UInt32, to gateway: IPAddress, on name: String) throws {
        var route = message(.newRoute, flags: NLM_F_CREATE | NLM_F_REPLACE, gateway.family, table: mark)
        route.attribute(Attribute.link, try index(of: name))
        route.attribute(Attribute.gateway, bytes: gateway.bytes)
        try socket.request(&route, "add the route by \(name)")
        try changeRule(.newRule, flags: NLM_F_CREATE | NLM_F_EXCL, mark: mark, gateway.family, unless: [EEXIST])
    }

    /// Removes the rules of a mark. Its routes end with their link.
    package func stopSteering(mark: UInt32) throws {
        for family in [AddressFamily.ipv4, .ipv6] {
            try changeRule(.deleteRule, flags: 0, mark: mark, family, unless: [ENOENT, EAFNOSUPPORT, EOPNOTSUPP])
        }
    }

    private func changeRule(
        _ request: Request, flags: Int32, mark: UInt32, _ family: AddressFamily, unless harmless: [Int32]
    ) throws {
        var rule = message(request, flags: flags, family, table: mark)
        rule.attribute(Attribute.priority, Self.rulePriority)
        rule.attribute(Attribute.mark, mark)
        rule.attribute(Attribute.origin, Self.ruleOrigin)
        do { try socket.request(&rule, "change the routing rule for a mark") } catch let error as SystemError
            where harmless.contains(error.code)
        {}
    }

    /// Routes and rules have headers of one layout. Type 1 is a unicast route, or a rule that leads to a table.
    private func message(_ request: Request, flags: Int32, _ family: AddressFamily, table: UInt32) -> NetlinkMessage {
        var header = rtmsg()
        header.rtm_family = UInt8(family == .ipv4 ? AF_INET : AF_INET6)
        header.rtm_type = 1
        if request == .newRoute {
            header.rtm_protocol = UInt8(RTPROT_STATIC)
            header.rtm_flags = family == .ipv4 ? Self.onLink : 0
        }
        var message = NetlinkMessage(type: request.rawValue, flags: UInt16(flags))
        message.append(header)
        message.attribute(Attribute.table, table)
        return message
    }
}
