// SPDX-License-Identifier: Apache-2.0
import Wire

/// A port of a bridge with machines that joined a multicast group, or with a multicast router.
public struct GroupMember: Sendable, Hashable {
    /// The group; all zeros: a multicast router, which gets packets to all groups.
    public var group: IPAddress
    /// Sender whose packets are wanted; all zeros: any sender.
    public var source: IPAddress
    public var vlan: UInt16
    public var bridge: Tag
    /// The port behind which the machine or router is.
    public var port: Tag

    /// Creates a member.
    ///
    /// - Parameters:
    ///   - group: `nil`: a multicast router.
    ///   - source: `nil`: any sender.
    public init(
        group: IPAddress?, source: IPAddress? = nil, _ family: AddressFamily, vlan: UInt16, bridge: Tag, port: Tag
    ) {
        let none = IPAddress(high: 0, low: 0, family: family)
        self.group = group ?? none
        self.source = source ?? none
        self.vlan = vlan
        self.bridge = bridge
        self.port = port
    }

    public var isRouter: Bool { group.high | group.low == 0 }
    public var isAnySource: Bool { source.high | source.low == 0 }
    /// Tag of verdicts that depend on who joined the group.
    public var tag: Tag { .group(group, vlan: vlan, bridge: bridge) }
}

extension Tag {
    /// Members of a multicast group on a bridge; for the group of all zeros, the bridge's multicast routers.
    @inlinable
    public static func group(_ group: IPAddress, vlan: UInt16, bridge: Tag) -> Tag {
        Tag(
            bits: mix(
                mix(bridge.bits ^ 0x9f07_0000_0000_0025, group.high),
                group.low ^ UInt64(vlan) << 1 ^ UInt64(group.family.rawValue)))
    }
}
