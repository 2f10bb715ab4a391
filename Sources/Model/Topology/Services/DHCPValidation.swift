// SPDX-License-Identifier: Apache-2.0
import Wire

/// Validation of DHCP subnets.
extension Topology {
    func checkDHCP(of bridge: Bridge, _ found: inout [Problem]) {
        if bridge.dhcp.count > DHCPSubnet.perBridge {
            found.add(
                bridge.path, "has \(bridge.dhcp.count) networks with DHCP, but the limit is \(DHCPSubnet.perBridge)",
                remedy: "add another bridge")
        }
        let overlaps = PrefixIndex(bridge.dhcp.map(\.subnet)).firstOverlaps
        for (place, subnet) in bridge.dhcp.enumerated() {
            if overlaps[place] < place {
                let other = bridge.dhcp[overlaps[place]]
                found.add(
                    "\(bridge.path) dhcp \(subnet.subnet)", "overlaps \(other.subnet)", remedy: "list each subnet once"
                )
            }
            check(subnet, "\(bridge.path) dhcp \(subnet.subnet)", &found)
        }
    }

    private func check(_ subnet: DHCPSubnet, _ name: String, _ found: inout [Problem]) {
        func problem(_ reason: String, _ remedy: String) { found.add(name, reason, remedy: remedy) }
        let family = subnet.subnet.family
        if family == .ipv4 {
            guard (8...30).contains(subnet.subnet.length) else {
                return problem("is not a usable IPv4 subnet", "use a network from /8 to /30")
            }
            if subnet.isStateless { problem("stateless isn't supported for IPv4", "set it on IPv6 networks only") }
        } else {
            guard (16...126).contains(subnet.subnet.length), !subnet.subnet.address.isMulticast,
                subnet.subnet.address.v6?.isLinkLocal != true
            else { return problem("is not a usable IPv6 subnet", "use a network such as fd00:1::/64") }
            let told: [(String, Bool)] = [
                ("server", subnet.server != nil), ("router", subnet.router != nil), ("mtu", subnet.mtu != nil),
                ("routes", !subnet.routes.isEmpty), ("bootServer", subnet.bootServer != nil),
            ]
            for (field, isSaid) in told where isSaid {
                problem(
                    "\(field) isn't supported by DHCPv6",
                    "leave it out: router advertisements (ra) carry some of these settings")
            }
            if subnet.isStateless, !(subnet.ranges.isEmpty && subnet.hosts.isEmpty) {
                problem("is stateless, but has addresses to lease", "remove either stateless, or range and hosts")
            }
        }
        func checkOwn(_ address: IPAddress, _ what: String) {
            if family == .ipv6 {
                if !subnet.subnet.contains(address) || address == subnet.subnet.address {
                    problem(
                        "\(what) \(address) is not a usable address in the subnet",
                        "use an address in the subnet other than the first")
                }
                return
            }
            let bits = address.high >> 32 & ~(~UInt64(0) << UInt64(32 - subnet.subnet.length))
            let isEnd = bits == 0 || bits == ~(~UInt64(0) << UInt64(32 - subnet.subnet.length))
            if address.family != .ipv4 || !subnet.subnet.contains(address) || isEnd {
                problem(
                    "\(what) \(address) is not a usable address in the subnet",
                    "use one between the network and broadcast addresses")
            }
        }
        if let server = subnet.server { checkOwn(server, "server") }
        if let router = subnet.router { checkOwn(router, "router") }
        var total = 0
        for (range, overlaps) in zip(subnet.ranges, subnet.ranges.overlapsEarlier) {
            checkOwn(range.first, "the range's start")
            checkOwn(range.last, "the range's end")
            if family == .ipv6, range.first.high != range.last.high {
                problem("range \(range) spans more than one /64", "use a separate range for each /64")
            } else if range.count == 0 {
                problem("range \(range) ends before it begins", "write \(range.last)-\(range.first)")
            }
            if overlaps {
                problem("range \(range) overlaps another", "make the ranges disjoint")
            }
            total += range.count
        }
        if total > DHCPSubnet.addressesPerSubnet {
            problem(
                "has \(total) addresses to lease, but the limit is \(DHCPSubnet.addressesPerSubnet)",
                "narrow its ranges")
        }
        if subnet.hosts.count > DHCPSubnet.hostsPerSubnet {
            problem(
                "has \(subnet.hosts.count) hosts, but the limit is \(DHCPSubnet.hostsPerSubnet)",
                "give ports addresses instead, or use a range")
        }
        var macs: Set<MACAddress> = []
        var addresses: Set<IPAddress> = []
        for host in subnet.hosts {
            checkOwn(host.address, "host \(host.mac) address")
            if !macs.insert(host.mac).inserted { problem("host \(host.mac) appears twice", "list each MAC once") }
            if !addresses.insert(host.address).inserted {
                problem("address \(host.address) is assigned to two hosts", "give each host a unique address")
            }
            if [subnet.router, subnet.server].contains(host.address) {
                problem(
                    "host \(host.mac) has \(host.address), which is the router or server address",
                    "give it another address")
            }
            if host.mac.isGroup || host.mac == .zero {
                problem("MAC \(host.mac) is not a valid unicast address", "correct it")
            }
        }
        let lists = [
            ("dns", subnet.nameServers.count), ("ntp", subnet.timeServers.count), ("search", subnet.search.count),
            ("routes", subnet.routes.count),
        ]
        for (field, count) in lists where count > DHCPSubnet.entries {
            problem("\(field) has \(count) entries, but the limit is \(DHCPSubnet.entries)", "remove some")
        }
        let others =
            subnet.nameServers + subnet.timeServers + subnet.routes.map(\.gateway)
            + subnet.routes.map(\.destination.address)
            + (subnet.bootServer.map { [$0] } ?? [])
        if family == .ipv4, let other = others.first(where: { $0.family != .ipv4 }) {
            problem("\(other) is not an IPv4 address", "DHCP supports only IPv4 addresses: set it on an IPv6 subnet")
        }
        if family == .ipv6, let other = others.first(where: { $0.family != .ipv6 }) {
            problem("\(other) is not an IPv6 address", "DHCPv6 supports only IPv6 addresses: set it on an IPv4 subnet")
        }
        if let file = subnet.bootFile, file.utf8.contains(where: { $0 < 0x20 || $0 == 0x7f }) {
            problem("bootFile has control characters", "use a valid file name")
        }
        if !DHCPSubnet.leases.contains(subnet.lease) {
            problem(
                "lease is \(subnet.lease) s",
                "use \(DHCPSubnet.leases.lowerBound) to \(DHCPSubnet.leases.upperBound) seconds")
        }
        for (code, value) in subnet.options.sorted(by: { $0.key < $1.key }) {
            if (family == .ipv4 ? DHCPMessage.managed : DHCPv6Message.managed).contains(code) {
                problem("option \(code) is derived from other fields", "set those instead")
            }
            if code == 0 || code == 255 || value.isEmpty || value.count > 255 {
                problem("option \(code) has \(value.count) bytes", "use numbers 1 to 254, and 1 to 255 bytes")
            }
        }
    }
}
