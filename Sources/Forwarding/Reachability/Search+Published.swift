// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A published port as the model has it: on its only host.
struct PublishedEntry {
    var router: DevicePath
    var service: PublishedService
    var servers: [IPAddress]
    /// The known addresses of the real hosts that publish it.
    var hostAddresses: [IPAddress]

    var services: Services {
        let first = Service.number(service.ports.transport.number, port: service.ports.port)
        return Services(first..<first + Int(service.ports.count))
    }
}

extension Router {
    /// The router with all its ports published on every host.
    var publishingEverywhere: Router {
        var router = self
        for place in publications.indices { router.publications[place].hosts = [] }
        return router
    }
}

extension Region {
    /// Without ports that only the host itself can reach.
    func findPublished() -> [PublishedEntry] {
        let outside = routers.filter { $0.outside == .hosts }
        if outside.isEmpty { return [] }
        var single = whole
        single.hosts = [Self.host: Host(name: Self.host)]
        let containers = machines.filter { !$0.published.isEmpty }.sorted { $0.path < $1.path }
        return outside.flatMap { router in
            // The router's own items come first.
            single.publishedServices(of: router.publishingEverywhere, on: Self.host, containers: containers)
                .enumerated().compactMap { place, service in
                    let address = service.ports.address.flatMap { $0.isUnspecified ? nil : $0 }
                    if let address, !Addresses.routed.contains(address.number) { return nil }
                    let workload = service.workload.flatMap { whole.ports[$0] }
                    let pool = service.pool.flatMap { whole.pools[DevicePath(tenant: router.path.tenant, name: $0)] }
                    let hosts = whole.hosts.values.filter {
                        service.isOfContainer ? workload?.host == $0.name : router.publications[place].isOn($0.name)
                    }
                    return PublishedEntry(
                        router: router.path, service: service,
                        servers: workload?.serverAddresses { _ in [] } ?? pool?.members.map(\.address) ?? [],
                        hostAddresses: address.map { [$0] }
                            ?? hosts.flatMap {
                                whole.assumptions.hostAddresses[$0.name, default: []].union($0.tunnelAddresses.values)
                            })
                }
        }
    }
}

/// Connections to the published ports of hosts.
extension Search {
    /// All that hosts send into a router, by entry address.
    ///
    /// - Parameter servers: if it names addresses of hosts, only their ports count.
    func published(by router: DevicePath, to servers: Party) -> [IPAddress: Services] {
        var found: [IPAddress: Services] = [:]
        let isOfHosts = namesHosts(servers)
        for entry in region.published where entry.router == router {
            for address in entry.service.entries {
                if isOfHosts, case .network(let network) = servers,
                    address.family != network.family
                        || !(entry.hostAddresses + entry.servers).contains(where: network.contains)
                {
                    continue
                }
                found[address, default: Services()].formUnion(entry.services)
            }
        }
        return found
    }

    func namesHosts(_ party: Party) -> Bool {
        guard case .network(let network) = party else { return false }
        return region.published.contains { $0.hostAddresses.contains(where: network.contains) }
    }

    /// The ways of workloads that leave by their host, and come back in by a published port.
    ///
    /// - Parameter destinations: the address classes that lead to the servers.
    func waysThroughHosts(
        from clients: [Terminal], in from: Party, to: Party, destinations: [Int], _ services: Services,
        _ family: AddressFamily?
    ) -> [Way: [OpenServices]] {
        var found: [Way: [OpenServices]] = [:]
        for edge in terminals where edge.port.path.isOutside && !clients.isEmpty && !isForeign(edge.id) {
            for (entry, open) in published(by: edge.port.path.device, to: to)
            where family ?? entry.family == entry.family {
                guard let destination = partition.addressClass(of: entry), destinations.contains(destination) else {
                    continue
                }
                let inbound = inbound(by: edge, to: entry, open.intersection(services)) { ends($0, entry, in: to) }
                join(clients, in: from, by: hostSamples(entry.family), to: inbound) { found[$0, default: []].add($1) }
            }
        }
        return found
    }

    typealias Inbound = [(arrival: ProbeResult.Arrival, passage: OpenServices)]

    /// The second half of a way through a host.
    func inbound(
        by edge: Terminal, to entry: IPAddress, _ services: Services, where counts: (ProbeResult.Arrival) -> Bool
    ) -> Inbound {
        // Workloads of the publishing host itself appear with its transit address.
        let transit = Transit.hosts([Region.host]).values.joined().filter { $0.family == entry.family }
        var found: Inbound = []
        for source in hostSamples(entry.family) + transit {
            walk(FirstPacket(source: source, destination: entry, service: 0), services, from: edge) {
                arrival, passage in
                if counts(arrival) { found.append((arrival, passage())) }
            }
        }
        return found
    }

