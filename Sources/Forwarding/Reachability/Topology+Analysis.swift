// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Adds to a topology what only shows at run time: leases, selected pool members, and workloads that have yet to join.
extension Topology {
    /// The name of the ports that ``withFutureWorkloads(of:groups:)`` adds.
    static let futurePort = "(new workload)"

    /// The topology with the addresses that DHCP has leased.
    package func withLeases(_ leases: LeaseLookup) -> Topology {
        var topology = self
        for bridge in bridges.values where !bridge.dhcp.isEmpty {
            for port in ports.ports(of: bridge.path) where port.isOfWorkload && port.container == nil {
                for address in leases(port.path) where !port.hasAddress(of: address.family) {
                    guard let subnet = bridge.dhcp.first(where: { $0.subnet.contains(address) })?.subnet else {
                        continue
                    }
                    topology.lease(address, in: subnet, to: port.path)
                }
            }
        }
        return topology
    }

    private mutating func lease(_ address: IPAddress, in subnet: Prefix, to port: PortPath) {
        ports[port]?.addresses.append(InterfaceAddress(address, length: subnet.length))
        assumptions.leased[port, default: []].insert(address)
    }

    /// The servers of published ports and pools, which need an address in an analysis.
    var serversAwaitingLeases: Set<PortPath> {
        var servers = Set(
            outsideRouters.flatMap { router in router.publications.compactMap { $0.machine(behind: router.path) } })
        if pools.values.contains(where: \.followsWorkloads) {
            // Selectors ask for the leases of the ports that they find.
            _ = resolved(on: nil) { port in
                servers.insert(port)
                return []
            }
        }
        return servers
    }

    /// The topology to analyze. Servers that wait for a lease get a sample address.
    func prepared(servers: Set<PortPath>? = nil) -> Topology {
        let servers = servers ?? serversAwaitingLeases
        var topology = self
        for (device, paths) in Dictionary(grouping: servers.sorted(), by: \.device) {
            guard let bridge = bridges[device].map(withOutsideDefaults), !bridge.dhcp.isEmpty else { continue }
            var taken = takenAddresses(on: device)
            for path in paths {
                for dhcp in bridge.dhcp
                where !dhcp.isStateless && topology.ports[path]?.hasAddress(of: dhcp.subnet.family) == false {
                    let ranges = dhcp.ranges + dhcp.hosts.map { DHCPRange($0.address, $0.address) }
                    guard let address = ranges.sample(for: path.name, taking: &taken) else { continue }
                    topology.lease(address, in: dhcp.subnet, to: path)
                    topology.assumptions.awaited[path, default: []] += ranges
                }
            }
        }
        return topology.resolved(on: nil) { _ in [] }
    }

    /// The topology with more workloads on each of a tenant's bridges: at the lowest and the highest free address, and one for
    /// each of some security groups.
    func withFutureWorkloads(of tenant: String, groups: Set<String>) -> Topology {
        var topology = self
        // A pool that finds nobody yet may select the first of them.
        let awaited = pools.values(of: tenant).flatMap(\.members).compactMap(\.alias)
        let present =
            awaited.isEmpty
            ? [] : devices(of: tenant).flatMap(ports.ports(of:)).flatMap { $0.aliases.union([$0.path.name]) }
        let aliases = Set(awaited.map { $0.lowercased() }).subtracting(present.map { $0.lowercased() })
        for bridge in bridges.values where bridge.path.tenant == tenant {
            let gateways = ports.linked(of: bridge.path).compactMap { $0.peer.flatMap { ports[$0] } }
            let networks = Set(bridge.subnets + gateways.flatMap(\.addresses).map(\.network)).sorted()
            var taken = takenAddresses(on: bridge.path)
            for (number, group) in ([nil, nil] + groups.sorted()).enumerated() {
                var port = Port(
                    path: PortPath(
                        device: bridge.path,
                        name: number == 1 ? "(other new workload)" : Self.futurePort + (group.map { " in \($0)" } ?? "")
                    ),
                    kind: .bridge)
                if number == 0 { port.aliases = aliases }
                port.security = group.map { [$0] } ?? []
                port.addresses = networks.compactMap { network in
                    let size = 1 << min(16, network.family.width - network.length)
                    let assigned = bridge.assignable.filter { network.contains($0.first) }
                    let whole = DHCPRange(
                        network.address.advanced(by: 1), network.address.advanced(by: max(0, size - 2)))
                    return (assigned.isEmpty ? [whole] : assigned).sample(for: "", fromEnd: number == 1, taking: &taken)
                        .map {
                            InterfaceAddress($0, length: network.length)
                        }
                }
                if !port.addresses.isEmpty { topology.ports[port.path] = port }
            }
        }
        return topology
    }

    private func takenAddresses(on bridge: DevicePath) -> Set<IPAddress> {
        let stations = ports.ports(of: bridge).map { $0.peer.flatMap { ports[$0] } ?? $0 }
        return Set(
            stations.flatMap { $0.addresses.map(\.address) + (routers[$0.path.device]?.translation.answered ?? []) })
    }
}

extension Port {
    fileprivate func hasAddress(of family: AddressFamily) -> Bool { addresses.contains { $0.address.family == family } }
}

extension [DHCPRange] {
    /// A free address. It follows from the name, so that it is the same before and after a change.
    fileprivate func sample(for name: String, fromEnd: Bool = false, taking taken: inout Set<IPAddress>) -> IPAddress? {
        for range in self where range.count > 0 {
            let start = name.isEmpty ? 0 : Int(stableHash(name) % UInt64(range.count))
            let all = (0..<range.count).lazy.map {
                range.first.advanced(by: fromEnd ? range.count - 1 - $0 : (start + $0) % range.count)
            }
            for address in all where taken.insert(address).inserted { return address }
        }
        return nil
    }
}
