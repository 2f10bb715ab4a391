// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Source checks for machines in security groups, where their packets enter the network. MAC and address must be the port's own
/// or allowed ones. The machine must not act as a router or DHCP server.
extension Simulator {
    /// Checks the source of a packet from a port's machine. False: the packet was dropped.
    mutating func passesGuard(_ port: PortRecord, at index: Int32, _ packet: borrowing SimulatedPacket) -> Bool {
        verdict.mask.include(.etherSource)
        verdict.mask.include(.etherType)
        var port = port
        // Until the cluster has stored the machine's MAC, any MAC is accepted that isn't another port's.
        if port.macSource == .awaited {
            depend(on: fabric.bridges[Int(port.device)].stationsTag)
            let declared = declaredPort(bridge: port.device, vlan: port.vlan, mac: key.etherSource)
            if declared < 0 || declared == index { port.mac = key.etherSource }
        }
        if key.etherSource != port.mac, !isAllowed(port, key.etherSource) { return refuse(.spoofedMAC, index) }
        verdict.mask.include(.hasVLAN)
        if key.hasVLAN {
            if hasThirdTag { return refuse(.hiddenHeader, index) }
            verdict.mask.include(.vlan)
            // A tag with VLAN 0 holds only a priority (802.1Q section 6.9), and a trunk's native VLAN loses its tag.
            let vlan = key.vlanTCI & 0x0fff
            if vlan != 0, vlan != port.vlan { return guardOtherVLAN(port, vlan, index) }
        }
        return guardContent(port, index, packet)
    }

    /// Checks a packet in full that its tag had exempted, because it now joins untagged traffic. False: it was dropped.
    @inline(never)
    mutating func passesDeferredGuard(_ packet: borrowing SimulatedPacket) -> Bool {
        // Without a tag, it has left its VLAN by an access port or a router, as the topology intends.
        guard key.hasVLAN, current.lastRouterPort < 0 else { return true }
        var port = portRecords[Int(current.uncheckedPort)].record
        if port.macSource == .awaited, !isAllowed(port, key.etherSource) { port.mac = key.etherSource }
        return guardContent(port, current.uncheckedPort, packet)
    }

    /// Checks a frame of another VLAN than the port's own. The port's addresses say nothing about that network, so the
    /// machine may use all but those of other ports.
    @inline(never)
    private mutating func guardOtherVLAN(_ port: PortRecord, _ tag: UInt16, _ index: Int32) -> Bool {
        current.uncheckedPort = index
        // Only trunks choose a VLAN by their tag. Other frames stay among the ports of the machine's own network.
        let vlan = port.vlanKind == .trunk ? tag : port.vlan
        switch key.etherType {
        case EtherType.arp: verdict.isCacheable = false
        case EtherType.ipv4: break
        case EtherType.ipv6:
            verdict.mask.include(.ipProtocol)
            verdict.mask.include(.ipFragment)
            if key.ipProtocol == IPProtocol.icmpv6 { verdict.mask.include(.sourcePort) }
            if let target = key.advertisedNeighbor {
                verdict.isCacheable = false
                if isAnothers(IPAddress(target), port, index, vlan: vlan) { return refuse(.spoofedAddress, index) }
            }
        default: return true
        }
        verdict.mask.includeSource(prefix: key.ipSource.family.width)
        return isAnothers(key.ipSource, port, index, vlan: vlan) ? refuse(.spoofedAddress, index) : true
    }

    private mutating func guardContent(_ port: PortRecord, _ index: Int32, _ packet: borrowing SimulatedPacket) -> Bool
    {
        let hasAddresses = port.addressCount + port.allowedCount > 0
        switch key.etherType {
        case EtherType.arp:
            guard hasAddresses else { return true }
            // ARP packets never become flows. A probe has no sender address (RFC 5227).
            verdict.isCacheable = false
            let sender = key.ipSource
            let isProbe = sender.high == 0
            if key.arpSource != key.etherSource || !isProbe && !owns(port, sender, key.etherSource) {
                return refuse(.spoofedAddress, index)
            }
            return true
        case EtherType.ipv4: return guardIPv4(port, index, hasAddresses)
        case EtherType.ipv6: return guardIPv6(port, index, hasAddresses, packet)
        default: return true
        }
    }

