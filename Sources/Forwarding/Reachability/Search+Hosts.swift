// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Workloads that leave by their host, and come back in by a published port. Also what the model lacks of hosts.
extension Search {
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
        let known = region.hostAddresses(in: family) { _ in true }
        if known.isEmpty { return [IPAddress(family == .ipv4 ? "192.0.2.1" : "2001:db8::1")].compactMap(\.self) }
        return Dictionary(grouping: known, by: partition.addressClass).values.compactMap { $0.min() }.sorted()
    }

    /// Without a cluster, any address outside the tenant may be a host's.
    func noteUnknownHosts(from clients: [Terminal], to party: Party, _ servers: [Terminal]) {
        guard region.whole.hosts.isEmpty, case .network(let network) = party,
            redirected.isDisjoint(Addresses(networks: [network])),
            !servers.isEmpty, servers.allSatisfy({ $0.port.kind == .router })
        else { return }
        for router in Set(published.filter(\.isAtAllAddresses).map(\.device))
        where clients.contains(where: { $0.port.path.isOutside && $0.port.path.device == router }) {
            prober.gaps.insert(
                Gap(
                    tenant: router.tenant,
                    text: "only a cluster knows whether \(network) has a host that publishes ports"))
        }
    }

    /// Notes what the model lacks of the ways from hosts to some servers.
    func notePublishedGaps(of servers: [Terminal], hasStrangers: Bool) {
        let whole = region.whole
        let attached = Set(region.machines.filter { $0.owner == Port.attachmentOwner }.map(\.path.device))
        let named = region.ruleDestinations
        for server in servers {
            let path = server.port.path
            func add(_ text: String) { prober.gaps.insert(Gap(tenant: server.tenant, text: text)) }
            if hasStrangers, !server.port.published.isEmpty, attached.contains(path.device) {
                add("ports published through a host attachment to \(path.device) weren't analyzed")
            }
            let range = Addresses(
                whole.assumptions.awaited[path, default: []].map { $0.first.number..<$0.last.number + 1 })
            if named.contains(where: { !$0.isDisjoint(range) && !range.isSubset(of: $0) }) {
                add("\(path) has no lease yet, and the rules depend on which address it gets")
            }
        }
    }
}
