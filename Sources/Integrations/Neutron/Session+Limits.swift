// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology

/// A project has the limits of the tenant of its name. Its resources count apart from that tenant's own objects.
extension Session {
    /// Refuses new resources that take the caller's project beyond a limit. All changes of resources are serialized, see
    /// ``Cloud/serial``, so concurrent requests can't exceed it together.
    func checkLimits() throws {
        guard let project else { return }
        let grown = Set(cloud.before.filter { $0.value.isNull }.map { $0.key.kind.limit })
        for limit in TenantSettings.Limit.allCases where grown.contains(limit) {
            guard let most = topology.limit(limit, of: project) else { continue }
            let kinds = Resource.allCases.filter { $0.limit == limit }
            let usage = kinds.reduce(0) { $0 + cloud.all($1, "project_id", project).count }
            guard usage > most else { continue }
            // Clients look for the first words.
            throw NeutronError(
                409, "OverQuota",
                "Quota exceeded for resources: \(kinds.map(\.rawValue)). The limit \(limit.name) is \(most): "
                    + "delete some, or ask an operator to raise this quota for tenant \(project)")
        }
    }
}

extension Resource {
    fileprivate var limit: TenantSettings.Limit {
        switch self {
        case .network: .bridges
        case .router: .routers
        case .port: .ports
        case .securityGroup: .groups
        case .rule, .subnet: .entries
        case .floatingIP: .floatingAddresses
        }
    }
}
