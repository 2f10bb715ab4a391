// SPDX-License-Identifier: Apache-2.0
import Wire

/// The form of a ``TrackingLabel`` in the kernel's conntrack. Entries outlive the node, so later versions must read it.
///
/// | | bits |
/// |---|---|
/// | mark | 0x53 in the highest byte, four flags, and the peer in the lowest 20 bits |
/// | labels, first word | the next hop's MAC, and the target's lower half above it |
/// | labels, second word | the client's MAC, and the target's upper half above it |
enum ConntrackEncoding {
    static let ownMark: UInt32 = 0x5300_0000
    static let ownMask: UInt32 = 0xff00_0000
    static let client: UInt32 = 1 << 23
    static let dns: UInt32 = 1 << 22
    /// Set by a sweep, and cleared by the client's next packet.
    static let idle: UInt32 = 1 << 21
    /// The node added the entry, so it has no timeout policy.
    static let loaded: UInt32 = 1 << 20

    static func mark(_ label: TrackingLabel) -> UInt32 {
        ownMark | (label.isClient ? client : 0) | (label.isClient && label.isDNS ? dns : 0) | label.peer
    }

    static func labels(_ label: TrackingLabel) -> (UInt64, UInt64) {
        (label.nextHopMAC.bits | UInt64(label.target) << 48, label.clientMAC.bits | UInt64(label.target >> 16) << 48)
    }

    /// `nil` for entries of other programs.
    static func label(mark: UInt32, labels: (UInt64, UInt64)) -> TrackingLabel? {
        guard mark & ownMask == ownMark else { return nil }
        var label = TrackingLabel(isClient: mark & client != 0, peer: mark & TrackingLabel.peerMask)
        label.isDNS = mark & dns != 0
        label.target = UInt32(labels.1 >> 48) << 16 | UInt32(labels.0 >> 48)
        label.nextHopMAC = MACAddress(bits: labels.0 & 0xffff_ffff_ffff)
        label.clientMAC = MACAddress(bits: labels.1 & 0xffff_ffff_ffff)
        return label
    }
}
