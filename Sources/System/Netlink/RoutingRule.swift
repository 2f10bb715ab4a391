// SPDX-License-Identifier: Apache-2.0
import CNetlink
import Glibc
import Linux
import Wire

/// A policy routing rule (ip-rule(8)).
package struct RoutingRule: Sendable, Hashable, CustomStringConvertible {
    /// What happens to a packet that matches: it is routed by a table, or skips to a priority.
    package enum Action: Sendable, Hashable {
        case lookup(UInt32)
        case goto(UInt32)
        /// Another `FR_ACT_*`, such as a blackhole.
        case other(UInt8)
    }

    package var family: AddressFamily
    package var priority: UInt32
    package var action: Action
    package var source: Prefix?
    package var destination: Prefix?
    package var inputInterface: String?
    package var mark: UInt32 = 0
    package var markMask: UInt32 = 0
    package var isInverted = false
    package var suppressedPrefixLength: UInt32?
    /// `RTPROT_*`. systemd-networkd removes all rules but the kernel's when it starts, so that is the default.
    package var origin = Self.kernelOrigin
    /// Whether it has selectors that this type can't express, such as ports or user IDs.
    package private(set) var hasOtherSelectors = false

    package static let kernelOrigin: UInt8 = 2
    package static let mainTable: UInt32 = 254
    package static let localTable: UInt32 = 255
    private static let invertFlag: UInt32 = 2

    /// `FRA_*`.
    private enum Attribute: UInt16 {
        case destination = 1
        case source, inputInterface, goto
        case priority = 6
        case mark = 10
        case suppressedPrefixLength = 14
        case table, markMask
        case origin = 21
    }

    package init(_ family: AddressFamily, priority: UInt32, _ action: Action, mark: UInt32 = 0, mask: UInt32 = 0) {
        (self.family, self.priority, self.action, self.mark, markMask) = (family, priority, action, mark, mask)
    }

    /// Rules have a header with the layout of `rtmsg`.
    package init?(_ reader: NetlinkReader) {
        guard let header = RouteNetlink.routeHeader(reader), [AF_INET, AF_INET6].contains(Int32(header.rtm_family))
        else { return nil }
        let family: AddressFamily = Int32(header.rtm_family) == AF_INET ? .ipv4 : .ipv6
        self.init(family, priority: 0, .other(header.rtm_type))
        (isInverted, hasOtherSelectors) = (header.rtm_flags & Self.invertFlag != 0, header.rtm_tos != 0)
        reader.forEachAttribute(from: MemoryLayout<rtmsg>.size) { type, value in
            func prefix(_ length: UInt8) -> Prefix? {
                IPAddress(bytes: value, family).map { Prefix($0, length: min(Int(length), family.width)) }
            }
            let number: UInt32 = value.number() ?? 0
            switch Attribute(rawValue: type) {
            case .destination: destination = prefix(header.rtm_dst_len)
            case .source: source = prefix(header.rtm_src_len)
            case .inputInterface: inputInterface = value.text
            case .goto: action = .goto(number)
            case .priority: priority = number
            case .mark: mark = number
            case .suppressedPrefixLength: suppressedPrefixLength = number == .max ? nil : number
            case .table: if header.rtm_type == 1 { action = .lookup(number) }
            case .markMask: markMask = number
            case .origin: origin = value.first ?? 0
            case nil: hasOtherSelectors = true
            }
        }
    }

    fileprivate func message(type: UInt16, flags: Int32) -> NetlinkMessage {
        var header = rtmsg()
        header.rtm_family = UInt8(family == .ipv4 ? AF_INET : AF_INET6)
        (header.rtm_dst_len, header.rtm_src_len) = (UInt8(destination?.length ?? 0), UInt8(source?.length ?? 0))
        header.rtm_flags = isInverted ? Self.invertFlag : 0
        var numbers: [Attribute: UInt32] = [.priority: priority, .mark: mark, .markMask: markMask]
        numbers[.suppressedPrefixLength] = suppressedPrefixLength
        switch action {
        case .lookup(let table): (header.rtm_type, numbers[.table]) = (1, table)
        case .goto(let target): (header.rtm_type, numbers[.goto]) = (2, target)
        case .other(let code): header.rtm_type = code
        }
        var message = NetlinkMessage(type: type, flags: UInt16(flags))
        message.append(header)
        for (attribute, number) in numbers { message.attribute(attribute.rawValue, number) }
        if let source { message.attribute(Attribute.source.rawValue, bytes: source.address.bytes) }
        if let destination { message.attribute(Attribute.destination.rawValue, bytes: destination.address.bytes) }
        if let inputInterface { message.attribute(Attribute.inputInterface.rawValue, inputInterface) }
        message.attribute(Attribute.origin.rawValue, origin)
        return message
    }

    /// Much as `ip rule` prints it.
    package var description: String {
        var words = ["\(priority):", "\(isInverted ? "not " : "")from \(source?.description ?? "all")"]
        if let destination { words.append("to \(destination)") }
        if markMask != 0 { words.append("fwmark 0x\(String(mark, radix: 16))") }
        if let inputInterface { words.append("iif \(inputInterface)") }
        if hasOtherSelectors { words.append("...") }
        switch action {
        case .lookup(let table): words.append("lookup \(table == Self.mainTable ? "main" : "\(table)")")
        case .goto(let target): words.append("goto \(target)")
        case .other(let code): words.append([6: "blackhole", 7: "unreachable", 8: "prohibit"][code] ?? "nop")
        }
        return words.joined(separator: " ")
    }
}