    private mutating func guardIPv4(_ port: PortRecord, _ index: Int32, _ hasAddresses: Bool) -> Bool {
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        let isUDP = key.ipProtocol == IPProtocol.udp && key.ipFragment != FragmentKind.later
        if isUDP, readPort(key.sourcePort, isSource: true, in: PortRange(67, 67)) { return refuse(.rogueServer, index) }
        guard hasAddresses else { return true }
        if readSource(port) { return true }
        // A machine without an address requests one (RFC 2131 section 4.1).
        if isUDP, readPort(key.sourcePort, isSource: true, in: PortRange(68, 68)) {
            verdict.mask.include(.destinationPort)
            verdict.mask.includeSource(prefix: 32)
            if key.ipSource.high == 0, key.destinationPort == 67 { return true }
        }
        return refuse(.spoofedAddress, index)
    }

    private mutating func guardIPv6(
        _ port: PortRecord, _ index: Int32, _ hasAddresses: Bool, _ packet: borrowing SimulatedPacket
    ) -> Bool {
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        guard showsProtocol(packet) else { return refuse(.hiddenHeader, index) }
        let isWhole = key.ipFragment != FragmentKind.later
        if key.ipProtocol == IPProtocol.udp, isWhole, readPort(key.sourcePort, isSource: true, in: PortRange(547, 547))
        {
            return refuse(.rogueServer, index)
        }
        let isICMP = key.ipProtocol == IPProtocol.icmpv6 && isWhole
        if isICMP {
            verdict.mask.include(.sourcePort)
            // Machines must not act as routers (RFC 6105).
            if key.sourcePort == UInt16(ICMPv6.routerAdvertisement) || key.sourcePort == 137 {
                return refuse(.rogueServer, index)
            }
        }
        if isICMP, key.sourcePort == UInt16(ICMPv6.neighborAdvertisement) {
            verdict.isCacheable = false
            // A malformed option clears the key's target, even in padding that the receiver never reads.
            if key.ndTarget.isUnspecified { return refuse(.hiddenHeader, index) }
            let target = IPAddress(key.ndTarget)
            let isForeign =
                key.ndTarget.isLinkLocal
                ? isAnothers(target, port, index, vlan: port.vlan)
                : hasAddresses && !owns(port, target, key.etherSource)
            if isForeign { return refuse(.spoofedAddress, index) }
        }
        let source = key.ipSource
        if source.v6?.isLinkLocal == true {
            verdict.mask.includeSource(prefix: 128)
            return isAnothers(source, port, index, vlan: port.vlan) ? refuse(.spoofedAddress, index) : true
        }
        guard hasAddresses else {
            verdict.mask.includeSource(prefix: 16)
            return true
        }
        // Machines probe an address before they use it (RFC 4862 section 5.4).
        if isICMP, source.isUnspecified {
            verdict.mask.includeSource(prefix: 128)
            return true
        }
        if readSource(port) { return true }
        // The checks above have read these bits of the source.
        verdict.mask.includeSource(prefix: isICMP && source.high >> 48 == 0 ? 128 : 16)
        return refuse(.spoofedAddress, index)
    }

    /// Whether the key of an IPv6 packet has the protocol and ports that the receiver will find. A first fragment must
    /// hold all headers (RFC 7112), or the next one could bring those of a DHCP server or router.
    private mutating func showsProtocol(_ packet: borrowing SimulatedPacket) -> Bool {
        if key.ipFragment == FragmentKind.none { return !Self.isExtensionHeader(key.ipProtocol) }
        // Keys are also read from bytes behind the packet's end, which the receiver cuts off. No flow can tell.
        verdict.isCacheable = false
        // A flow that is decided again has no packet.
        if packet.bytes.byteCount == 0 { return true }
        var inner = PacketLayout()
        let real = FlowKey(
            parsing: packet.bytes.extracting(first: Int(layout.network) + layout.networkLength), layout: &inner)
        if key.ipFragment == FragmentKind.later { return real.ipFragment == FragmentKind.later }
        guard real.ipFragment != FragmentKind.later else { return false }
        guard real.ipProtocol == key.ipProtocol, real.ipProtocol != IPProtocol.none else { return false }
        if real.ipProtocol == IPProtocol.udp || real.ipProtocol == IPProtocol.icmpv6 { return inner.transport != 0 }
        return !Self.isExtensionHeader(real.ipProtocol)
    }

