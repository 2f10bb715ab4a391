// SPDX-License-Identifier: Apache-2.0
extension Topology {
    /// The amount that a tenant has of a limit of objects; 0 for other limits.
    ///
    /// The log checks this number, so all versions must count alike.
    package func usage(_ limit: TenantSettings.Limit, of tenant: String) -> Int {
        var ownRouters: [Router] { routers.values.filter { $0.path.tenant == tenant } }
        return switch limit {
        case .bridges: bridges.keys.count { $0.tenant == tenant }
        case .routers: ownRouters.count
        case .ports: ports.count(ofTenant: tenant)
        case .chains: chains.count(of: tenant)
        case .groups: portGroups.count(of: tenant) + addressGroups.count(of: tenant) + securityGroups.count(of: tenant)
        case .pools: pools.all.count(of: tenant)
        case .entries: entries(of: tenant, ownRouters)
        case .healthChecks: ownRouters.count { !monitored(by: $0).isEmpty }
        case .floatingAddresses: ownRouters.reduce(0) { $0 + $1.translation.floating.count }
        case .connections, .connectionsPerPort, .translations, .translationsPerPort: 0
        case .flows, .logLines, .objectsPerChange: 0
        }
    }

    private func entries(of tenant: String, _ routers: [Router]) -> Int {
        let bytesPerEntry = 256
        var count = (ports.metadataBytes[tenant] ?? 0) / bytesPerEntry
        for router in routers {
            count += router.routes.count + router.translation.virtual.count
            count += router.translation.rules.reduce(0) { $0 + $1.condition.entries }
        }
        for bridge in bridges.values where bridge.path.tenant == tenant {
            count += bridge.metadata.bytes / bytesPerEntry
            count += bridge.subnets.count + bridge.dhcp.reduce(0) { $0 + $1.hosts.count }
        }
        for chain in chains.values(of: tenant) { count += chain.rules.reduce(0) { $0 + $1.condition.entries } }
        for group in securityGroups.values(of: tenant) {
            count += (group.inward + group.outward).reduce(0) { $0 + $1.entries }
        }
        for group in addressGroups.values(of: tenant) { count += group.members.count }
        for pool in pools.values(of: tenant) { count += pool.members.count * max(1, vips.count(using: pool.path)) }
        for vip in vips.values(of: tenant) { count += vip.addresses.count + vip.clients.count }
        return count
    }
}

extension Condition {
    /// One for the rule, and one for each network or domain that it lists.
    fileprivate var entries: Int {
        1 + (sources?.value.count ?? 0) + (destinations?.value.count ?? 0) + (domains?.count ?? 0)
    }
}

extension SecurityRule {
    fileprivate var entries: Int {
        if case .networks(let networks) = remote { 1 + networks.count } else { 1 + (domains?.count ?? 0) }
    }
}
