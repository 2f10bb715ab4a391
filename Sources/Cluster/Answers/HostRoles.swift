// SPDX-License-Identifier: Apache-2.0

/// What a host does for the rest of the cluster, and so what stopping it would interrupt.
package struct HostRoles: Codable, Sendable {
    /// One duty of a host.
    package struct Role: Codable, Sendable, Equatable {
        /// `vip`, `uplink`, `segment`, `gateway port`, `provider address`, `health checks` or `leadership`.
        package var kind: String
        package var name: String
        /// Whether a host that isn't drained can take it.
        package var canMove: Bool

        package init(kind: String, name: String, canMove: Bool) {
            self.kind = kind
            self.name = name
            self.canMove = canMove
        }
    }

    package var host: String
    /// Whether the node forwards by a topology in which its host is drained.
    package var isDrained: Bool
    package var roles: [Role]
    /// The workload ports that are bound to the host and have a link.
    package var workloads: [String]

    package init(host: String, isDrained: Bool, roles: [Role], workloads: [String]) {
        self.host = host
        self.isDrained = isDrained
        self.roles = roles
        self.workloads = workloads
    }
}
