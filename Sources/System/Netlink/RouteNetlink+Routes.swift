// SPDX-License-Identifier: Apache-2.0
import CNetlink
import Glibc
import Linux
import Wire

extension RouteNetlink {
    /// The links by which a route leaves the host.
    package struct Egress: Sendable, Equatable {
        package var family: AddressFamily
        /// The program that added the route (`RTPROT_*`).
        package var origin: UInt8
        /// Indexes of the links of all next hops.
        package var links: [Int32]
        package var gateways: [IPAddress] = []
        package var metric: UInt32 = 0
        package var prefixLength = 0

        package init(family: AddressFamily, origin: UInt8, links: [Int32]) {
            self.family = family
            self.origin = origin
            self.links = links
        }

        /// Whether a station on the link can have caused the route, by router advertisements or DHCP.
        package var isAutoconfigured: Bool {
            // RTPROT_RA, RTPROT_DHCP; and RTPROT_KERNEL, which an advertised prefix has.
            origin == 9 || origin == 16 || origin == 2 && family == .ipv6
        }
    }

    fileprivate static let newRoute: UInt16 = 24
    fileprivate static let deleteRoute: UInt16 = 25
    private static let getRoute: UInt16 = 26
    private static let mainTable: UInt8 = 254

    /// The default routes of the main table, of both families. This reads all routes of the host.
    package func defaultRoutes() throws -> [Egress] {
        try socket.list(routeRequest(family: 0), "list routes") { reader in
            guard let header = Self.routeHeader(reader), header.rtm_dst_len == 0, header.rtm_table == Self.mainTable
            else { return nil }
            return Self.egress(reader)
        }
    }

    /// Removes some of the main table's routes through gateways on one link. This reads all routes of the host.
    package func removeRoutes(on name: String, metric: UInt32, where isObsolete: (Prefix, _ gateway: IPAddress) -> Bool)
        throws
    {
        let link = try index(of: name)
        let requests: [NetlinkMessage] = try socket.list(routeRequest(family: 0), "list routes") { reader in
            guard var header = Self.routeHeader(reader), header.rtm_table == Self.mainTable,
                let found = Self.egress(reader), found.metric == metric, found.links == [link]
            else { return nil }
            var (destination, gateway): (IPAddress?, IPAddress?) = (nil, nil)
            reader.forEachAttribute(from: MemoryLayout<rtmsg>.size) { type, value in
                if type == 1 { destination = IPAddress(bytes: value, found.family) }  // RTA_DST
                if type == 5 { gateway = IPAddress(bytes: value, found.family) }  // RTA_GATEWAY
            }
            guard let destination, let gateway, isObsolete(Prefix(destination, length: found.prefixLength), gateway)
            else { return nil }
            var request = NetlinkMessage(type: Self.deleteRoute)
            header.rtm_flags = 0
            request.append(header)
            request.attribute(1, bytes: destination.bytes)
            request.attribute(4, link)  // RTA_OIF
            request.attribute(6, metric)  // RTA_PRIORITY
            return request
        }
        for var request in requests { try socket.request(&request, "remove a route through \(name)") }
    }

    /// The route that the host uses for a destination; `nil` if it has none, or if the address is its own.
    ///
    /// - Parameter input: the link by which a forwarded packet arrives. The kernel then checks its source too.
    package func route(to destination: IPAddress, from source: IPAddress? = nil, input: Int32? = nil, mark: UInt32 = 0)
        -> Egress?
    {
        // RTM_F_FIB_MATCH asks for the whole route, and not for one next hop of it.
        var request = routeRequest(
            family: destination.family == .ipv4 ? AF_INET : AF_INET6, length: destination.family.width, flags: 0x2000)
        request.attribute(1, bytes: destination.bytes)  // RTA_DST
        if let source { request.attribute(2, bytes: source.bytes) }  // RTA_SRC
        if let input { request.attribute(3, input) }  // RTA_IIF
        if mark != 0 { request.attribute(16, mark) }  // RTA_MARK
        var found: Egress?
        try? socket.request(&request, "find the route to \(destination)") { found = Self.egress($0) }
        return found
    }

    /// The address that the host sends from to a destination.
    package func source(toward destination: IPAddress) throws -> IPAddress {
        var request = routeRequest(
            family: destination.family == .ipv4 ? AF_INET : AF_INET6, length: destination.family.width)
        request.attribute(1, bytes: destination.bytes)  // RTA_DST
        var found: IPAddress?
        try socket.request(&request, "find a route to \(destination)") { reader in
            reader.forEachAttribute(from: MemoryLayout<rtmsg>.size) { type, value in
                if type == 7 { found = IPAddress(bytes: value, destination.family) }  // RTA_PREFSRC
            }
        }
        guard let found else { throw SystemError(EADDRNOTAVAIL, "find an address for packets to \(destination)") }
        return found
    }

