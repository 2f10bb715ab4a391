// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// How well one host can serve the announced addresses and the health ports. Only pools that changed or have a monitor are read again.
package struct VIPReadiness: Sendable {
    /// What the host offers for one address.
    package struct Offer: Sendable, Equatable {
        /// The first router with a VIP at the address. It decides between LAN and BGP.
        package var router: DevicePath
        /// The address's VIPs that work here, and those of them that don't depend on leaving members.
        package var working: UInt16 = 0
        package var staying: UInt16 = 0
    }

    private struct Servers: Equatable {
        var isLocalOnly = false
        var staying: Set<IPAddress> = []
        var leaving: Set<AddressFamily> = []
    }

    package static let maxAddresses = 4096

    /// For the addresses that the host publishes.
    package private(set) var offers: [IPAddress: Offer] = [:]
    /// The number of servers, by health port.
    package private(set) var endpoints: [UInt16: Int] = [:]
    /// Addresses beyond ``maxAddresses``.
    package private(set) var omitted = 0

    private let host: String
    private var vips = NamedTable<VIP>()
    private var pools = NamedTable<Pool>()
    /// By pool and router.
    private var servers: [DevicePath: [DevicePath: Servers]] = [:]

    package init(host: String) { self.host = host }

    /// Returns whether the results may have changed.
    ///
    /// - Parameter topology: resolved for the host.
    package mutating func update(_ topology: Topology, isHealthy: (PoolMember, Pool, _ router: DevicePath) -> Bool)
        -> Bool
    {
        var hasChanged = vips != topology.vips.announced
        var due = pools.changes(to: topology.pools.all).union(topology.pools.monitored.keys)
        (vips, pools) = (topology.vips.announced, topology.pools.all)
        if hasChanged {
            let before = exchange(&servers, with: [:])
            for vip in vips.values where vip.isPublished(on: host) {
                let known = before[vip.externalPoolPath]?[vip.routerPath]
                servers[vip.externalPoolPath, default: [:]][vip.routerPath] = known ?? Servers()
                if known == nil { due.insert(vip.externalPoolPath) }
            }
        }
        for path in due {
            guard let users = servers[path], let pool = pools[path] else { continue }
            for (router, before) in users {
                let now = servers(of: pool) { isHealthy($0, pool, router) }
                if now != before { hasChanged = true }
                servers[path]?[router] = now
            }
        }
        if hasChanged { summarize() }
        return hasChanged
    }

    private func servers(of pool: Pool, isHealthy: (PoolMember) -> Bool) -> Servers {
        var found = Servers(isLocalOnly: pool.locality == .require)
        for member in pool.members where member.state == .up && member.weight > 0 {
            guard !found.isLocalOnly || member.isLocal(on: host), isHealthy(member) else { continue }
            if member.isLeaving {
                found.leaving.insert(member.address.family)
            } else {
                found.staying.insert(member.address)
            }
        }
        return found
    }

    private mutating func summarize() {
        offers = [:]
        var checked: [UInt16: Set<IPAddress>] = [:]
        for vip in vips.values where vip.isPublished(on: host) {
            guard let found = servers[vip.externalPoolPath]?[vip.routerPath] else { continue }
            if let port = vip.healthPort { checked[port, default: []].formUnion(found.staying) }
            for address in vip.addresses where vip.isAnnounced && !address.isUnspecified {
                var offer = offers[address] ?? Offer(router: vip.routerPath)
                offer.router = min(offer.router, vip.routerPath)
                let stays = !found.isLocalOnly || found.staying.contains { $0.family == address.family }
                if stays { offer.staying += 1 }
                if stays || found.leaving.contains(address.family) { offer.working += 1 }
                offers[address] = offer
            }
        }
        // A dual-stack server is a member in each family.
        endpoints = checked.mapValues { all in max(all.count { $0.family == .ipv4 }, all.count { $0.family == .ipv6 }) }
        omitted = max(0, offers.count - Self.maxAddresses)
        if omitted > 0 { for address in offers.keys.sorted().suffix(omitted) { offers[address] = nil } }
    }
}
