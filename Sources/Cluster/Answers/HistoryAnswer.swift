// SPDX-License-Identifier: Apache-2.0

/// A change in the history.
package struct HistoryAnswer: Codable, Sendable {
    package var revision: UInt64
    /// RFC 3339.
    package var time: String
    package var who: String
    /// The caller's address, or its user and host.
    package var origin: String?
    package var isAutomatic: Bool
    /// Set while it waits for a confirmation.
    package var confirmSeconds: UInt32?
    /// The first of them. Keys, certificates, tokens and nodes have the action `event`.
    package var items: [PlanAnswer.Item]
    package var count: Int

    package init(
        revision: UInt64, time: String, who: String, origin: String? = nil, isAutomatic: Bool,
        confirmSeconds: UInt32? = nil, items: [PlanAnswer.Item], count: Int
    ) {
        self.revision = revision
        self.time = time
        self.who = who
        self.origin = origin
        self.isAutomatic = isAutomatic
        self.confirmSeconds = confirmSeconds
        self.items = items
        self.count = count
    }
}
