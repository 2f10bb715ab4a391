// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension Topology {
    /// Each set of exempt ports costs a search of the tenant's links, so rules with further sets cause no warning.
    private static let maxExemptionSets = 16

    /// Address groups that make a chain drop the traffic of the tenant's own subnets, as bogon lists do.
    func blockedOwnSubnets(of tenant: String) -> [String] {
        // By group: the first chain that drops it, and the `notInPort` sets of its rules. An empty set exempts nothing.
        var blocking: [String: (chain: String, exemptions: Set<Set<String>>)] = [:]
        var exposedDevices: [Set<String>: Set<DevicePath>] = [:]
        for chain in chains.values(of: tenant).sorted(by: { $0.path < $1.path }) {
            guard chain.rules.contains(where: { $0.blockedGroup != nil }), !filtersOnlyGatewayPorts(chain.path) else {
                continue
            }
            for rule in chain.rules {
                guard let name = rule.blockedGroup else { continue }
                let exempt = rule.condition.inPorts?.value ?? []
                if !exempt.isEmpty, exposedDevices[exempt] == nil, exposedDevices.count < Self.maxExemptionSets {
                    exposedDevices[exempt] = devices(behindPortsOtherThan: exempt, of: tenant)
                }
                guard exempt.isEmpty || exposedDevices[exempt]?.isEmpty == false else { continue }
                blocking[name, default: (chain.path.name, [])].exemptions.insert(exempt)
            }
        }
        if blocking.isEmpty { return [] }
        let own = bridges.values.filter { $0.path.tenant == tenant }
        return blocking.compactMap { name, use in
            let exposed = own.filter { bridge in
                use.exemptions.contains { $0.isEmpty || exposedDevices[$0]?.contains(bridge.path) == true }
            }
            let subnets = Set(exposed.flatMap(\.subnets)).sorted()
            guard let group = addressGroups[DevicePath(tenant: tenant, name: name)] else { return nil }
            let covered = subnets.compactMap { subnet in
                (0...subnet.length).lazy.map { Prefix(subnet.address, length: $0) }.first(where: group.members.contains)
                    .map { (subnet: subnet, entry: $0) }
            }
            guard let first = covered.first else { return nil }
            let listed = covered.prefix(8).map(\.subnet.description) + (covered.count > 8 ? ["others"] : [])
            return """
                \(group.path): covers the tenant's own \(covered.count == 1 ? "subnet" : "subnets") \
                \(listed.joined(separator: ", ")), so the chain \(use.chain) drops the workloads' traffic too; \
                remove \(first.entry) from the list, or exempt the workloads' links with notInPort
                """
        }
    }

    /// The tenant's devices whose packets can enter the devices of these ports by another port.
    private func devices(behindPortsOtherThan names: Set<String>, of tenant: String) -> Set<DevicePath> {
        let exempt = Set(names.compactMap { PortPath("\(tenant)/\($0)") })
        let filtered = Set(exempt.map(\.device))
        var found = filtered
        var pending = Array(filtered)
        while let device = pending.popLast() {
            for port in ports.ports(of: device) where !exempt.contains(port.path) {
                guard let next = port.peer?.device, next.tenant == tenant else { continue }
                if found.insert(next).inserted { pending.append(next) }
            }
        }
        return found.subtracting(filtered)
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
    /// The address group whose packets the rule drops, at whatever port they enter, except for those of `notInPort`.
    fileprivate var blockedGroup: String? {
        guard action == .drop || action == .reject, !condition.isInverted, condition.inPorts?.isInverted != false,
            condition.outPorts == nil, condition.inPortGroup == nil, condition.ingressPortGroup == nil
        else { return nil }
        let groups = [condition.sourceGroup, condition.destinationGroup].compactMap(\.self)
        // A rule between two sets of addresses separates networks on purpose.
        guard groups.count == 1, condition.sources == nil, condition.destinations == nil else { return nil }
        return groups[0].isInverted ? nil : groups[0].value
    }
}
