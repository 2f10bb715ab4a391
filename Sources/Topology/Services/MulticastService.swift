// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// What is sent to groups of a bridge goes to the ports whose machines joined them, as they say by IGMP and MLD (RFC 4541),
/// and to multicast routers; what is of the link alone goes to all, as without.
package struct MulticastService: Sendable, Hashable {
    /// Whether machines are asked what they joined, while no router does so.
    package var asks = true
    /// Whether what nobody joined goes to all; otherwise to multicast routers only.
    package var floodsUnknown = false

    /// As most want it.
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
