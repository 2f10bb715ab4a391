// SPDX-License-Identifier: Apache-2.0
import Fabric
import Wire

/// The largest IP packet that may leave by a port's interface or by the tunnel to a host, in bytes.
package struct EgressMTU: Sendable, Equatable {
    /// The limit for packets that have passed a router.
    package var routed: Int32
    /// The limit for other packets. It is higher if the interface delivers more than its MTU, as a VM's tap does behind
    /// a relay. A bridge can't fragment, so it drops only what would be lost anyway.
    package var bridged: Int32

    package init(_ routed: Int32, bridged: Int32? = nil) {
        (self.routed, self.bridged) = (routed, bridged ?? routed)
    }
}

/// Packets that are too large for their egress. A sender that does path MTU discovery gets an ICMP error. A router fragments
/// other IPv4 packets, and a bridge drops them.
extension Simulator {
    /// The smallest MTU that an IPv6 sender accepts (RFC 8200 section 5).
    private static let minimumIPv6MTU: Int32 = 1280

    /// Returns whether the packet may leave by a port, whole or in fragments.
    @inline(__always)
    mutating func fits(_ index: Int32, _ port: InPlace<PortRecord>, _ packet: borrowing SimulatedPacket) -> Bool {
        if port.mtu > 0 { return fits(port.mtu - tagLength, at: index, packet) }
        // A flow has one length check for all its outputs, so a flood can't have a limit for each.
        guard port.attachment != .peer, !egressMTUs.isEmpty, !current.isFlooding, let mtu = egressMTUs[port.tag] else {
            return true
        }
        // An interface has room for one VLAN tag beyond its MTU.
        return fits((current.lastRouterPort >= 0 ? mtu.routed : mtu.bridged) - max(0, tagLength - 4), at: index, packet)
    }

    @inline(never)
    private mutating func fits(_ mtu: Int32, at port: Int32, _ packet: borrowing SimulatedPacket) -> Bool {
        if length <= Int(mtu) {
            if !current.isFlooding { limitLength(to: mtu) }
            return true
        }
        if mayFragment(packet) {
            fragment(to: mtu, at: port)
            return true
        }
        if !current.isFlooding, answersTooBig(packet) {
            tooBig(mtu: Int(mtu), at: port, packet)
        } else {
            dropOversized(mtu: mtu, at: port)
        }
        return false
    }

    /// Returns whether the packet may enter the tunnel to a host. If neither its sender nor a router can shorten it, the underlay
    /// fragments the tunnel packet.
    @inline(__always)
    mutating func fitsTunnel(to host: HostRecord, from port: Int32, _ packet: borrowing SimulatedPacket) -> Bool {
        var mtu = (egressMTUs.isEmpty ? host.mtu : min(host.mtu, egressMTUs[host.tag]?.routed ?? .max)) - tagLength
        if mtu < Self.minimumIPv6MTU {
            verdict.mask.include(.etherType)
            if key.etherType == EtherType.ipv6 { mtu = Self.minimumIPv6MTU }
        }
        if !current.isFlooding { limitLength(to: mtu) }
        return length <= Int(mtu) || passesOversized(tunnelMTU: mtu, at: port, packet)
    }

    @inline(never)
    private mutating func passesOversized(tunnelMTU mtu: Int32, at port: Int32, _ packet: borrowing SimulatedPacket)
        -> Bool
    {
        if !current.isFlooding, answersTooBig(packet) {
            tooBig(mtu: Int(mtu), at: port, packet)
            return false
        }
        if mayFragment(packet) {
            fragment(to: mtu, at: port)
        } else {
            verdict.isCacheable = false
            if isTracing { note("out", Int(port), "\(length) bytes exceed the MTU of \(mtu): fragmented in transit") }
        }
        return true
    }

    /// Returns whether a packet that came by tunnel fits the interface of its port. Only its ingress host could send an error.
    mutating func fitsOnArrival(_ index: Int32, _ port: InPlace<PortRecord>, _ packet: borrowing SimulatedPacket)
        -> Bool
    {
        guard let mtu = egressMTUs[port.tag]?.bridged else { return true }
        // An interface accepts a frame of many segments, whose size the userspace datapath may only have guessed.
        let hasSegments = packet.bytes.byteCount > Int(layout.network) + length
        guard length <= Int(mtu) || hasSegments else {
            dropOversized(mtu: mtu, at: index)
            return false
        }
        limitLength(to: mtu)
        return true
    }

    /// Makes the flow pass longer packets up to the node.
    private mutating func limitLength(to mtu: Int32) {
        verdict.lengthLimit = verdict.lengthLimit == 0 ? mtu : min(verdict.lengthLimit, mtu)
    }

    private mutating func fragment(to mtu: Int32, at port: Int32) {
        verdict.fragmentSize = verdict.fragmentSize == 0 ? mtu : min(verdict.fragmentSize, mtu)
        verdict.isCacheable = false
        if isTracing { note("out", Int(port), "\(length) bytes exceed the MTU of \(mtu): sent in fragments") }
    }

    private mutating func dropOversized(mtu: Int32, at port: Int32) {
        if isTracing { note("out", Int(port), "\(length) bytes exceed the MTU of \(mtu)") }
        drop(.tooBig, at: port)
    }

    /// Bytes of the packet's VLAN tags.
    private var tagLength: Int32 {
        mutating get {
            verdict.mask.include(.hasVLAN)
            if !key.hasVLAN { return 0 }
            verdict.mask.include(.innerVLANTPID)
            return key.innerVLANTPID == 0 ? 4 : 8
        }
    }
}
