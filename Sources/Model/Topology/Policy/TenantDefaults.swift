// SPDX-License-Identifier: Apache-2.0
import Fields

/// The limits of tenants that don't set them. There is one such object at most, named `default`.
///
/// New clusters are founded with it. An upgraded cluster has none until an operator creates it, and so no limit that it
/// didn't have before.
package struct TenantDefaults: Sendable, Equatable {
    package var name = "default"
    /// Values in place of ``TenantSettings/Limit/standard``.
    package var limits: [TenantSettings.Limit: UInt32] = [:]

    package init() {}
}

extension TenantDefaults: OperatorObject {
    package static let kind = ObjectKind(Self.self, code: 14, "tenant-default", .plain, layout: .top, since: 5)
    package static let fields: [Field] = [
        Field(
            "tenantLimits", \.limits,
            .dictionary(
                .choice, .number(1...TenantSettings.largestLimit),
                known: TenantSettings.Limit.allCases.filter { $0.standard != nil }.map(\.rawValue)),
            "Default quotas for tenants that don't set their own"
        )
        .inAPI("limits").always()
        .planned { defaults in
            TenantSettings.Limit.allCases.compactMap { limit in
                limit.standard.map { (limit.name, "\(defaults.limits[limit] ?? $0)") }
            }
        }
    ]

    package init(name: String) { self.name = name }

    package func check(in topology: Topology, _ found: inout [Problem]) {
        if name != TenantDefaults().name {
            found.add(key, "would have no effect", remedy: "name it default, or set limits on a single tenant")
        }
    }
}

extension Topology {
    package var tenantDefaults: TenantDefaults? { self[TenantDefaults().key]?.as() }

    /// A tenant's limit: its own, or else the cluster's default. `nil`: there is none.
    package func limit(_ limit: TenantSettings.Limit, of tenant: String) -> UInt32? {
        if let own = settings[tenant]?.limits[limit] { return own }
        // Neutron's tenant holds all projects, so the default for one would be too small.
        guard tenant != NeutronResource.tenant, let defaults = tenantDefaults else { return nil }
        return defaults.limits[limit] ?? limit.standard
    }
}
