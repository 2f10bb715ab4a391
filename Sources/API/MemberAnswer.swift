// SPDX-License-Identifier: Apache-2.0
import Fields

/// How a member of a pool is.
package struct MemberAnswer: Codable, Sendable, Equatable {
    /// How it is as seen from a router behind whose addresses it is.
    package struct View: Codable, Sendable, Equatable {
        package var router: String
        /// `up` or `down`; `unknown` while it was not checked, or is not.
        package var health: String
        /// What the last checks found.
        package var reason: String?
        /// Since when it is up or down.
        package var since: String?
        /// Connections that it has.
        package var connections: Int

        /// Made by the node.
        package init(router: String, health: String, reason: String?, since: String?, connections: Int) {
            self.router = router
            self.health = health
            self.reason = reason
            self.since = since
            self.connections = connections
        }
    }

    /// The member, as the pool has it.
    package var member: Value
    /// How it is, by router.
    package var views: [View]

    /// Made by the node.
    package init(member: Value, views: [View]) {
        self.member = member
        self.views = views
    }
}
