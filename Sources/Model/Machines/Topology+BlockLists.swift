// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension Topology {
    /// Address groups that make a chain drop the traffic of the tenant's own subnets, as bogon lists do.
    func blockedOwnSubnets(of tenant: String) -> [String] {
        var blocking: [String: String] = [:]
        for chain in chains.values(of: tenant).sorted(by: { $0.path < $1.path }) {
            let groups = chain.rules.flatMap(\.blockedGroups)
            guard !groups.isEmpty, !filtersOnlyGatewayPorts(chain.path) else { continue }
            for name in groups where blocking[name] == nil { blocking[name] = chain.path.name }
        }
        if blocking.isEmpty { return [] }
        let subnets = Set(bridges.values.filter { $0.path.tenant == tenant }.flatMap(\.subnets)).sorted()
        return blocking.compactMap { name, chain in
            guard let group = addressGroups[DevicePath(tenant: tenant, name: name)] else { return nil }
            let covered = subnets.compactMap { subnet in
                (0...subnet.length).lazy.map { Prefix(subnet.address, length: $0) }.first(where: group.members.contains)
                    .map { (subnet: subnet, entry: $0) }
            }
            guard let first = covered.first else { return nil }
            let listed = covered.prefix(8).map(\.subnet.description) + (covered.count > 8 ? ["others"] : [])
            return """
                \(group.path): covers the tenant's own \(covered.count == 1 ? "subnet" : "subnets") \
                \(listed.joined(separator: ", ")), so the chain \(chain) drops the workloads' traffic too; remove \
                \(first.entry) from the list, or exempt the workloads with notInPort
                """
        }
    }

    /// Whether a chain is attached only to routers' ports toward other networks, where the tenant's own addresses are forged.
    private func filtersOnlyGatewayPorts(_ chain: DevicePath) -> Bool {
        let own = routers.values.filter { $0.path.tenant == chain.tenant }
        let deviceFilters = own.map(\.filters) + bridges.values.filter { $0.path.tenant == chain.tenant }.map(\.filters)
        if deviceFilters.contains(where: { [$0.inbound, $0.outbound].contains(chain.name) }) { return false }
        return own.flatMap { ports.ports(of: $0.path) }.contains {
            [$0.filters.inbound, $0.filters.outbound].contains(chain.name) && $0.peer?.device.tenant != chain.tenant
        }
    }
}

extension Rule {
    /// The address groups whose packets the rule drops, at whatever port they enter.
    fileprivate var blockedGroups: [String] {
        guard action == .drop || action == .reject, !condition.isInverted, condition.inPorts == nil,
            condition.outPorts == nil, condition.inPortGroup == nil, condition.ingressPortGroup == nil
        else { return [] }
        let groups = [condition.sourceGroup, condition.destinationGroup].compactMap(\.self)
        // A rule between two sets of addresses separates networks on purpose.
        guard groups.count == 1, condition.sources == nil, condition.destinations == nil else { return [] }
        return groups.filter { !$0.isInverted }.map(\.value)
    }
}
