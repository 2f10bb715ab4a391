// SPDX-License-Identifier: Apache-2.0
/// Tells a server's host by which router port a request came in. The tunnel key has no room for that, so it replaces the
/// request's source MAC until delivery.
public struct EdgeHeader: Sendable, Equatable {
    /// Tunnel keys of 20 bits: the ingress port, and the router port whose MAC was replaced.
    public var edge: UInt32
    public var lastHop: UInt32
    /// Whether the edge's entry does NAT, and so can give the connection another source port.
    public var hasNAT: Bool

    public init(edge: UInt32, lastHop: UInt32, hasNAT: Bool) {
        self.edge = edge
        self.lastHop = lastHop
        self.hasNAT = hasNAT
    }

    public init(_ mac: MACAddress) {
        edge = UInt32(truncatingIfNeeded: mac.bits >> 20) & TrackingLabel.peerMask
        lastHop = UInt32(truncatingIfNeeded: mac.bits) & TrackingLabel.peerMask
        hasNAT = mac.bits >> 44 != 0
    }

    /// A locally administered unicast address.
    public var mac: MACAddress {
        let firstByte: UInt64 = hasNAT ? 0x12 : 0x02
        return MACAddress(bits: firstByte << 40 | UInt64(edge) << 20 | UInt64(lastHop))
    }
}