    /// Hop-by-hop options, routing, fragment, authentication and destination options. A key has one of these as its
    /// protocol if the packet has more of them than the parser follows.
    private static func isExtensionHeader(_ number: UInt8) -> Bool {
        number == 0 || number == 43 || number == IPProtocol.fragment || number == 51 || number == 60
    }

    /// Whether an address is known to belong to another station of a network: a port, a router or the bridge's
    /// services. Link-local addresses belong to the MAC that they are made of (RFC 4291 appendix A).
    @inline(never)
    private mutating func isAnothers(_ address: IPAddress, _ port: PortRecord, _ index: Int32, vlan: UInt16) -> Bool {
        if owns(port, address, key.etherSource) { return false }
        let bridge = bridgeRecords[Int(port.device)]
        depend(on: bridge.stationsTag)
        if let station = declaredNeighbor(bridge: port.device, vlan: vlan, address: address) {
            return station.owner != index
        }
        if vlan == 0, fabric.tables.responders[port.device]?.answered[address] != nil { return true }
        guard let mac = address.v6?.embeddedMAC, mac != port.mac, !isAllowed(port, mac) else { return false }
        if declaredPort(bridge: port.device, vlan: vlan, mac: mac) >= 0 { return true }
        // Services of any bridge count, because links may join it to this one.
        if fabric.tables.bridgeOfMAC.first(mac.bits) != nil { return true }
        depend(on: .mac(mac, vlan: vlan, bridge: bridge.tag))
        return state.port(of: mac, vlan: vlan, bridge: bridge.tag).map { $0 != port.tag } ?? false
    }

    /// Whether the port's machine may have the packet's source. Reads as few bits as possible, so that a flood from spoofed
    /// addresses makes few flows.
    private mutating func readSource(_ port: PortRecord) -> Bool {
        let source = key.ipSource
        let width = source.family.width
        var bits = 0
        func differs(_ address: IPAddress) -> Int {
            address.family == source.family ? address.commonPrefix(source) + 1 : 0
        }
        if key.etherSource == port.mac {
            for offset in 0..<Int(port.addressCount) {
                let address = fabric.addresses[Int(port.addressStart) + offset].address
                if address == source {
                    verdict.mask.includeSource(prefix: width)
                    return true
                }
                bits = max(bits, differs(address))
            }
        }
        for offset in 0..<Int(port.allowedCount) {
            let allowed = fabric.tables.allowed[Int(port.allowedStart) + offset]
            guard allowed.mac ?? port.mac == key.etherSource else { continue }
            if allowed.prefix.contains(source) {
                verdict.mask.includeSource(prefix: max(bits, allowed.prefix.length))
                return true
            }
            bits = max(bits, differs(allowed.prefix.address))
        }
        verdict.mask.includeSource(prefix: rounded(min(bits, width), width))
        return false
    }

    private mutating func isAllowed(_ port: PortRecord, _ mac: MACAddress) -> Bool {
        (0..<Int(port.allowedCount)).contains { fabric.tables.allowed[Int(port.allowedStart) + $0].mac == mac }
    }

    /// Whether a port's machine may send from an address with a MAC.
    private mutating func owns(_ port: PortRecord, _ address: IPAddress, _ mac: MACAddress) -> Bool {
        if mac == port.mac, fabric.owns(port, address) { return true }
        for offset in 0..<Int(port.allowedCount) {
            let allowed = fabric.tables.allowed[Int(port.allowedStart) + offset]
            if allowed.prefix.contains(address), allowed.mac ?? port.mac == mac { return true }
        }
        return false
    }

    private mutating func refuse(_ reason: DropReason, _ index: Int32) -> Bool {
        drop(reason, at: index)
        return false
    }
}
