// SPDX-License-Identifier: Apache-2.0
import Wire

/// Ports of hosts that a router forwards to a workload or pool: an item of `publish`, or a container's `-p`.
package struct PublishedService: Sendable, Equatable {
    /// The router or the container's port that has the setting.
    package var owner: String
    /// Names the service among the router's NAT rules.
    package var id: String
    package var ports: PublishedPort
    package var workload: PortPath?
    package var pool: String?
    package var isOfContainer = false
    package var host: String
    /// See ``Transit/entries(hosts:others:)``.
    package var entries: [IPAddress] = []
}

extension Topology {
    /// The services of a router on a host.
    ///
    /// - Parameter containers: the ports of that host with published ports.
    package func publishedServices(of router: Router, on host: String, containers: [Port]) -> [PublishedService] {
        entryPlan(of: router, on: host, containers).services
    }

    /// - Returns: also the hosts of all entry addresses that this host may have to route replies to.
    private func entryPlan(of router: Router, on host: String, _ containers: [Port]) -> (
        services: [PublishedService], hosts: [IPAddress: String]
    ) {
        var own = router.services(on: host)
        for port in containers where outsideRouter(of: port.path.device)?.path == router.path {
            own += port.published.joinedToRanges.map {
                PublishedService(
                    owner: "\(port.path)", id: "\(port.path.name) \($0)", ports: $0, workload: port.path,
                    isOfContainer: true, host: host)
            }
        }
        let hasVIPs = vips.publishedCount(of: router.path) > 0
        if own.isEmpty, router.publications.isEmpty, !hasVIPs { return ([], [:]) }
        let publishing = hosts.keys.filter { $0 == host || mayPublish(router, on: $0) }.sorted()
        var names = publishing.map { (name: $0, host: $0) }
        if hasVIPs { names += publishing.map { (Transit.vipEntryName(of: $0), $0) } }
        if router.publications.count(where: { $0.address != nil }) > 1 {
            names += publishing.flatMap { host in router.services(on: host).entryNames.map { ($0, host) } }
        }
        let ownNames = own.entryNames
        names += ownNames.map { ($0, host) }
        let entries = Transit.entries(hosts: hosts.keys, others: names.filter { $0.name != $0.host }.map(\.name))
        for (place, name) in ownNames.enumerated() {
            own[place].entries = entries[name, default: []].filter { [ports = own[place].ports] in
                ports.address?.family ?? $0.family == $0.family
            }
        }
        return (own, Dictionary(names.flatMap { name, host in entries[name, default: []].map { ($0, host) } }) { $1 })
    }

    /// Adds the NAT rules and routes for entry addresses to the result of ``withOutside(on:)``.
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
            var (services, entryHosts) = entryPlan(of: router, on: host, containers)
            if entryHosts.isEmpty { continue }
            for (entry, name) in entryHosts.sorted(by: { $0.key < $1.key }) {
                guard let gateway = transit[name]?.first(where: { $0.family == entry.family }) else { continue }
                let hop = NextHop.gateway(gateway, port: PortPath(outsideOf: router.path, on: name))
                router.routes.append(Route(destination: Prefix(entry), weight: 0, nextHop: hop))
            }
            // Every host must recognize the replies of all servers. No packet is sent to the network's own address.
            for (number, publication) in zip(1..., router.publications)
            where !publication.isOn(host) && publication.pool == nil {
                services.append(PublishedService(publication, number, of: router, on: host))
                services[services.count - 1].entries = Transit.families.map { Transit.network($0).address }
            }
            let rules = services.flatMap { service in
                let targets = service.workload.flatMap { ports[$0] }?.serverAddresses(leases) ?? []
                return service.rules(to: targets, alwaysMasquerades: service.isOfContainer && bypassesContainers)
            }
            router.translation.rules.insert(contentsOf: rules, at: 0)
            let served = Set(router.translation.virtual.map(\.id))
            router.translation.virtual += services.flatMap { service in
                service.virtualAddresses.filter { served.contains("\(service.id) \($0.address.family)") }
            }
            if vips.publishedCount(of: router.path) > 0 {
                router.translation.vipEntries = Transit.vipEntries(of: host, among: hosts.keys)
            }
            topology.routers[router.path] = router
        }
        return topology
    }
}

extension PublishedService {
    fileprivate init(_ publication: Publication, _ number: Int, of router: Router, on host: String) {
        self.init(
            owner: "\(router.path)", id: "publish \(number)", ports: publication.published,
            workload: publication.machine(behind: router.path), pool: publication.pool, host: host)
    }

    private func listener(at entry: IPAddress) -> VirtualAddress {
        var virtual = VirtualAddress(
            id: entry.family == .ipv4 ? id : "\(id) (IPv6)", entry, ipProtocol: ports.transport.number,
            ports: [ports.ports], pool: pool ?? "")
        virtual.portOffset = ports.target &- ports.port
        return virtual
    }

    fileprivate var virtualAddresses: [VirtualAddress] { pool == nil ? [] : entries.map(listener) }

    fileprivate func rules(to targets: [IPAddress], alwaysMasquerades: Bool) -> [TranslationRule] {
        entries.map(listener).compactMap { listener in
            guard let target = targets.first(where: { $0.family == listener.address.family }) else { return nil }
            var rule = TranslationRule(
                id: listener.id, condition: listener.condition,
                action: .destination(TranslationTarget(target, ports: ports.targets)))
            rule.origin = alwaysMasquerades ? .masqueradedPort : .publishedPort
            return rule
        }
    }
}

extension [PublishedService] {
    /// Services share their host's entry address, unless they have the same ports at different addresses of the host.
    fileprivate var entryNames: [String] {
        var taken: [PublishedPort.Transport: RangeSet<Int>] = [:]
        var names: Set<String> = []
        return map { service in
            let ports = RangeSet(Int(service.ports.port)..<Int(service.ports.ports.last) + 1)
            defer { taken[service.ports.transport, default: RangeSet()].formUnion(ports) }
            if taken[service.ports.transport]?.isDisjoint(ports) != false { return service.host }
            let name = "\(service.host) \(service.owner) \(service.ports.address?.description ?? service.id)"
            return names.insert("\(name) \(service.ports.transport)").inserted ? name : "\(name) \(service.id)"
        }
    }
}

extension Router {
    fileprivate func services(on host: String) -> [PublishedService] {
        zip(1..., publications).filter { $1.isOn(host) }.map { PublishedService($1, $0, of: self, on: host) }
    }
}
