// SPDX-License-Identifier: Apache-2.0

/// The name of a diagnostic question, with the type of its answer. Client and server share it, so they agree on both.
package struct NodeReport<Answer: Codable & Sendable>: Sendable, ExpressibleByStringLiteral {
    package let name: String

    package init(stringLiteral name: String) { self.name = name }

    package var path: String { "/v1/node/\(name)" }
}

/// The reports that commands request. `Questions` in the API's server answers them.
package enum Reports {
    package static let status: NodeReport<StatusAnswer> = "status"
    package static let flows: NodeReport<[FlowAnswer]> = "flows"
    package static let datapath: NodeReport<DatapathAnswer> = "datapath"
    package static let state: NodeReport<StateAnswer> = "state"
    package static let replication: NodeReport<ReplicationAnswer> = "replication"
    package static let tunnels: NodeReport<[TunnelAnswer]> = "tunnels"
    package static let uplinks: NodeReport<[UplinkAnswer]> = "uplinks"
    package static let rules: NodeReport<[RuleAnswer]> = "rules"
    package static let roles: NodeReport<HostRoles> = "roles"
    package static let trace: NodeReport<TraceAnswer> = "trace"
}
