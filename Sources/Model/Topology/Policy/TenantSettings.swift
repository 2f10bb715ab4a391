// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A tenant's limits and idle timeouts, set by operators.
package struct TenantSettings: Sendable, Equatable {
    /// The limits of a tenant.
    package enum Limit: String, Sendable, CaseIterable {
        /// Connections of all its ports, on each host. This and the next three default to ``TenantLimits/standard``.
        case connections
        /// Connections that began at one of its ports.
        case connectionsPerPort
        /// Translated connections of all its ports.
        case translations
        /// Translated connections that began at one of its ports.
        case translationsPerPort
        /// Flows on each host.
        case flows
        /// Lines a second that its rules log on each host.
        case logLines
        /// Its objects in the cluster. These and the rest bind only changes by the tenant's own keys.
        case bridges, routers, ports, chains, groups, pools
        /// Items in the lists of its objects: rules, routes, members, and addresses in groups and rules.
        case entries
        /// Routers that check the members of a pool. Each takes a thread and a port of some host.
        case healthChecks
        case floatingAddresses
        /// Objects that one change creates or replaces.
        case objectsPerChange

        /// The name in manifests and messages. The API and storage use the raw value.
        package var name: String { KeyAliases.key(forAPIName: rawValue) }

        /// The value in a cluster with ``TenantDefaults``; `nil` for the limits of connections, which all clusters have.
        package var standard: UInt32? {
            switch self {
            case .connections, .connectionsPerPort, .translations, .translationsPerPort: nil
            case .flows: 100_000
            case .logLines: 100
            case .bridges, .pools: 512
            case .routers: 128
            case .ports: 8192
            case .chains, .groups: 2048
            case .entries: 250_000
            case .healthChecks: 16
            case .floatingAddresses: 64
            case .objectsPerChange: 4096
            }
        }
    }

    /// Idle timeouts of connections.
    package enum Lifetime: String, Sendable, CaseIterable {
        case tcpOpening, tcpEstablished, tcpClosing, tcpClosed, unanswered, udp, icmp, other
        /// How long an address matches `domains` beyond its TTL.
        case domains
    }

    package var name: String
    /// Bounds, 1 to ``largestLimit``.
    package var limits: [Limit: UInt32] = [:]
    /// Lifetimes in seconds, 1 to ``longestLifetime``.
    package var lifetimes: [Lifetime: UInt32] = [:]

    /// The largest bound that may be set.
    package static let largestLimit: UInt32 = 1_048_576
    /// The longest lifetime that may be set, in seconds: a week.
    package static let longestLifetime: UInt32 = 604_800

    package init(name: String) { self.name = name }

    /// The oldest command format that knows all of ``limits`` and ``lifetimes``; 0 if every format does.
    var limitsFormat: UInt8 {
        if lifetimes[.domains] != nil { return DomainPattern.format }
        return limits.keys.contains { $0.standard != nil } ? TenantDefaults.kind.since : 0
    }
}

extension Topology {
    func check(_ settings: TenantSettings, _ found: inout [Problem]) {
        for (limit, value) in settings.limits.sorted(by: { $0.key.rawValue < $1.key.rawValue })
        where !(1...TenantSettings.largestLimit).contains(value) {
            found.add(
                "tenant \(settings.name)", "\(limit.name) is \(value)",
                remedy: "use 1 to \(TenantSettings.largestLimit)")
        }
        for (lifetime, value) in settings.lifetimes.sorted(by: { $0.key.rawValue < $1.key.rawValue })
        where !(1...TenantSettings.longestLifetime).contains(value) {
            found.add(
                "tenant \(settings.name)", "\(lifetime.rawValue) is \(value) seconds",
                remedy: "use 1 to \(TenantSettings.longestLifetime)")
        }
    }
}

extension TenantSettings: OperatorObject {
    package static let kind = ObjectKind(
        Self.self, code: 10, "tenant", .plain, layout: .inTenant, table: .init(\.settings, by: \.name))
    package static let fields: [Field] = [
        Field(
            "limits", \.limits, .dictionary(.choice, .number(1...largestLimit), known: Limit.allCases.map(\.rawValue)),
            "Tenant quotas for objects, flows and connections"
        )
        .written { $1 == .api || !$0.limits.isEmpty || $0.lifetimes.isEmpty }.planned { $0.lines("limits", unit: "") },
        Field(
            "timeouts", \.lifetimes,
            .dictionary(.choice, .seconds(1...longestLifetime), known: Lifetime.allCases.map(\.rawValue)),
            "Idle timeouts of connections and resolved names, in seconds"
        )
        .inAPI("lifetimes").always(in: .api).planned { $0.lines("lifetimes", unit: " s") },
    ]

    private func lines(_ key: String, unit: String) -> [Field.Line] {
        (value(.api)[key]?.members ?? []).map { (KeyAliases.key(forAPIName: $0.key), $0.value.words() + unit) }
    }

    package func check(in topology: Topology, _ found: inout [Problem]) { topology.check(self, &found) }
}
