// SPDX-License-Identifier: Apache-2.0
import Machines
import Topology
import Wire

/// Assigns addresses to LoadBalancer Services. Their status is the only record, so a new leader starts from that.
struct LoadBalancerAddresses: Sendable {
    private let ranges: [DHCPRange]
    /// Has all Services that Selvage is the load balancer of, also those without an address.
    private(set) var assigned: [ResourceName: [IPAddress]] = [:]
    private(set) var problems: [ResourceName: String] = [:]
    private var taken: Set<IPAddress> = []

    init(_ ranges: [DHCPRange]) { self.ranges = ranges }

    mutating func update(_ names: some Sequence<ResourceName>, in inventory: Inventory) {
        if ranges.isEmpty { return }
        var waiting: [(name: ResourceName, service: ServiceSpec, former: [IPAddress])] = []
        for name in names {
            let former = assigned.removeValue(forKey: name) ?? []
            taken.subtract(former)
            problems[name] = nil
            if let service = inventory.services[name], service.loadBalancer?.isOurs == true {
                waiting.append((name, service, former))
            }
        }
        if waiting.isEmpty { return }
        waiting.sort { ($0.service.created, $0.name) < ($1.service.created, $1.name) }
        let nodes = Set(inventory.nodes.values.flatMap(\.addresses))
        // Addresses in use first, then requested ones, so that no Service takes what another has or wants.
        for (name, service, former) in waiting {
            take(former + (service.loadBalancer?.addresses ?? []), for: name, service, nodes)
        }
        for (name, service, _) in waiting {
            take([service.loadBalancer?.requested].compactMap(\.self), for: name, service, nodes)
        }
        for (name, service, _) in waiting {
            for family in service.families where assigned[name]?.contains(where: { $0.family == family }) != true {
                if let requested = service.loadBalancer?.requested, requested.family == family {
                    problems[name] = "loadBalancerIP \(requested) is in use, or not among the load balancer addresses"
                } else if let address = free(family, nodes) {
                    take([address], for: name, service, nodes)
                } else {
                    problems[name] =
                        "no IPv\(family.rawValue) load balancer address is free; delete a Service, or add addresses"
                }
            }
            assigned[name] = service.families.compactMap { family in assigned[name]?.first { $0.family == family } }
        }
    }

    private mutating func take(
        _ candidates: [IPAddress], for name: ResourceName, _ service: ServiceSpec, _ nodes: Set<IPAddress>
    ) {
        let requested = service.loadBalancer?.requested
        for address in candidates
        where service.families.contains(address.family) && (requested?.family != address.family || requested == address)
        {
            guard assigned[name]?.contains(where: { $0.family == address.family }) != true, !nodes.contains(address),
                ranges.contains(where: { $0.contains(address) }), taken.insert(address).inserted
            else { continue }
            assigned[name, default: []].append(address)
        }
    }

    /// Skips addresses that end in 0 or 255, which may be a LAN's network or broadcast address, unless they stand alone.
    private func free(_ family: AddressFamily, _ nodes: Set<IPAddress>) -> IPAddress? {
        for range in ranges where range.first.family == family {
            for step in 0..<range.count {
                let address = range.first.advanced(by: step)
                let isEdge = range.count > 1 && family == .ipv4 && [0, 255].contains(address.byte(at: 24))
                if !isEdge, !taken.contains(address), !nodes.contains(address) { return address }
            }
        }
        return nil
    }
}
