// SPDX-License-Identifier: Apache-2.0
import Netlink

/// The number of a router's egress link on one host. The name of the interface keeps it across restarts.
///
/// Tenants may have equal addresses, so no route leads to a workload. An outbound connection has its link's conntrack zone, an
/// inbound one has the link's mark, and packets are routed by these. The routing table has the number of the mark.
package struct EgressID: Sendable, Hashable {
    package let value: UInt8

    package static let prefix = "sel-way"
    package static let all = (1...255).map { EgressID(value: $0) }
    package static let zones: ClosedRange<UInt16> = 0x5e01...0x5eff

    /// For frames with provider addresses that br_netfilter tracks on Linux bridges.
    package static let bridgedZone = zones.lowerBound - 1

    package var interface: String { "\(Self.prefix)\(value)" }
    package var mark: UInt32 { HostMark.base + UInt32(value) }
    package var zone: UInt16 { Self.zones.lowerBound - 1 + UInt16(value) }
}

extension EgressID {
    package init?(interface: String) {
        guard interface.hasPrefix(Self.prefix), let value = UInt8(interface.dropFirst(Self.prefix.count)), value > 0
        else { return nil }
        self.value = value
    }
}

/// Packet and connection marks. The highest byte identifies them, and the lowest has a number. Tailscale, Calico, Kubernetes
/// and podman use the bits in between, so marks are always set and compared under a mask.
package enum HostMark {
    package static let mask: UInt32 = 0xff00_00ff
    package static let connectionMask: UInt32 = 0xff00_01ff
    /// Plus an ``EgressID``. By itself, it marks a connection to a port that is published through an attachment.
    package static let base: UInt32 = 0x5e00_0000
    /// Marks a connection that `reach` allows.
    package static let allowed = base + 0x100
    /// Added for packets from one egress link to another, or to the same.
    package static let hairpin: UInt32 = 0x0100_0000
    /// Plus a number for one of the host's addresses: the packet is routed as if it had that source.
    package static let sourceRouted: UInt32 = 0x5d00_0000

    /// Whether a connection with this mark leads to a published port.
    static func isPublished(_ mark: UInt32) -> Bool { mark & connectionMask & ~0xff == base }
}

extension RoutingRule {
    /// Whether the node can't put its own rules ahead of it.
    var precedesAll: Bool { priority == 0 && action != .lookup(Self.localTable) }

    var isOwn: Bool { origin == Self.kernelOrigin && [HostMark.base, HostMark.sourceRouted].contains(mark & ~0xff) }
}
