// SPDX-License-Identifier: Apache-2.0
import Reachability

/// The changes that a manifest causes.
package struct PlanAnswer: Codable, Sendable {
    /// The change to one object.
    package struct Item: Codable, Sendable {
        /// `create`, `update` or `delete`.
        package var action: String
        package var kind: String
        package var name: String
        /// The differences as text.
        package var changes: [String]

        package init(action: String, kind: String, name: String, changes: [String]) {
            self.action = action
            self.kind = kind
            self.name = name
            self.changes = changes
        }
    }
    package var items: [Item]
    /// The topology revision after the change; the current one in a dry run.
    package var revision: UInt64
    package var applied: Bool
    /// The nodes' progress, if the request waited.
    package var wait: WaitAnswer?
    /// Describes ignored parts of the manifest.
    package var note: String?
    /// Only for dry runs and edits.
    package var impact: Impact?
    /// The expectations that it breaks.
    package var breaches: [Breach]?
    /// Set if it is taken back unless confirmed.
    package var confirmSeconds: UInt32?
    /// The ports in use that it disconnects.
    package var disconnects: [String]?
    /// In a dry run: whether the change needs `allowDisconnect`.
    package var isProtected: Bool?
    /// For a proposal: the traffic that should pass after it, but wouldn't.
    package var failures: [String]?

    package init(
        items: [Item], revision: UInt64, applied: Bool, wait: WaitAnswer? = nil, note: String? = nil,
        impact: Impact? = nil, breaches: [Breach]? = nil, confirmSeconds: UInt32? = nil
    ) {
        self.items = items
        self.revision = revision
        self.applied = applied
        self.wait = wait
        self.note = note
        self.impact = impact
        self.breaches = breaches
        self.confirmSeconds = confirmSeconds
    }
}
