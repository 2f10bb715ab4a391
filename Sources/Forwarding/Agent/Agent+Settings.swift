// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Topology
import Wire

/// Tenants' quotas and connection timeouts.
extension Agent {
    /// Applies a topology's lifetimes and limits of connections. Call this before reading the state of an earlier run.
    package func applySettings(of topology: Topology) {
        applySettings(topology, TopologyDifference(from: Topology(), to: topology))
    }

    /// Applies tenants' limits and lifetimes of connections.
    func applySettings(_ topology: Topology, _ difference: TopologyDifference) {
        let hasLifetimes = topology.settings.values.contains { !$0.lifetimes.isEmpty }
        guard
            !difference.settings.isEmpty || hasLifetimes && !(difference.bridges.isEmpty && difference.routers.isEmpty)
        else { return }
        var connections: [Tag: ConnectionBounds] = [:]
        var translations: [Tag: ConnectionBounds] = [:]
        var lifetimes: [Tag: ConnectionLifetimes] = [:]
        for settings in topology.settings.values {
            func bounds(_ tenant: TenantSettings.Limit, _ port: TenantSettings.Limit) -> ConnectionBounds {
                ConnectionBounds(
                    perPort: settings.limits[port].map(Int.init) ?? .max,
                    perTenant: settings.limits[tenant].map(Int.init) ?? .max)
            }
            let tenant = Tag.tenant(settings.name)
            connections[tenant] = bounds(.connections, .connectionsPerPort)
            translations[tenant] = bounds(.translations, .translationsPerPort)
            guard !settings.lifetimes.isEmpty else { continue }
            let own = ConnectionLifetimes(settings)
            lifetimes[tenant] = own
            for path in topology.bridges.keys where path.tenant == settings.name { lifetimes[.bridge(path)] = own }
            for path in topology.routers.keys where path.tenant == settings.name { lifetimes[.router(path)] = own }
        }
        state.set(connections: connections, translations: translations, lifetimes: lifetimes)
    }
}
