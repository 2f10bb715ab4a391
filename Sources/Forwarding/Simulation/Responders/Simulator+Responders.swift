// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// Requests that a bridge answers itself.
extension Simulator {
    /// Answers requests to the bridge's own services, ahead of all filters but the guard. Returns true if the frame ends here.
    mutating func respond(_ index: Int32, _ port: InPlace<PortRecord>, _ packet: borrowing SimulatedPacket) -> Bool {
        guard let responders = fabric.tables.responders[port.device], bridgeRecords[Int(port.device)].isEnabled
        else {
            return false
        }
        // Answers depend on the bridge's routers.
        depend(on: bridgeRecords[Int(port.device)].stationsTag)
        // VLANs have no services.
        verdict.mask.include(.hasVLAN)
        guard !key.hasVLAN, port.vlan == 0 else { return false }
        if let mac = responders.metadataMAC, answerMetadata(as: mac, index, port, packet) { return true }
        switch key.etherType {
        case EtherType.ipv4:
            if let program = responders.dhcp, answerDHCP(program, index, port, packet) { return true }
            return responders.names.map { answerName($0, index, port, packet) } ?? false
        case EtherType.ipv6:
            if let program = responders.names, answerName(program, index, port, packet) { return true }
            if let program = responders.dhcpv6, answerDHCPv6(program, index, port, packet) { return true }
            return responders.advertisements.map { answerRouterSolicitation($0, index) } ?? false
        default: return false
        }
    }

    /// Answers a router solicitation, ahead of all filters but the guard. Returns true if the frame ends here.
    mutating func answerRouterSolicitation(_ program: AdvertisementProgram, _ index: Int32) -> Bool {
        verdict.mask.include(.etherDestination)
        guard key.etherDestination == .multicast(for: .allRouters) else { return false }
        verdict.mask.include(.ipProtocol)
        guard key.ipProtocol == IPProtocol.icmpv6 else { return false }
        verdict.mask.include(.ipFragment)
        verdict.mask.include(.sourcePort)
        guard key.ipFragment == FragmentKind.none, key.sourcePort == UInt16(ICMPv6.routerSolicitation) else {
            return false
        }
        verdict.isCacheable = false
        guard key.ipTTL == 255, let source = key.ipSource.v6, !key.etherSource.isGroup, key.etherSource != .zero else {
            drop(.malformed, at: index)
            return true
        }
        for speaker in fabric.speakers(program) {
            if isTracing { note("ra", Int(index), "router solicitation: advertisement sent from \(speaker.source)") }
            answer(
                source.isUnspecified
                    ? speaker.frame(to: .multicast(for: .allNodes), .allNodes)
                    : speaker.frame(to: key.etherSource, source), from: index, isFromBridge: true)
        }
        return true
    }

    /// Whether the packet is an unfragmented UDP datagram to a port.
    mutating func isDatagram(to port: UInt16) -> Bool {
        verdict.mask.include(.ipProtocol)
        guard key.ipProtocol == IPProtocol.udp else { return false }
        verdict.mask.include(.ipFragment)
        guard key.ipFragment == FragmentKind.none else { return false }
        return readPort(key.destinationPort, isSource: false, in: PortRange(port, port))
    }

    /// The payload of a datagram of DHCP or DHCPv6; empty if it is too long. A verdict that read it can't become a flow.
    mutating func dhcpPayload(_ packet: borrowing SimulatedPacket) -> [UInt8] {
        verdict.isCacheable = false
        let payload = transportBytes(packet).dropFirst(8)
        return payload.count <= SimulationLimits.dhcpMessage ? Array(payload) : []
    }
}
