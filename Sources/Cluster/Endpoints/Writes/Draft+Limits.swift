// SPDX-License-Identifier: Apache-2.0
import Store
import Topology

/// The limits of objects, for changes by a tenant's own keys.
extension Draft {
    /// Refuses a change that takes a tenant beyond a limit, or further beyond it. The log checks the limits that the change
    /// keeps once more, so that concurrent changes can't exceed them together.
    package mutating func bound(byLimitsOf tenant: String) throws(APIError) {
        let written = changed.filter { $0.value != nil }.keys
        if let most = topology.limit(.objectsPerChange, of: tenant), written.count > most {
            throw .overLimit(.objectsPerChange, of: tenant, written.count, most, "split the change")
        }
        var affected = Set(written.flatMap { Self.limits(of: $0.kind, isNew: topology[$0] == nil) })
        if changed.values.contains(where: { $0?.as(Port.self)?.metadata.isEmpty == false }) {
            affected.insert(.entries)
        }
        var after: Topology?
        for limit in TenantSettings.Limit.allCases where affected.contains(limit) {
            guard let most = topology.limit(limit, of: tenant) else { continue }
            let result = after ?? applied(to: topology)
            after = result
            let usage = result.usage(limit, of: tenant)
            if usage <= most {
                bounds.append(.atMost(most, limit, tenant: tenant))
            } else if usage > topology.usage(limit, of: tenant) {
                throw .overLimit(limit, of: tenant, usage, most, "delete some")
            }
        }
    }

    /// Refuses objects that would take the Raft log or a packet too long, whoever writes them.
    func refuseExpensiveObjects(allowingJumps: Bool) throws(APIError) {
        var tenants: Set<String> = []
        for (key, object) in changed where key.kind != Port.kind {
            if key.kind == Chain.kind, !allowingJumps { tenants.insert(key.path.tenant) }
            if let problem = object?.as(Router.self)?.oversizeProblem { throw APIError(.invalid, [problem]) }
        }
        if tenants.isEmpty { return }
        let after = applied(to: topology)
        let problems = tenants.sorted().compactMap { after.expansionProblem(of: $0, since: topology) }
        if !problems.isEmpty { throw APIError(.invalid, problems) }
    }

    /// Covers all fields, also the lists that `entries` doesn't count.
    package func checkStorageQuota(of tenant: String) throws(APIError) {
        guard let quota = topology.storageQuota(of: tenant) else { return }
        let growth = changed.reduce(0) { $0 + ($1.value?.quotaBytes ?? 0) - (topology[$1.key]?.quotaBytes ?? 0) }
        guard growth > 0, case let usage = state.tenants[tenant].quotaBytes + growth, usage > quota else { return }
        let problem = Problem(
            "tenant \(tenant)", "its storage quota is \(quota) bytes, and this change needs \(usage)",
            remedy: "shorten long lists, or ask an operator to raise entries in the tenant's limits")
        throw APIError(409, "over-limit", "Over a limit", "\(problem.object): \(problem.reason)", problems: [problem])
    }

    /// The limits that writing an object may use more of.
    private static func limits(of kind: ObjectKind, isNew: Bool) -> [TenantSettings.Limit] {
        switch kind {
        case Port.kind: isNew ? [.ports] : []
        case Bridge.kind: [.bridges, .entries]
        case Router.kind: [.routers, .entries, .healthChecks, .floatingAddresses]
        case Pool.kind: [.pools, .entries, .healthChecks]
        case VIP.kind: [.entries, .healthChecks]
        case Chain.kind: [.chains, .entries]
        case PortGroup.kind, AddressGroup.kind, SecurityGroup.kind: [.groups, .entries]
        default: []
        }
    }
}

extension APIError {
    package static func overLimit(
        _ limit: TenantSettings.Limit, of tenant: String, _ usage: Int, _ most: UInt32, _ remedy: String
    ) -> APIError {
        let problem = Problem(
            "tenant \(tenant)", "the limit \(limit.name) is \(most), and this change needs \(usage)",
            remedy: "\(remedy), or ask an operator to raise it in the tenant's limits")
        return APIError(409, "over-limit", "Over a limit", "\(problem.object): \(problem.reason)", problems: [problem])
    }
}
