// SPDX-License-Identifier: Apache-2.0
import Fields

/// The status of a pool member.
package struct MemberAnswer: Codable, Sendable, Equatable {
    /// The member's status as seen from one router that uses the pool.
    package struct View: Codable, Sendable, Equatable {
        package var router: String
        /// `up` or `down`; `unknown` before the first check or without checks.
        package var health: String
        /// The result of the last checks.
        package var reason: String?
        /// The time of the last change of health.
        package var since: String?
        package var connections: Int
        /// Set if the member's host is drained. The member then gets new connections only if no other member can.
        package var isDrained: Bool?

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
    /// The port that a selector of the pool has found.
    package var workload: String?
    /// The alias or group entry that selects this port.
    package var selector: Value?
    /// One per router.
    package var views: [View]

    package init(member: Value, workload: String? = nil, selector: Value? = nil, views: [View]) {
        (self.workload, self.selector) = (workload, selector)
        self.member = member
        self.views = views
    }
}
