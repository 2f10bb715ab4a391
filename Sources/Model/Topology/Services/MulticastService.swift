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
        Field("querier", \.asks, .flag, "Queries machines for their groups while no router does").always(),
        Field(
            "unknown", \.floodsUnknown, .words([("drop", false), ("flood", true)]),
            "Groups without members go to multicast routers only, or to all"
        ).always(),
    ]
}
