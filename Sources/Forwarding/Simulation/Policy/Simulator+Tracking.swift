// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// The ports of a host whose connections its datapath tracks.
package struct TrackingScope: Sendable {
    /// Whether all hosts know ``TunnelKeys/tracked``.
    package var isAllowed = false
    /// The zone of each port's bridge, by the port's tag.
    package var zones: [Tag: TrackingZone] = [:]
    package var homes = AddressHomes()

    package init() {}
}

/// The part of a verdict that concerns the datapath's table of connections.
package struct Tracking: Sendable, Equatable {
    package var step: TrackingStep
    package var zone: TrackingZone
}

/// The state of a connection that a simulation assumes, instead of looking it up.
struct AssumedState {
    var kind: ConnectionClass
    var isReadByGroups = false
    var isReadByChains = false
}

/// TCP between two machines, whose connections the datapath tracks. Flows match the two addresses and what the rules read.
///
/// | segment | simulated as | its flow |
/// |---|---|---|
/// | SYN | new | begins the connection and sends the segment |
/// | any other | established | looks the connection up, for one of the next two |
/// | ... found | established | sends the segment |
/// | ... not found | its row says | matches this connection alone, as for all other traffic |
///
/// Each host tracks in the zone of its own machine's bridge. The tunnel key tells the receiving host to do so, and vouches
/// that the SYN passed all rules. The sender takes its own entry as proof for the receiver's bridge, too. That is sound because
/// both ports have their addresses, and no other port of the tenant does if the bridges differ.
extension Simulator {
    /// Simulates a TCP segment for the datapath to track. False: it needs a row, and the verdict is void.
    @inline(never)
    mutating func simulateTracked(_ packet: borrowing SimulatedPacket, at index: PortIndex) -> Bool {
        let sender = portRecords[Int(index.value)]
        guard Self.isTrackable(packet.key), let zone = scope.zones[sender.tag],
            packet.key.foundZone ?? zone.id == zone.id, isEnd(index, of: packet.key.ipSource)
        else { return false }
        let assumed = walk(packet, at: index, assuming: packet.key.isSYN ? .new : .established)
        guard assumed.isReadByGroups, !assumed.isReadByChains, isGeneral, let receiver = trackedReceiver(from: sender)
        else {
            return false
        }
        var zones = [zone]
        if !addsTrackedKey(for: receiver) {
            guard let other = scope.zones[fabric.tag(receiver)] else { return false }
            if other != zone { zones.append(other) }
        }
        verdict.mask.includeSource(prefix: 128)
        verdict.mask.includeDestination(prefix: 128)
        track(in: zones)
        return true
    }

    /// Shows a segment that rows have decided to the tables of both hosts. They may have its connection, which would seem to
    /// hang without it.
    @inline(never)
    mutating func showToTables(from index: PortIndex) {
        let sender = portRecords[Int(index.value)]
        guard Self.isTrackable(original), !original.isSYN, verdict.translations.isEmpty, verdict.isCacheable,
            isEnd(index, of: original.ipSource), let receiver = trackedReceiver(from: sender)
        else { return }
        let own = scope.zones[sender.tag]
        if let own, original.foundZone == nil { verdict.tracking.append(Tracking(step: .follow, zone: own)) }
        if !addsTrackedKey(for: receiver), let other = scope.zones[fabric.tag(receiver)], other != own {
            verdict.tracking.append(Tracking(step: .follow, zone: other))
        }
    }

    /// Tells the receiver's host to track the segment. False: it is this host, or the port has no such key.
    private mutating func addsTrackedKey(for receiver: PortIndex) -> Bool {
        guard case .remote(let host, let key) = verdict.outputs[0].destination,
            fabric.port(ofTrackedKey: key | TunnelKeys.tracked) == receiver
        else { return false }
        verdict.outputs[0].destination = .remote(host, key: key | TunnelKeys.tracked)
        return true
    }

