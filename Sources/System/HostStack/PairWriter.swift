// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Netlink
import Wire

extension RouteNetlink {
    /// Makes a veth pair whose first end has no part in the host's own network.
    ///
    /// - Parameter namespace: that of the second end; `nil`: this thread's.
    package func addBoundVeth(
        _ name: String, peer: String, in namespace: NetworkNamespace? = nil, mtu: Int = 1500, mac: MACAddress? = nil
    ) throws {
        let namespace = try namespace ?? .open("/proc/thread-self/ns/net")
        try withExtendedLifetime(namespace) {
            try addVeth(name, mtu: mtu, peer: peer, peerNamespace: namespace.descriptor.number, peerMAC: mac)
        }
        // The kernel datapath corrupts an offloaded SCTP checksum when it rewrites ports, and packet sockets can't segment SCTP.
        // A kernel without ethtool's netlink interface keeps both.
        try? namespace.inside { try LinkFeatures().set(["tx-checksum-sctp", "tx-sctp-segmentation"], false, of: peer) }
        setSysctl("net/ipv6/conf/\(name)/disable_ipv6", "1")
        // On an interface without addresses this drops all IPv4, also after its port was deleted.
        setSysctl("net/ipv4/conf/\(name)/rp_filter", "1")
    }
}

/// Gives an existing pair the settings that it lacks.
struct PairWriter {
    let pair: HostNetwork.Pair
    let state: HostState
    let route: RouteNetlink

    /// Tells the node's routes from those that an operator has added through the same interface.
    private static let routeMetric: UInt32 = 7420

    /// Returns whether its state, an address or a route was wrong. Sysctls don't count: udev sets some on each new link.
    ///
    /// - Parameter isKnown: whether the pair had these settings after the last call.
    func write(isKnown: Bool) throws -> Bool {
        for (key, value) in pair.sysctls {
            let name = "net/\(key.prefix { $0 != "/" })/conf/\(pair.name)\(key.drop { $0 != "/" })"
            if sysctlValue(name) ?? value != value { setSysctl(name, value) }
        }
        return try [
            writeRedirection(isKnown: isKnown), writeLink(), writeAddresses(), writeRoutes(),
            writeMainRoutes(isKnown: isKnown),
        ].contains(true)
    }

    private func writeLink() throws -> Bool {
        let link = state.link(pair.name)
        var steps: [() throws -> Void] = []
        if let mac = pair.mac, link?.mac != mac { steps.append { try route.setMAC(pair.name, mac) } }
        for name in [pair.bound, pair.name] where state.link(name)?.mtu != UInt32(pair.mtu) {
            steps.append { try route.setMTU(name, pair.mtu) }
        }
        for (flag, isOn) in [(RouteNetlink.Link.Flag.noARP, !pair.gateways.isEmpty), (.up, pair.isUp)]
        where link?.has(flag) != isOn {
            steps.append { try route.setFlag(flag.rawValue, isOn, of: pair.name) }
        }
        if state.link(pair.bound)?.has(.up) != true { steps.append { try route.setUp(pair.bound) } }
        for step in steps { try step() }
        return !steps.isEmpty
    }

    private func writeAddresses() throws -> Bool {
        let present = (state.addresses[pair.name] ?? []).filter { $0.address.v6?.isLinkLocal != true }
        for address in present where !pair.addresses.contains(address) {
            try route.removeAddress(address, from: pair.name)
        }
        for address in pair.addresses where !present.contains(address) {
            try route.addAddress(address, to: pair.name, isLinkScoped: !pair.gateways.isEmpty)
        }
        return Set(present) != Set(pair.addresses)
    }

    private func writeRoutes() throws -> Bool {
        guard let egress = EgressID(interface: pair.name) else { return false }
        let index = try route.index(of: pair.name)
        // One lookup tries both the rule and the route.
        let missing = pair.gateways.filter { route.route(to: $0, mark: egress.mark)?.links != [index] }
        // The kernel drops neighbors when a link goes down or changes its MAC.
        for gateway in pair.gateways { try route.addNeighbor(gateway, mac: pair.gatewayMAC, on: pair.name) }
        for gateway in missing {
            try route.setRoute(to: .all(gateway.family), via: gateway, on: pair.name, table: egress.mark)
            guard route.route(to: gateway, mark: egress.mark)?.links != [index] else { continue }
            let rule = state.routingRules.first { $0.family == gateway.family && $0.precedesAll }
            throw Explanation(
                rule.map { "the routing rule \"\($0)\" diverts its packets, and needs a priority above 2" }
                    ?? "its route has no effect")
        }
        return !missing.isEmpty
    }

    private func writeMainRoutes(isKnown: Bool) throws -> Bool {
        guard let wanted = pair.routes else { return false }
        // This reads all routes of the host, so it runs only after a start or a change.
        if !isKnown {
            try route.removeRoutes(on: pair.name, metric: Self.routeMetric) { network, gateway in
                wanted[network] != gateway
            }
        }
        var wasMissing = false
        for (network, gateway) in wanted {
            do {
                try route.addRoute(to: network, via: gateway, on: pair.name, metric: Self.routeMetric)
                wasMissing = true
            } catch let error as SystemError where error.code == EEXIST {}
        }
        return wasMissing
    }

    private func writeRedirection(isKnown: Bool) throws -> Bool {
        guard let nic = pair.nic else { return false }
        let control = try TrafficControl()
        let index = try route.index(of: pair.name)
        let holder = try control.holders()[index] ?? control.addHolder(to: index)
        if isKnown, try control.filters(of: index, holder).hasOthers { return false }
        try control.redirect(mark: HostNetwork.sharingMark, sentBy: index, into: nic)
        return true
    }
}
