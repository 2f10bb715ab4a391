// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// The metadata service. The port that a request arrives by decides the answer, so no address or secret has to prove anything.
extension Simulator {
    /// Takes packets for the service, ahead of all filters but the guard. Returns true if the frame ends here.
    @inline(never)
    mutating func answerMetadata(
        as mac: MACAddress, _ index: Int32, _ port: InPlace<PortRecord>, _ packet: borrowing SimulatedPacket
    ) -> Bool {
        // Stations on a cable aren't the tenant's machines, and may have a service of their own.
        guard port.side != .outside else { return false }
        if key.etherType == EtherType.arp { return answerMetadataARP(as: mac, index) }
        guard key.etherType == EtherType.ipv4 else { return false }
        let bits = key.ipDestination.commonPrefix(Metadata.address) + 1
        verdict.mask.includeDestination(prefix: rounded(min(32, bits), 32))
        guard bits > 32 else { return false }
        verdict.isCacheable = false
        guard key.ipProtocol == IPProtocol.tcp, key.ipFragment == FragmentKind.none,
            key.destinationPort == Metadata.port, !key.etherSource.isGroup, !key.etherDestination.isGroup,
            let segment = TCPSegment(transportBytes(packet))
        else {
            drop(.linkLocal, at: index)
            return true
        }
        let client = BridgeClient(
            tenant: port.tenant, port: port.tag, mac: key.etherSource, serverMAC: key.etherDestination,
            address: key.ipSource, serverAddress: Metadata.address, sourcePort: key.sourcePort, service: .metadata)
        if isTracing { note("metadata", Int(index), "a TCP segment for the metadata service") }
        verdict.bridgeSegment = BridgeSegment(segment, client: client, resolvers: [])
        if verdict.drop == nil { verdict.drop = .consumed }
        return true
    }

    private mutating func answerMetadataARP(as mac: MACAddress, _ index: Int32) -> Bool {
        verdict.isCacheable = false
        guard key.ipProtocol == 1, let own = Metadata.address.v4, key.ipDestination.v4 == own,
            let sender = key.ipSource.v4
        else { return false }
        let reply = Frame.arp(
            operation: 2, sender: (mac, own), target: (key.arpSource, sender), etherDestination: key.etherSource)
        answer(reply, from: index, isFromBridge: true)
        return true
    }
}