    /// Puts the ways of workloads to some addresses of hosts before the second half.
    func join(
        _ clients: [Terminal], in from: Party, by hosts: [IPAddress], to inbound: Inbound,
        _ add: (Way, OpenServices) -> Void
    ) {
        guard let destination = inbound.first.flatMap({ partition.addressClass(of: $0.passage.probe.destination) })
        else { return }
        for client in clients where client.port.kind == .bridge && !isForeign(client.id) && !budget.isSpent {
            for (source, outbound) in egress(of: client, in: from, to: hosts, inbound.map(\.passage).services) {
                for (arrival, passage) in inbound where arrival.at != client.id {
                    let way = Way(
                        from: client.id, to: arrival.at, source: source, destination: destination,
                        isFromDeclared: client.declared.contains(outbound.probe.source),
                        isToDeclared: arrival.isDeclared, isThroughHost: true)
                    add(
                        way,
                        OpenServices(
                            services: outbound.services.intersection(passage.services),
                            rules: outbound.rules + passage.rules, probe: outbound.probe, vip: passage.vip))
                }
            }
        }
    }

    private func egress(of client: Terminal, in party: Party, to hosts: [IPAddress], _ services: Services) -> [(
        source: Int, OpenServices
    )] {
        var found: [(source: Int, OpenServices)] = []
        for (source, address) in sources(of: client, in: party) {
            for host in hosts where host.family == address.family {
                walk(FirstPacket(source: address, destination: host, service: 0), services, from: client) {
                    arrival, passage in
                    if byID[arrival.at]?.port.path.isOutside == true, arrival.vip == nil {
                        found.append((source, passage()))
                    }
                }
            }
        }
        return found
    }

    /// One address of the hosts from each class. Without a cluster, an address for documentation stands in.
    func hostSamples(_ family: AddressFamily) -> [IPAddress] {
        let known = Set(
            region.whole.hosts.values.flatMap(\.tunnelAddresses.values) + region.published.flatMap(\.hostAddresses)
        ).filter { $0.family == family }
        if known.isEmpty { return [IPAddress(family == .ipv4 ? "192.0.2.1" : "2001:db8::1")].compactMap(\.self) }
        return Dictionary(grouping: known, by: partition.addressClass).values.compactMap { $0.min() }.sorted()
    }

    /// Without a cluster, any address outside the tenant may be a host's.
    func noteUnknownHosts(from clients: [Terminal], to party: Party, _ servers: [Terminal]) {
        guard region.whole.hosts.isEmpty, case .network(let network) = party,
            redirected.isDisjoint(Addresses(networks: [network])),
            !servers.isEmpty, servers.allSatisfy({ $0.port.kind == .router })
        else { return }
        let routers =
            region.published.filter(\.hostAddresses.isEmpty).map(\.router)
            + region.vips.filter { $0.addresses.contains(where: \.isUnspecified) }.map(\.routerPath)
        for router in Set(routers)
        where clients.contains(where: { $0.port.path.isOutside && $0.port.path.device == router }) {
            prober.gaps.insert(
                Gap(
                    tenant: router.tenant,
                    text: "only a cluster knows whether \(network) has a host that publishes ports"))
        }
    }

    /// Notes what the model lacks of the ways from hosts and pools to some servers.
    func notePublishedGaps(of servers: [Terminal], hasStrangers: Bool) {
        let whole = region.whole
        let published = Set(region.published.flatMap(\.servers))
        let attached = Set(region.machines.filter { $0.owner == Port.attachmentOwner }.map(\.path.device))
        let named = region.ruleAddresses
        for server in servers {
            let path = server.port.path
            func add(_ text: String) { prober.gaps.insert(Gap(tenant: server.tenant, text: text)) }
            if hasStrangers, !server.port.published.isEmpty, attached.contains(path.device) {
                add("ports published through a host attachment to \(path.device) weren't analyzed")
            }
            if hasStrangers, whole.assumptions.hidesClients, !named.sources.isEmpty,
                server.declared.contains(where: published.contains)
            {
                let text = "rules don't see the clients of published ports until you run selvage cluster upgrade"
                for mayHideWays in [true, false] {
                    prober.gaps.insert(Gap(tenant: server.tenant, text: text, mayHideWays: mayHideWays))
                }
            }
            let range = Addresses(
                whole.assumptions.awaited[path, default: []].map { $0.first.number..<$0.last.number + 1 })
            if named.destinations.contains(where: { !$0.isDisjoint(range) && !range.isSubset(of: $0) }) {
                add("\(path) has no lease yet, and the rules depend on which address it gets")
            }
        }
        for router in region.routers {
            for name in Set(router.translation.virtual.map(\.pool) + router.publications.compactMap(\.pool)) {
                guard let pool = whole.pools[DevicePath(tenant: router.path.tenant, name: name)],
                    pool.locality == .require,
                    servers.contains(where: { server in pool.members.contains { server.declared.contains($0.address) } }
                    )
                else { continue }
                prober.notes.insert(
                    Gap(tenant: pool.path.tenant, text: "pool \(pool.path) serves only clients on its members' hosts"))
            }
        }
    }
}
