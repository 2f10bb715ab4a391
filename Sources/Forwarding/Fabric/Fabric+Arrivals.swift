// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension Fabric {
    /// The port with a tunnel key, if it is bound to an interface on any host.
    package func boundPort(ofKey key: UInt32) -> PortIndex? {
        guard let port = port(ofKey: key) ?? port(ofTrackedKey: key) else { return nil }
        let attachment = ports[Int(port.value)].attachment
        return attachment == .local || attachment == .remote ? port : nil
    }

    /// The port whose key this is with ``TunnelKeys/Tracked`` added, unless it is a key of its own.
    package func port(ofTrackedKey key: UInt32) -> PortIndex? {
        guard key & TunnelKeys.Tracked.mask != 0, port(ofKey: key) == nil, tables.bridgeOfKey.first(UInt64(key)) == nil
        else { return nil }
        return port(ofKey: key & ~TunnelKeys.Tracked.published.rawValue) ?? port(ofKey: key & ~TunnelKeys.Tracked.mask)
    }

    /// Whether a port can be an end of connections that datapaths track: all their packets pass it, and its key leaves room.
    package func isTrackable(_ index: PortIndex) -> Bool {
        let record = ports[Int(index.value)]
        return !record.isMonitor && !record.isDaemon && !record.hasServiceChain && !record.isServicePort
            && (!hasStandIns || !needsStandIns(index)) && record.tunnelKey <= TrackingLabel.peerMask
            && TunnelKeys.Tracked.allCases.allSatisfy { port(ofTrackedKey: record.tunnelKey | $0.rawValue) != nil }
    }

    /// Names a port in the records of connections. The name survives a rename, and no later port gets it.
    package func trackingID(of index: PortIndex) -> Tag {
        let record = ports[Int(index.value)]
        // A router's ports to all hosts share one key.
        return record.isOutside ? record.tag : Tag(bits: mix(UInt64(record.tunnelKey), 0x7ac4_1d00_0000_0047))
    }

    /// The port with a ``trackingID(of:)``. Searches all ports.
    package func trackedPort(withID id: Tag) -> PortIndex? {
        ports.indices.lazy.map { PortIndex(Int32($0)) }.first { trackingID(of: $0) == id }
    }

    /// Whether the servers' entries name a port where connections come in. With NAT, that keeps the edges' source ports apart.
    /// Without, it only leads replies back.
    package func isNamedEdge(_ index: PortIndex, hasNAT: Bool) -> Bool {
        let record = ports[Int(index.value)]
        return record.isRouter && !record.isOutside && (hasNAT || !failoverPeers(of: index).isEmpty)
    }

    /// The ports that a port's clients fail over to: the others of its Ethernet segment, or its router's other bound ports.
    package func failoverPeers(of index: PortIndex) -> [PortIndex] {
        let record = ports[Int(index.value)]
        let candidates =
            record.isRouter && !record.isOutside
            ? tables.portsOfRouter[Int(record.device)] : record.isInSegment ? tables.segments.members[index.value] : nil
        return (candidates ?? []).filter { other in
            let peer = ports[Int(other)]
            return other != index.value && (peer.attachment == .local || peer.attachment == .remote)
                && !peer.isOutside && !peer.isDaemon && !peer.isMonitor
        }.map { PortIndex($0) }
    }

    /// The ports through which the router of an outside port reaches the other hosts.
    package func otherOutsidePorts(of index: PortIndex) -> [PortIndex] {
        tables.portsOfRouter[Int(ports[Int(index.value)].device)]
            .filter { $0 != index.value && ports[Int($0)].isOutside }.map { PortIndex($0) }
    }

    /// The port that a tunnel key stands for at another host. A router's ports to all hosts have one key, and only those with
    /// ``FabricTables/exits`` are servers of connections.
    package func port(_ local: PortIndex, at host: HostIndex) -> PortIndex {
        let record = ports[Int(local.value)]
        guard record.isOutside, routers[Int(record.device)].hasExits else { return local }
        return tables.exits[record.device]?.first { ports[Int($0.port)].host == host.value }.map { PortIndex($0.port) }
            ?? local
    }

    /// The tag of a port's bridge or router.
    package func device(of port: PortIndex) -> Tag {
        let record = ports[Int(port.value)]
        return record.isRouter ? routers[Int(record.device)].tag : bridges[Int(record.device)].tag
    }

    /// Stands for all tagged VLANs in ``arrivals``.
    package static let anyTag: UInt16 = 0xffff

    /// Tunnel keys and VLANs that may arrive for ports of this host, one entry for each flow that is needed. Keys of ports come
    /// with and without a tag, flood keys with the VLANs of local ports. VLAN 0 is untagged.
    package var arrivals: [(key: UInt32, vlan: UInt16)] {
        var list: [(key: UInt32, vlan: UInt16)] = []
        for port in ports where port.attachment == .local {
            list.append((port.tunnelKey, 0))
            list.append((port.tunnelKey, Fabric.anyTag))
        }
        // If multicast goes only to members, the first packet of each group has to be decided.
        for bridge in bridges where !bridge.snoopsMulticast {
            var vlans: Set<UInt16> = []
            for offset in 0..<Int(bridge.floodPortCount) {
                let port = ports[Int(floodPorts[Int(bridge.floodPortStart) + offset])]
                guard port.attachment == .local else { continue }
                if port.vlan != PortRecord.noVLAN { vlans.insert(port.vlan) }
                if !bridge.isVLANAware { vlans.insert(Fabric.anyTag) }
                guard port.vlanKind == .trunk, port.trunkSet >= 0 else { continue }
                for id in 1..<4095 where trunkSets[Int(port.trunkSet) + id / 64] >> UInt64(id % 64) & 1 == 1 {
                    vlans.insert(UInt16(id))
                }
            }
            for vlan in vlans.sorted() { list.append((bridge.floodKey, vlan)) }
        }
        return list
    }
}
