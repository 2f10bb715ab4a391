// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Tags of the parts of a topology.
extension Tag {
    /// A port: its state, attachment, addresses and VLAN handling.
    public static func port(_ path: PortPath) -> Tag { Tag(bits: path.hashOfName(after: "port ")) }
    /// A bridge's own record.
    public static func bridge(_ path: DevicePath) -> Tag { Tag(bits: stableHash("bridge \(path)")) }
    /// A router's own record.
    public static func router(_ path: DevicePath) -> Tag { Tag(bits: stableHash("router \(path)")) }
    public static func chain(_ path: DevicePath) -> Tag { Tag(bits: stableHash("chain \(path)")) }
    public static func addressGroup(_ path: DevicePath) -> Tag { Tag(bits: stableHash("address group \(path)")) }
    /// A port group, or the rules of a security group. Changed membership is covered by the tags of the ports.
    package static func portGroup(_ path: DevicePath) -> Tag { Tag(bits: stableHash("port group \(path)")) }
    /// A tenant, for counting its connections. No flow depends on it.
    public static func tenant(_ name: String) -> Tag { Tag(bits: stableHash("tenant ", name)) }
    /// A host and how to reach it.
    public static func host(_ name: String) -> Tag { Tag(bits: stableHash("host \(name)")) }
    /// Whether packets sent to a host arrive there.
    @inlinable
    public static func path(host: Tag) -> Tag { Tag(bits: mix(host.bits, 0xbfd0_0000_0000_0011)) }

    /// The ports that a bridge's floods reach.
    @inlinable
    public static func flood(bridge: Tag) -> Tag { Tag(bits: mix(bridge.bits, 0xf100_d000_0000_0001)) }
    /// Routes of a router whose prefix is shorter than ``routeBits(_:)``. All flows that the router forwards have this tag.
    @inlinable
    public static func routes(router: Tag) -> Tag { Tag(bits: mix(router.bits, 0x4073_0000_0000_0007)) }
    /// Routes of a router, for flows that match fewer than ``routeBits(_:)`` bits of the destination. Such a flow spans several
    /// neighborhoods, and a changed route in any of them may concern it.
    @inlinable
    public static func wideRoutes(router: Tag) -> Tag { Tag(bits: mix(router.bits, 0x4073_0000_0000_000d)) }
    /// Routes of a router to the neighborhood of a destination: all addresses with the same first ``routeBits(_:)`` bits.
    @inlinable @inline(__always)
    public static func routes(router: Tag, near destination: IPAddress) -> Tag {
        let shift: UInt64 = destination.family == .ipv4 ? 48 : 16
        return Tag(
            bits: mix(
                router.bits ^ 0x4073_0000_0000_0009,
                (destination.high >> shift) << 1 | UInt64(destination.family.width >> 7)))
    }
    /// Length of a neighborhood's prefix. Shorter routes have the tag ``routes(router:)``.
    @inlinable
    public static func routeBits(_ family: AddressFamily) -> Int { family == .ipv4 ? 16 : 48 }
    /// The declared owner of one MAC on a bridge, in any VLAN.
    @inlinable @inline(__always)
    public static func station(_ mac: MACAddress, bridge: Tag) -> Tag {
        Tag(bits: mix(bridge.bits ^ mac.bits, 0x57a7_1005_9e37_79b9))
    }
    /// The declared owner of one IP address on a bridge, in any VLAN.
    @inlinable @inline(__always)
    public static func station(_ address: IPAddress, bridge: Tag) -> Tag {
        Tag(bits: mix(bridge.bits ^ address.high, address.low ^ 0x57a7_1005_7f4a_7c15))
    }
    /// An address group's members with the same last byte, for flows that match one of them exactly. A tag for each address
    /// would give each flow a tag set of its own.
    @inlinable
    public static func member(_ address: IPAddress, of group: Tag) -> Tag {
        let last = (address.family == .ipv4 ? address.high >> 32 : address.low) & 0xff
        return Tag(bits: mix(group.bits ^ last, 0x3e3b_e700_9e37_79b9))
    }
    /// An address group's members with the same first byte, for other flows that match that byte.
    @inlinable
    public static func members(near address: IPAddress, of group: Tag) -> Tag {
        Tag(bits: mix(group.bits ^ address.high >> 56, 0x3e3b_e700_a0b4_28db))
    }

    /// An address group's members, for all other flows.
    @inlinable
    public static func members(of group: Tag) -> Tag { Tag(bits: mix(group.bits, 0x3e3b_e700_7f4a_7c15)) }
    /// What a bridge's ports determine for all its frames, such as its links and whether it is VLAN-aware.
    @inlinable
    public static func stations(bridge: Tag) -> Tag { Tag(bits: mix(bridge.bits, 0x57a7_1005_0000_000b)) }
}
