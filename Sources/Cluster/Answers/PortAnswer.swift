// SPDX-License-Identifier: Apache-2.0
import Wire

/// All that the cluster knows of one port, besides its settings.
package struct PortAnswer: Codable, Sendable {
    /// Packets of one direction and fate.
    package struct Count: Codable, Sendable {
        /// `sent` by the port's machine, or `received` for it.
        package var direction: String
        /// Set for dropped packets.
        package var reason: String?
        package var rule: String?
        package var amount: Amount

        package init(direction: String, reason: String? = nil, rule: String? = nil, amount: Amount) {
            self.direction = direction
            self.reason = reason
            self.rule = rule
            self.amount = amount
        }
    }

    package var port: String
    /// `up`, `down`, `unknown`, `unbound`, `disabled` or `linked`.
    package var state: String
    package var problem: String?
    package var counts: [Count]
    package var leases: [StateAnswer.Lease]
    package var names: [String]
    /// The bridge's security groups, if they apply because the port has none of its own.
    package var defaultGroups: [String]?
    /// Up to a hundred, of those that rules or translations track.
    package var connections: [StateAnswer.Connection]
    /// Hosts whose counts are missing.
    package var silent: [String]

    package init(
        port: String, state: String, problem: String? = nil, counts: [Count], leases: [StateAnswer.Lease],
        names: [String], connections: [StateAnswer.Connection], silent: [String]
    ) {
        self.port = port
        self.state = state
        self.problem = problem
        self.counts = counts
        self.leases = leases
        self.names = names
        self.connections = connections
        self.silent = silent
    }
}
