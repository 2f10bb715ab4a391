// SPDX-License-Identifier: Apache-2.0
import Fields

/// Settings of the cluster as a whole. There is one such object at most, named `default`.
package struct ClusterSettings: Sendable, Equatable {
    package var name = "default"
    package var restrictsWorkers = false

    /// The first command format with these settings, hosts' tenants, and the records of who holds which credential.
    package static let format: UInt8 = 16

    package init() {}
}

extension ClusterSettings: OperatorObject {
    package static let kind = ObjectKind(Self.self, code: 19, "cluster-setting", .plain, layout: .top, since: format)
    package static let fields: [Field] = [
        Field(
            "restrictWorkers", \.restrictsWorkers, .flag,
            "Makes all learners workers, which can change only their own host and workloads. Unchanged if omitted"
        ).always()
    ]

    package init(name: String) { self.name = name }

    package func check(in topology: Topology, _ found: inout [Problem]) {
        if name != ClusterSettings().name { found.add(key, "would have no effect", remedy: "name it default") }
    }
}

extension Topology {
    /// Whether learners are workers. A Kubernetes cluster's `restrictLearners` is the older spelling of the setting.
    package var restrictsWorkers: Bool {
        self[ClusterSettings().key]?.as(ClusterSettings.self)?.restrictsWorkers == true
            || kubernetesClusters.contains(where: \.settings.restrictsLearners)
    }
}
