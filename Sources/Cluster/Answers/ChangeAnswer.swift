// SPDX-License-Identifier: Apache-2.0

/// Progress of a revision on the cluster's nodes.
package struct WaitAnswer: Codable, Sendable, Equatable {
    package var revision: UInt64
    /// Nodes that have applied the revision, including their flows.
    package var applied: [String] = []
    /// Reachable nodes that didn't apply the revision in time.
    package var lagging: [String] = []
    package var unreachable: [String] = []
    /// The reason for each lagging node that holds up a switch of encryption.
    package var reasons: [String: String]?

    package init(revision: UInt64) { self.revision = revision }
}

/// The result of a change.
package struct ChangeAnswer: Codable, Sendable {
    /// The topology revision after the change.
    package var revision: UInt64
    /// The nodes' progress, if the request waited.
    package var wait: WaitAnswer?
    /// The objects that a deletion with `cascade` took with it.
    package var dependents: [String]?
    /// The ports in use that it disconnected.
    package var disconnects: [String]?
    /// Warnings, one on each line.
    package var note: String?

    package init(revision: UInt64, wait: WaitAnswer?, dependents: [String]? = nil) {
        (self.revision, self.wait, self.dependents) = (revision, wait, dependents)
    }
}
