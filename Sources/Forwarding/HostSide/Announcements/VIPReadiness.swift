// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// How well one host can serve the announced addresses and the health ports. Only changed VIPs, and those with changed or monitored pools, are read again.
package struct VIPReadiness: Sendable {
    /// What the host offers for one address.
    package struct Offer: Sendable, Equatable {
        /// The first router with a VIP at the address. It decides between LAN and BGP.
        package var router: DevicePath
        /// The address's VIPs that work here, and those of them that depend neither on leaving members nor on a standby host.
        package var working: UInt16 = 0
        package var staying: UInt16 = 0
    }

    /// What one VIP adds to the results.
    private struct Share {
        var offers: [IPAddress: Offer] = [:]
        var servers: [UInt16: Set<IPAddress>] = [:]
    }

    package static let maxAddresses = 4096

    /// For the addresses that the host publishes.
    package private(set) var offers: [IPAddress: Offer] = [:]
    /// The number of servers, by health port.
    package private(set) var endpoints: [UInt16: Int] = [:]
    /// Addresses beyond ``maxAddresses``.
    package var omitted: Int { allOffers.count - offers.count }

    private let host: String
    private var vips = NamedTable<VIP>()
    private var pools = NamedTable<Pool>()
    private var allOffers: [IPAddress: Offer] = [:]
    /// The inner keys are VIPs.
    private var offersByAddress: [IPAddress: [DevicePath: Offer]] = [:]
    private var serversByPort: [UInt16: [DevicePath: Set<IPAddress>]] = [:]

    package init(host: String) { self.host = host }

    /// Returns whether the results may have changed.
    ///
    /// - Parameters:
    ///   - topology: resolved for the host.
    ///   - rereadsAll: whether the health of any member may have changed.
    package mutating func update(
        _ topology: Topology, rereadsAll: Bool = false, isHealthy: (PoolMember, Pool, _ router: DevicePath) -> Bool
    )
        -> Bool
    {
        let before = exchange(&vips, with: topology.vips.announced)
        let duePools = exchange(&pools, with: topology.pools.all).changes(to: pools).union(
            topology.pools.monitored.keys)
        var due = before.changes(to: vips)
        if rereadsAll { due.formUnion(vips.keys) }
        for pool in duePools {
            due.formUnion(topology.vips.using(pool).filter { $0.externalPoolPath == pool }.map(\.path))
        }
        var (addresses, ports) = (Set<IPAddress>(), Set<UInt16>())
        for path in due {
            let versions = [before[path], vips[path]].compactMap { $0 }
            let share = vips[path].map { self.share(of: $0, isHealthy) } ?? Share()
            for address in versions.flatMap(\.addresses) where offersByAddress[address]?[path] != share.offers[address]
            {
                offersByAddress[address, default: [:]][path] = share.offers[address]
                addresses.insert(address)
            }
            for port in versions.compactMap(\.healthPort) where serversByPort[port]?[path] != share.servers[port] {
                serversByPort[port, default: [:]][path] = share.servers[port]
                ports.insert(port)
            }
        }
        if addresses.isEmpty, ports.isEmpty { return false }
        summarize(addresses, ports)
        return true
    }

    private func share(of vip: VIP, _ isHealthy: (PoolMember, Pool, DevicePath) -> Bool) -> Share {
        var share = Share()
        guard vip.isPublished(on: host), let pool = pools[vip.externalPoolPath] else { return share }
        let isAnywhere = pool.locality != .require
        let members = pool.members.filter {
            $0.state == .up && $0.weight > 0 && (isAnywhere || $0.isLocal(on: host))
                && isHealthy($0, pool, vip.routerPath)
        }
        if let port = vip.healthPort { share.servers[port] = Set(members.filter { !$0.isLeaving }.map(\.address)) }
        for address in vip.addresses where vip.isAnnounced && !address.isUnspecified {
            let own = members.filter { $0.address.family == address.family }
            let stays = !vip.standbyHosts.contains(host) && (isAnywhere || own.contains { !$0.isLeaving })
            share.offers[address] = Offer(
                router: vip.routerPath, working: isAnywhere || !own.isEmpty ? 1 : 0, staying: stays ? 1 : 0)
        }
        return share
    }

    private mutating func summarize(_ addresses: Set<IPAddress>, _ ports: Set<UInt16>) {
        for address in addresses {
            let parts = offersByAddress[address, default: [:]].values
            if parts.isEmpty { offersByAddress[address] = nil }
            allOffers[address] = parts.map(\.router).min().map {
                Offer(
                    router: $0, working: parts.map(\.working).reduce(0, +), staying: parts.map(\.staying).reduce(0, +))
            }
        }
        for port in ports {
            if serversByPort[port]?.isEmpty == true { serversByPort[port] = nil }
            // A dual-stack server is a member in each family.
            endpoints[port] = serversByPort[port].map { Set($0.values.joined()) }.map { all in
                max(all.count { $0.family == .ipv4 }, all.count { $0.family == .ipv6 })
            }
        }
        offers = allOffers
        if offers.count > Self.maxAddresses {
            for address in offers.keys.sorted().dropFirst(Self.maxAddresses) { offers[address] = nil }
        }
    }
}