    /// - Parameter zones: the sender's, and the receiver's if that is another one of this host.
    private mutating func track(in zones: [TrackingZone]) {
        verdict.mask.include(.recirculationID)
        if original.isSYN {
            verdict.tracking = zones.map { Tracking(step: .begin, zone: $0) }
        } else if original.foundZone != nil {
            verdict.tracking = zones.dropFirst().map { Tracking(step: .follow, zone: $0) }
        } else {
            verdict.tracking = [Tracking(step: .lookUp, zone: zones[0])]
            // The flow that matches next sends, copies and counts.
            verdict.outputs = []
            verdict.copies = []
            verdict.rules = []
        }
    }

    /// The one machine that gets the segment, if datapaths may track what the two exchange.
    private mutating func trackedReceiver(from sender: InPlace<PortRecord>) -> PortIndex? {
        guard verdict.outputs.count == 1 else { return nil }
        let index: PortIndex? =
            switch verdict.outputs[0].destination {
            case .local(let port): port
            case .remote(_, let key): fabric.port(ofKey: key)
            }
        let sent = verdict.headers[Int(verdict.outputs[0].header)].key
        guard let index, sent.tuple == original.tuple, !sent.hasVLAN, isEnd(index, of: sent.ipDestination) else {
            return nil
        }
        let receiver = portRecords[Int(index.value)]
        if receiver.device == sender.device { return index }
        guard receiver.tenant == sender.tenant else { return nil }
        for address in [sent.ipSource, sent.ipDestination] {
            guard scope.homes.bridge(of: address, in: sender.tenant) != nil else { return nil }
            verdict.tags.append(AddressHomes.tag(address, of: sender.tenant))
        }
        return index
    }

    /// Whether all packets of an address pass this port, and no other.
    private mutating func isEnd(_ index: PortIndex, of address: IPAddress) -> Bool {
        let port = portRecords[Int(index.value)]
        return !port.isRouter && !port.hasServiceChain && !port.isServicePort && !port.isInSegment
            && fabric.owns(port, address) && (!fabric.hasStandIns || fabric.standIns(of: index).isEmpty)
    }

    /// Adds the step for a segment that arrived under a key with ``TunnelKeys/tracked``. If this host doesn't track the port, a
    /// SYN makes a row.
    mutating func trackArrival(at port: InPlace<PortRecord>) {
        verdict.mask.include(.etherType)
        guard key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6 else { return }
        readSegmentKind()
        guard Self.isTrackable(key), !port.isRouter else { return }
        if let zone = scope.zones[port.tag] {
            verdict.tracking = [Tracking(step: key.isSYN ? .begin : .follow, zone: zone)]
        } else if key.isSYN {
            verdict.isCacheable = false
            let bridge = bridgeRecords[Int(port.device)].tag
            let home = scope.homes.bridge(of: key.ipSource, in: port.tenant) ?? bridge
            // The client's ACK won't come up. It would only prove that the source isn't forged.
            for zone in home == bridge ? [bridge] : [bridge, home] {
                verdict.learned += [TCPFlags.syn, TCPFlags.ack].map { .connection(key.tuple, zone: zone, flags: $0) }
            }
        }
    }

    /// Simulates a SYN as if no connection had its ports. Returns whether the verdict drops it and others like it silently.
    package mutating func simulateRefused(_ packet: borrowing SimulatedPacket, at port: PortIndex) -> Bool {
        guard packet.key.isSYN, packet.key.ipFragment == FragmentKind.none else { return false }
        _ = walk(packet, at: port, assuming: .new)
        return verdict.drop == .filtered && isGeneral
    }

    /// Whether one flow can carry out the verdict for many connections.
    private var isGeneral: Bool {
        mutating get {
            verdict.isCacheable && verdict.wait == nil && verdict.connectionTags.isEmpty && verdict.packets.isEmpty
                && verdict.logs.isEmpty
        }
    }

    private static func isTrackable(_ key: FlowKey) -> Bool {
        (key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6) && key.ipProtocol == IPProtocol.tcp
            && key.ipFragment == FragmentKind.none && !key.hasVLAN
    }

    private mutating func walk(
        _ packet: borrowing SimulatedPacket, at port: PortIndex, assuming kind: ConnectionClass
    ) -> AssumedState {
        let start = AssumedState(kind: kind)
        assumed = start
        walk(packet, at: port)
        readSegmentKind()
        return assumed.take() ?? start
    }

    private mutating func readSegmentKind() {
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        if key.ipFragment == FragmentKind.none { readFlags() }
    }
}
