// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Checks of a router's way out and of its published ports.
extension Topology {
    func checkOutside(of router: Router, _ found: inout [Problem]) {
        guard router.outside == .hosts else {
            if !router.reach.isEmpty || !router.publications.isEmpty {
                found.add(router.path, "has reach or publish, but no host egress", remedy: "add outside: hosts")
            }
            if !router.providerRanges.isEmpty {
                found.add(router.path, "has providerAddresses, but no host egress", remedy: "add outside: hosts")
            }
            return
        }
        let all = outsideRouters
        if all.count > Outside.mostRouters {
            found.add(
                router.path, "is one of \(all.count) routers with host egress, but the limit is \(Outside.mostRouters)",
                remedy: "link routers to one that has host egress")
        }
        let interface = HostInterface.name(outsideOf: router.path)
        if all.contains(where: { $0.path != router.path && HostInterface.name(outsideOf: $0.path) == interface }) {
            found.add(
                router.path, "has a name whose hash collides with another router's", remedy: "choose another")
        }
        guard max(router.reach.count, router.publications.count) <= Outside.mostEntries else {
            return found.add(
                router.path, "has more than \(Outside.mostEntries) entries in reach or publish", remedy: "use ranges")
        }
        guard router.providerRanges.count <= Outside.mostEntries else {
            return found.add(
                router.path, "has more than \(Outside.mostEntries) entries in providerAddresses", remedy: "use networks"
            )
        }
        checkProviderRanges(of: router, &found)
        for (number, reach) in zip(1..., router.reach)
        where reach.transport == .udp && reach.ports.contains(PortRange(VXLAN.port, VXLAN.port)) {
            found.add(
                "\(router.path) reach \(number)",
                "udp port \(VXLAN.port) is reserved for the hosts' tunnels, and stays closed",
                remedy: "leave it out")
        }
        if router.publications.isEmpty { return }
        let others = all.map { $0.path == router.path ? router : $0 }.flatMap(\.publishedFrontends)
        for (place, frontend) in router.publishedFrontends.enumerated() {
            let rival = others.first { other in
                guard frontend.conflicts(with: other), case .publication(let number) = other.source else {
                    return false
                }
                return other.device != router.path || number <= place
            }
            checkPublication(place, of: router, rival: rival, &found)
        }
    }

    private func checkPublication(_ place: Int, of router: Router, rival: Frontend?, _ found: inout [Problem]) {
        let own = router.publications[place]
        let name = "\(router.path) publish \(place + 1)"
        if let pool = own.pool, pools[DevicePath(tenant: router.path.tenant, name: pool)] == nil {
            found.add(name, "pool \(pool) does not exist", remedy: "add it to tenant \(router.path.tenant)")
        }
        if own.transport == .udp, own.ports.contains(VXLAN.port) {
            found.add(name, "udp port \(VXLAN.port) is reserved for the hosts' tunnels", remedy: "publish another port")
        }
        guard let rival else { return }
        found.add(
            name, "\(own.published) is already published by \(rival.device)", remedy: "use another port, or other hosts"
        )
    }
}
