// SPDX-License-Identifier: Apache-2.0

/// The result of a recovery that keeps the surviving nodes.
package struct RecoveryAnswer: Codable, Sendable {
    package var cluster: String
    package var node: String
    package var removed: [String]
    /// Survivors that didn't respond.
    package var silent: [String]
    /// Survivors that lose changes.
    package var rolledBack: [String]
    package var voters: [String]
    /// What the removed nodes knew.
    package var secrets: [SecretAnswer]

    package init(
        cluster: String, node: String, removed: [String], silent: [String], rolledBack: [String], voters: [String],
        secrets: [SecretAnswer]
    ) {
        (self.cluster, self.node, self.removed, self.silent) = (cluster, node, removed, silent)
        (self.rolledBack, self.voters, self.secrets) = (rolledBack, voters, secrets)
    }
}
