// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension Topology {
    private static let mostNamedWorkloads = 10

    /// Warns of the workloads that lose their subnet or gateway in a change.
    ///
    /// - Parameter before: the cluster's topology. This one may be a manifest's, which lacks containers and guests.
    package func strandedWorkloads(of tenants: Set<String>, since before: Topology) -> [String] {
        bridges.values.filter { tenants.contains($0.path.tenant) }.flatMap { bridge -> [String] in
            guard let old = before.bridges[bridge.path] else { return [] }
            return (lostSubnets(from: old, to: bridge, before) + movedGateways(of: bridge, before)).map {
                "warning: \(bridge.path): \($0)"
            }
        }.sorted()
    }

    private func lostSubnets(from old: Bridge, to bridge: Bridge, _ before: Topology) -> [String] {
        guard old.networks != bridge.networks else { return [] }
        func isLost(_ address: IPAddress) -> Bool {
            old.networks.contains { $0.contains(address) } && !bridge.networks.contains { $0.isHost(address) }
        }
        let declared = bridge.workloads.filter { $0.addresses?.map(\.address).contains(where: isLost) == true }
        let running = before.workloads(on: bridge.path, with: isLost).filter { $0.owner != nil || $0.addresses.isEmpty }
        var warnings: [String] = []
        if !running.isEmpty {
            warnings.append(
                "the addresses of \(Self.list(running.map(\.path.name))) are outside the new subnets: "
                    + "restart these workloads")
        }
        if !declared.isEmpty {
            warnings.append(
                "the declared addresses of \(Self.list(declared.map(\.name))) are outside the new subnets: "
                    + "change them under workloads")
        }
        return warnings
    }

    private func movedGateways(of bridge: Bridge, _ before: Topology) -> [String] {
        let gateways = ports.linked(of: bridge.path).compactMap { $0.peer.flatMap { ports[$0] } }
        let remaining = Set(gateways.flatMap(\.addresses).map(\.address))
        return gateways.flatMap { gateway in
            (before.ports[gateway.path]?.addresses ?? []).compactMap { old -> String? in
                if remaining.contains(old.address) { return nil }
                // Those outside the new subnets have their own warning.
                let users = before.workloads(on: bridge.path) { address in
                    old.network.contains(address) && bridge.networks.contains { $0.contains(address) }
                }
                if users.isEmpty { return nil }
                return "the gateway \(old.address) goes away, but \(Self.list(users.map(\.path.name))) may use it: "
                    + "restart these workloads, or keep that address on \(gateway.path)"
            }
        }
    }

    private func workloads(on bridge: DevicePath, with isAffected: (IPAddress) -> Bool) -> [Port] {
        ports.ports(of: bridge).filter {
            $0.isOfWorkload && $0.host != nil
                && ($0.addresses.map(\.address) + leases.addresses($0.path)).contains(where: isAffected)
        }
    }

    private static func list(_ names: [String]) -> String {
        let rest = names.count - mostNamedWorkloads
        return names.sorted().prefix(mostNamedWorkloads).joined(separator: ", ") + (rest > 0 ? " and \(rest) more" : "")
    }
}
