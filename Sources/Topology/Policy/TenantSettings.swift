// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A tenant's connection limits and idle timeouts, set by operators.
package struct TenantSettings: Sendable, Equatable {
    /// The tenant's limits on each host. Defaults: ``TenantLimits/standard``.
    package enum Limit: String, Sendable, CaseIterable {
        /// Connections of all its ports.
        case connections
        /// Connections that began at one of its ports.
        case connectionsPerPort
        /// Translated connections of all its ports.
        case translations
        /// Translated connections that began at one of its ports.
        case translationsPerPort
    }

    /// Idle timeouts of connections.
    package enum Lifetime: String, Sendable, CaseIterable {
        case tcpOpening, tcpEstablished, tcpClosing, tcpClosed, unanswered, udp, icmp, other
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

}

extension Topology {
    func check(_ settings: TenantSettings, _ found: inout [Problem]) {
        for (limit, value) in settings.limits.sorted(by: { $0.key.rawValue < $1.key.rawValue })
        where !(1...TenantSettings.largestLimit).contains(value) {
            found.add(
                "tenant \(settings.name)", "\(limit.rawValue) is \(value)",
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
            "Connections that one host keeps for the tenant"
        )
        .written { $1 == .api || !$0.limits.isEmpty || $0.lifetimes.isEmpty }.planned { $0.lines("limits", unit: "") },
        Field(
            "lifetimes", \.lifetimes,
            .dictionary(.choice, .seconds(1...longestLifetime), known: Lifetime.allCases.map(\.rawValue)),
            "Seconds that a connection is kept after its last packet"
        )
        .always(in: .api).planned { $0.lines("lifetimes", unit: " s") },
    ]

    private func lines(_ key: String, unit: String) -> [Field.Line] {
        (value(.api)[key]?.members ?? []).map { ($0.key, $0.value.words() + unit) }
    }

    package func check(in topology: Topology, _ found: inout [Problem]) { topology.check(self, &found) }
}
