// SPDX-License-Identifier: Apache-2.0
import Fabric
import Wire

/// Keeps machines out of the hosts' tunnels. Hosts accept a tunnel packet by its source address, and it may enter any
/// tenant's network. So no packet leaves for a network outside as a host, or for a host's tunnel port.
///
/// Tenants may use the hosts' addresses in their own networks, and a host may be a client behind a cable. So the sides
/// of both ports decide: a host's address may be the source unless the packet moves outward, in the order of
/// ``PortSide``. Tunnel packets reach only ports that surely lead to machines.
extension Simulator {
    /// The reason why the packet must not leave by a port of this side; `nil`: it may.
    @inline(__always)
    mutating func threatToHosts(at side: PortSide) -> DropReason? {
        depend(on: .tunnelEnds)
        guard key.etherType == EtherType.ipv4 else { return threatWithoutIPv4(at: side) }
        verdict.mask.includeSource(prefix: 8)
        verdict.mask.includeDestination(prefix: 8)
        let source = UInt32(truncatingIfNeeded: key.ipSourceWords.0 >> 32)
        let destination = UInt32(truncatingIfNeeded: key.ipDestinationWords.0 >> 32)
        guard fabric.mayBeTunnelEnd(source) || fabric.mayBeTunnelEnd(destination) else { return nil }
        return threat(from: source, to: destination, at: side)
    }

    @inline(never)
    private mutating func threat(from source: UInt32, to destination: UInt32, at side: PortSide) -> DropReason? {
        let from = fabric.tunnelEnd(source)
        verdict.mask.includeSource(prefix: rounded(from.bits, 32))
        if from.isEnd, movesOutward(to: side) { return .hostSource }
        // With a host's source, any destination may do: hosts also receive broadcasts, and have other addresses.
        if !from.isEnd {
            let to = fabric.tunnelEnd(destination)
            verdict.mask.includeDestination(prefix: rounded(to.bits, 32))
            guard to.isEnd else { return nil }
        }
        verdict.mask.include(.ipProtocol)
        if key.ipProtocol == IPProtocol.gre { return .hostTunnel }
        guard key.ipProtocol == IPProtocol.udp else { return nil }
        // Later fragments have no ports, and are useless without the first.
        verdict.mask.include(.ipFragment)
        guard key.ipFragment != FragmentKind.later,
            readPort(key.destinationPort, isSource: false, in: fabric.tunnelPortRange)
        else { return nil }
        verdict.mask.include(.destinationPort)
        return fabric.isTunnelPort(key.destinationPort) ? .hostTunnel : nil
    }

    @inline(never)
    private mutating func threatWithoutIPv4(at side: PortSide) -> DropReason? {
        if hasThirdTag { return .hiddenHeader }
        guard key.etherType == EtherType.arp, movesOutward(to: side) else { return nil }
        verdict.isCacheable = false
        if isUnreadableARP { return .hiddenHeader }
        return fabric.tunnelEnd(UInt32(truncatingIfNeeded: key.ipSourceWords.0 >> 32)).isEnd ? .hostSource : nil
    }

    /// Whether a port of this side is further outside than whoever chose the packet's source.
    private mutating func movesOutward(to side: PortSide) -> Bool {
        // A translated source is the tenant's choice, wherever the packet came from.
        let sender = isSourceTranslated ? min(current.senderSide, .unknown) : current.senderSide
        return side > max(sender, .declared)
    }

    package var isSourceTranslated: Bool { mutating get { written.bits.ipSourceWords.0 != 0 } }

    /// Whether the frame has more tags than a flow key holds, so that its type is unknown. Linux skips any number of
    /// priority tags.
    var hasThirdTag: Bool {
        mutating get { key.etherType == EtherType.vlan || key.etherType == EtherType.serviceVLAN }
    }

    /// Whether an ARP packet has no fields in its key. Linux also accepts the hardware type of IEEE 802 (RFC 1042).
    private var isUnreadableARP: Bool { mutating get { key.ipProtocol == 0 && key.arpSource == .zero } }
}
