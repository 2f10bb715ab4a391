// SPDX-License-Identifier: Apache-2.0

/// Which nodes are trusted, as of one log entry. A node normally derives this from its own state. One that is new or far behind
/// may not know the current leader that way, and uses a voter's roster until it has caught up.
///
/// Nodes are named by their IDs in hexadecimal.
package struct Roster: Codable, Sendable, Equatable {
    /// The index of the log entry.
    package var index: UInt64 = 0
    /// Whether all nodes but the voters are workers.
    package var restrictsWorkers = false
    package var voters: Set<String> = []
    /// Fingerprints of the CAs whose key a former voter has, and of which only recorded certificates count.
    package var exposedAuthorities: Set<String> = []
    /// SHA-256 of the public keys that each node may use with such a CA. Empty if there is none.
    package var keys: [String: [String]] = [:]

    package init() {}

    /// Whether a certificate of the cluster's CA isn't always enough to be trusted.
    package var isRestrictive: Bool { restrictsWorkers || !exposedAuthorities.isEmpty }
}