extension RouteNetlink {
    /// The rules of both families, each in the order of evaluation. A kernel without policy routing has none.
    package func rules() throws -> [RoutingRule] {
        var request = NetlinkMessage(type: 34)  // RTM_GETRULE
        request.append(rtmsg())
        do { return try socket.list(request, "list routing rules", RoutingRule.init) } catch let error as SystemError
            where error.code == EOPNOTSUPP
        {
            return []
        }
    }

    /// Does nothing if the rule exists.
    package func add(_ rule: RoutingRule) throws {
        var request = rule.message(type: 32, flags: NLM_F_CREATE | NLM_F_EXCL)  // RTM_NEWRULE
        do { try socket.request(&request, "add the routing rule \(rule)") } catch let error as SystemError
            where error.code == EEXIST
        {}
    }

    /// Does nothing if the rule is gone.
    package func remove(_ rule: RoutingRule) throws {
        var request = rule.message(type: 33, flags: 0)  // RTM_DELRULE
        do { try socket.request(&request, "remove the routing rule \(rule)") } catch let error as SystemError
            where error.code == ENOENT
        {}
    }

    /// Adds or replaces a route of a table. The gateway needn't be in a network of the link.
    package func setRoute(
        to destination: Prefix, via gateway: IPAddress, on name: String, table: UInt32, metric: UInt32 = 0
    ) throws {
        var header = rtmsg()
        header.rtm_family = UInt8(gateway.family == .ipv4 ? AF_INET : AF_INET6)
        (header.rtm_type, header.rtm_protocol, header.rtm_dst_len) = (
            1, UInt8(RTPROT_STATIC), UInt8(destination.length)
        )
        header.rtm_flags = gateway.family == .ipv4 ? 4 : 0  // RTNH_F_ONLINK
        var request = NetlinkMessage(type: 24, flags: UInt16(NLM_F_CREATE | NLM_F_REPLACE))  // RTM_NEWROUTE
        request.append(header)
        if destination.length > 0 { request.attribute(1, bytes: destination.address.bytes) }  // RTA_DST
        request.attribute(4, try index(of: name))  // RTA_OIF
        request.attribute(5, bytes: gateway.bytes)  // RTA_GATEWAY
        request.attribute(6, metric)  // RTA_PRIORITY
        request.attribute(15, table)  // RTA_TABLE
        try socket.request(&request, "add the route to \(destination) via \(name)")
    }
}
