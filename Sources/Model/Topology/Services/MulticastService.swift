// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// IGMP and MLD snooping (RFC 4541). Multicast goes to group members and multicast routers. Link-local groups are still
/// flooded.
package struct MulticastService: Sendable, Hashable {
    /// Whether the bridge acts as querier while no router does.
    package var asks = true
    /// Whether groups without members are flooded; otherwise only multicast routers receive them.
    package var floodsUnknown = false

    package init() {}
}

extension MulticastService: Record {
    package static let blank = MulticastService()
    package static let spelling = Spelling.lists
    package static let fields: [Field] = [
        Field("querier", \.asks, .flag, "Sends IGMP and MLD queries when no multicast router does").always(),
        Field(
            "unknown", \.floodsUnknown, .words([("drop", false), ("flood", true)]),
            "Traffic to groups without members: `drop` sends it only to multicast routers, `flood` to all ports"
        ).always(),
    ]
}