    /// The largest packet that the host sends to a destination unfragmented; `nil` if it has no route. That includes a path MTU
    /// that the host has learned.
    ///
    /// - Parameter source: is ignored if the host doesn't have it, as behind NAT.
    package func pathMTU(to destination: IPAddress, from source: IPAddress?, _ links: LinkTable) -> Int? {
        let width = destination.family.width
        var request = routeRequest(family: destination.family == .ipv4 ? AF_INET : AF_INET6, length: width)
        request.attribute(1, bytes: destination.bytes)  // RTA_DST
        if let source { request.attribute(2, bytes: source.bytes) }  // RTA_SRC
        var limits: [UInt32] = []
        try? socket.request(&request, "find the route to \(destination)") { reader in
            reader.forEachAttribute(from: MemoryLayout<rtmsg>.size) { type, value in
                if type == 4, let index = value.number(Int32.self), let link = links[index] {  // RTA_OIF
                    limits.append(link.mtu)
                }
                guard type == 8 else { return }  // RTA_METRICS
                NetlinkReader.forEachAttribute(value) { metric, value in
                    if metric == 2, let mtu = value.number(UInt32.self), mtu > 0 { limits.append(mtu) }  // RTAX_MTU
                }
            }
        }
        return limits.min().map(Int.init) ?? source.flatMap { _ in pathMTU(to: destination, from: nil, links) }
    }

    /// The MTU of the NIC by which packets from one of the host's addresses leave. For an address on a loopback or dummy interface,
    /// or that of a NAT, that is the NIC of the default route.
    package func nicMTU(of address: IPAddress) throws -> Int? {
        let all = try links()
        let name = try addresses(of: all).first { $0.own == address }?.link
        let nics = all.filter { $0.name != "lo" && $0.kind != "dummy" }
        if let own = nics.first(where: { $0.name == name }) { return Int(own.mtu) }
        let exits = try defaultRoutes().filter { $0.family == address.family }.flatMap(\.links)
        return nics.first { exits.contains($0.index) }.map { Int($0.mtu) }
    }

    private func routeRequest(family: Int32, length: Int = 0, flags: UInt32 = 0) -> NetlinkMessage {
        var message = NetlinkMessage(type: Self.getRoute)
        message.append(
            rtmsg(
                rtm_family: UInt8(family), rtm_dst_len: UInt8(length), rtm_src_len: 0, rtm_tos: 0, rtm_table: 0,
                rtm_protocol: 0, rtm_scope: 0, rtm_type: 0, rtm_flags: flags))
        return message
    }

    static func routeHeader(_ reader: NetlinkReader) -> rtmsg? {
        reader.payload.count >= MemoryLayout<rtmsg>.size ? reader.payload.loadUnaligned(as: rtmsg.self) : nil
    }

    /// `nil` unless the message has a unicast route.
    private static func egress(_ reader: NetlinkReader) -> Egress? {
        guard let header = routeHeader(reader), header.rtm_type == 1,
            [AF_INET, AF_INET6].contains(Int32(header.rtm_family))
        else { return nil }
        let family: AddressFamily = Int32(header.rtm_family) == AF_INET ? .ipv4 : .ipv6
        var egress = Egress(family: family, origin: header.rtm_protocol, links: [])
        egress.prefixLength = Int(header.rtm_dst_len)
        reader.forEachAttribute(from: MemoryLayout<rtmsg>.size) { type, value in
            if type == 4, let index = value.number(Int32.self) { egress.links.append(index) }  // RTA_OIF
            if type == 6 { egress.metric = value.number() ?? 0 }  // RTA_PRIORITY
            if type == 5, let gateway = IPAddress(bytes: value, family) { egress.gateways = [gateway] }  // RTA_GATEWAY
            if type == 9 {  // RTA_MULTIPATH
                let hops = RouteMonitor.Hop.list(value, family)
                egress.links += hops.map(\.interface)
                egress.gateways = hops.map(\.gateway)
            }
        }
        return egress
    }
}

/// Detects changes that may concern default routes, in the network namespace where it was opened.
package struct DefaultRouteMonitor: Sendable {
    private let socket: NetlinkSocket
    private static let deleteAddress: UInt16 = 21

    package init() throws {
        socket = try NetlinkSocket(protocol: 0)
        try socket.join(group: 5)  // RTNLGRP_IPV4_IFADDR
        try socket.join(group: 7)  // RTNLGRP_IPV4_ROUTE
        try socket.join(group: 11)  // RTNLGRP_IPV6_ROUTE
    }

    /// Whether default routes may have changed since the last call. IPv4 routes end with an address without a notification of
    /// their own. They also end when their link goes down, which callers have to check.
    package func hasChanged() -> Bool {
        var hasChanged = false
        let isWhole = try? socket.drain { reader in
            let isRoute = reader.type == RouteNetlink.newRoute || reader.type == RouteNetlink.deleteRoute
            let isDefault = isRoute && RouteNetlink.routeHeader(reader)?.rtm_dst_len == 0
            hasChanged = hasChanged || isDefault || reader.type == Self.deleteAddress
        }
        return hasChanged || isWhole != true
    }
}
