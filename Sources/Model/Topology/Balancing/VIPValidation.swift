// SPDX-License-Identifier: Apache-2.0
import Wire

extension Topology {
    private static let maxVIPsPerPool = 256

    func check(_ vip: VIP, _ found: inout [Problem]) {
        func problem(_ reason: String, _ remedy: String) { found.add(vip.key, reason, remedy: remedy) }
        for pool in vip.poolPaths {
            if pools[pool] == nil { problem("pool \(pool.name) does not exist", "add it to tenant \(pool.tenant)") }
            if vips.count(using: pool) > Self.maxVIPsPerPool {
                problem(
                    "pool \(pool.name) has more than \(Self.maxVIPsPerPool) VIPs",
                    "use a port range in the router's vips")
            }
        }
        guard vip.addresses.count <= VIP.maxAddresses, vip.clients.count <= VIP.maxClients else {
            return problem(
                "has more than \(VIP.maxAddresses) addresses or \(VIP.maxClients) client networks", "use fewer")
        }
        if Set(vip.addresses).count < vip.addresses.count { problem("has an address twice", "leave one out") }
        if vips.count(of: vip.routerPath) > VIP.maxPerRouter {
            problem("router \(vip.router) has more than \(VIP.maxPerRouter) VIPs", "delete some")
        }
        let networks = ports.ports(of: vip.routerPath).flatMap(\.addresses).map(\.network)
        for address in vip.addresses where !(address.isUnspecified && vip.isPublished) {
            if !isHost(address) || Transit.contains(Prefix(address)) {
                problem("\(address) can't be a VIP", "use a unicast address outside \(Transit.network(address.family))")
            } else if let network = networks.filter({ $0.contains(address) }).min() {
                problem(
                    "\(address) is in the router's own network \(network)",
                    "use another address, or the router's vips list, whose addresses reply to ARP")
            }
        }
        if let rival = vips.rival(of: vip) {
            let name =
                rival.path.tenant == vip.path.tenant ? rival.ownership.origin ?? "\(rival.key)" : "another tenant"
            problem(
                "\(vip.transport) port \(vip.port) of its address belongs to \(name)", "use another address or port")
        }
        guard vip.isPublished else { return }
        if routers[vip.routerPath]?.outside == Outside.none {
            problem("is published, but router \(vip.router) has no host egress", "add outside: hosts to the router")
        }
        if vips.publishedCount(of: nil) > VIP.maxPublished {
            problem("the cluster has more than \(VIP.maxPublished) published VIPs", "delete some")
        }
        if vip.transport == .udp, vip.port == VXLAN.port {
            problem("udp port \(VXLAN.port) is reserved for the hosts' tunnels", "publish another port")
        }
        let publishers = outsideRouters.filter { $0.publications.contains { $0.ports.contains(vip.port) } }
        if vip.conflicts(with: publishers.flatMap(\.publishedFrontends)) {
            problem("a router already publishes \(vip.transport) port \(vip.port)", "use another port, or other hosts")
        }
    }

    /// The VIPs whose checks read something else that has changed.
    func vips(affectedBy change: TopologyDifference) -> [VIP] {
        var found = change.pools.filter { pools[$0] == nil }.flatMap(vips.using)
        for router in change.routers.union(change.ports.lazy.map(\.device)) { found += vips.of(router) }
        if change.routers.contains(where: { routers[$0]?.publications.isEmpty == false }) {
            found += vips.published.values
        }
        return found
    }
}
