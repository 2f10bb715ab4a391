// SPDX-License-Identifier: Apache-2.0
import Wire

/// Published ports as one host forwards them: to entry addresses in the router. See ``Transit/entries(hosts:others:)``.
extension Topology {
    /// The items of a router's `publish` and the containers' published ports on a host, with their ``Frontend/entries``.
    ///
    /// - Parameter containers: the ports of that host with published ports.
    package func publishedFrontends(of router: Router, on host: String, containers: [Port]) -> [Frontend] {
        entryPlan(of: router, on: host, containers).frontends
    }

    /// - Returns: also the hosts of all entry addresses that this host may have to route replies to.
    private func entryPlan(of router: Router, on host: String, _ containers: [Port]) -> (
        frontends: [Frontend], hosts: [IPAddress: String]
    ) {
        let listed = router.publishedFrontends
        var own = listed.filter { $0.isPublished(on: host) }
        own += containers.filter { outsideRouter(of: $0.path.device)?.path == router.path }.flatMap(\.frontends)
        let hasVIPs = vips.publishedCount(of: router.path) > 0
        if own.isEmpty, listed.isEmpty, !hasVIPs { return ([], [:]) }
        let publishing = hosts.keys.filter { $0 == host || mayPublish(router, on: $0) }.sorted()
        var names = publishing.map { (name: $0, host: $0) }
        if hasVIPs { names += publishing.map { (Transit.vipEntryName(of: $0), $0) } }
        if listed.count(where: { $0.address != nil }) > 1 {
            names += publishing.flatMap { host in
                listed.filter { $0.isPublished(on: host) }.entryNames(on: host).map { ($0, host) }
            }
        }
        let ownNames = own.entryNames(on: host)
        names += ownNames.map { ($0, host) }
        let entries = Transit.entries(hosts: hosts.keys, others: names.filter { $0.name != $0.host }.map(\.name))
        for (place, name) in ownNames.enumerated() {
            let family = own[place].address?.family
            own[place].device = router.path
            // Only the router's state tells the replies to a published port from those that leave with a provider's address.
            own[place].isMasqueraded = own[place].isOfContainer && router.providerRanges.isEmpty
            own[place].entries = entries[name, default: []].filter { family ?? $0.family == $0.family }
        }
        return (own, Dictionary(names.flatMap { name, host in entries[name, default: []].map { ($0, host) } }) { $1 })
    }

    /// Adds the frontends and routes for entry addresses to the result of ``withOutside(on:)``.
    ///
    /// - Parameter bypassesContainers: whether the host sends most clients straight to its containers, which needs no state.
    package func withEntryAddresses(on host: String, bypassesContainers: Bool = true, leases: LeaseLookup) -> Topology {
        let all = outsideRouters
        guard !all.isEmpty, forwards(host) else { return self }
        let containers = ports.bound(to: host).values.joined().compactMap { ports[$0] }.filter { !$0.published.isEmpty }
            .sorted { $0.path < $1.path }
        let transit = Transit.hosts(hosts.keys)
        var topology = self
        for var router in all {
            let (own, entryHosts) = entryPlan(of: router, on: host, containers)
            if entryHosts.isEmpty { continue }
            for (entry, name) in entryHosts.sorted(by: { $0.key < $1.key }) {
                guard let gateway = transit[name]?.first(where: { $0.family == entry.family }) else { continue }
                let hop = NextHop.gateway(gateway, port: PortPath(outsideOf: router.path, on: name))
                router.routes.append(Route(destination: Prefix(entry), weight: 0, nextHop: hop))
            }
            // Every host must recognize the replies of all servers, also where it has no entry for them.
            let served = Set(router.translation.virtual.map(\.id))
            for var frontend in own + router.publishedFrontends.filter({ !$0.isPublished(on: host) }) {
                frontend.servers = frontend.workload.flatMap { ports[$0] }?.serverAddresses(leases) ?? []
                frontend.isMasqueraded = frontend.isMasqueraded && bypassesContainers
                frontend.entries.removeAll { [frontend] entry in
                    !served.contains("\(frontend.id) \(entry.family)")
                        && !frontend.servers.contains { $0.family == entry.family }
                }
                if frontend.isOfContainer { frontend.serve(at: router.translation.nodeAddresses) }
                router.translation.published.append(frontend)
            }
            router.hostExits += exits(toPublishersOf: router.translation.published, from: host)
            if vips.publishedCount(of: router.path) > 0 {
                router.translation.vipEntries = Transit.vipEntries(of: host, among: hosts.keys)
            }
            topology.routers[router.path] = router
        }
        return topology
    }

    /// Sends the datagrams from a published port through a host that publishes it, so that peers see one address and port.
    private func exits(toPublishersOf frontends: [Frontend], from host: String) -> [HostExit] {
        let udp = frontends.filter { $0.ipProtocol == IPProtocol.udp && !$0.servers.isEmpty }
        let byWorkload = Dictionary(grouping: udp.map { (frontend: $0, host: publisher(of: $0, preferring: host)) }) {
            $0.frontend.workload
        }
        return udp.flatMap { frontend -> [HostExit] in
            guard let publisher = publisher(of: frontend, preferring: host), publisher != host,
                let targets = frontend.targets.first
            else { return [] }
            let isAlsoLocal = byWorkload[frontend.workload, default: []].contains {
                $0.host == host && $0.frontend.targets.contains { $0.first <= targets.last && targets.first <= $0.last }
            }
            return frontend.servers.filter { !isAlsoLocal && frontend.address?.family ?? $0.family == $0.family }.map {
                HostExit(sources: Prefix($0), udpPorts: targets, host: publisher)
            }
        }
    }

    private func publisher(of frontend: Frontend, preferring host: String) -> String? {
        let owner = frontend.address.flatMap { address in
            hosts.values.first { $0.tunnelAddresses.values.contains(address) }?.name
        }
        if let owner, frontend.isPublished(on: owner) { return owner }
        return frontend.isPublished(on: host) ? host : frontend.hosts?.filter(forwards).min()
    }
}

extension Frontend {
    /// Lets the router translate a hostPort for the pods of its own node, so that they keep their address.
    fileprivate mutating func serve(at nodeAddresses: [IPAddress]) {
        if nodeAddresses.isEmpty { return }
        let families = entries.map(\.family)
        entries += nodeAddresses.filter { families.contains($0.family) && (isAtAllAddresses || address == $0) }
        isMasqueraded = false
    }
}

extension [Frontend] {
    /// Frontends share their host's entry address, unless they have the same ports at different addresses of the host.
    fileprivate func entryNames(on host: String) -> [String] {
        var taken: [UInt8: RangeSet<Int>] = [:]
        var names: Set<String> = []
        return map { frontend in
            let ports = frontend.portSet
            defer { taken[frontend.ipProtocol, default: RangeSet()].formUnion(ports) }
            if taken[frontend.ipProtocol]?.isDisjoint(ports) != false { return host }
            let name = "\(host) \(frontend.owner) \(frontend.address?.description ?? frontend.id)"
            return names.insert("\(name) \(frontend.ipProtocol)").inserted ? name : "\(name) \(frontend.id)"
        }
    }
}
