// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Ethernet segments: ports that lead to the same network outside, of which one is active. Each host picks it by what it knows of
/// the other hosts, so they may disagree until they notice a change. A frame can't loop even then: if it came in by a port of a
/// segment, it never leaves by another. Stations that were learned at any port of a segment are reached by the active one.
extension Simulator {
    /// Whether a port may send and receive: it is in no segment, or it is the active port there.
    mutating func carries(_ index: Int32, _ port: InPlace<PortRecord>) -> Bool {
        !port.isInSegment || carrier(of: index) == index
    }

    /// The active port of a port's segment; `nil`: none works.
    mutating func carrier(of index: Int32) -> Int32? {
        for member in fabric.tables.segments.members[index] ?? [] where isUsable(member) { return member }
        return nil
    }

    /// Drops frames that a port of a segment must not accept. These are all frames at a standby port, and frames of this
    /// network's own stations. The latter come back from outside while hosts disagree on the active port. Returns whether the
    /// frame was dropped.
    mutating func isTurnedAway(_ index: Int32, _ port: InPlace<PortRecord>) -> Bool {
        // When a port has moved, its previous host still accepts a machine's frames for a moment. Frames from outside also reach
        // the new host, so drop them.
        guard port.attachment == .local, carries(index, port) else {
            drop(.standby, at: index)
            return true
        }
        let bridge = bridgeRecords[Int(port.device)]
        depend(on: bridge.stationsTag)
        verdict.mask.include(.etherSource)
        verdict.mask.include(.etherType)
        // A frame at a trunk belongs to the VLAN of its tag, which the bridge reads anyway.
        var vlan = port.vlan
        if bridge.isVLANAware {
            verdict.mask.include(.vlan)
            if key.hasVLAN, key.vlanTCI & 0x0fff != 0 { vlan = key.vlanTCI & 0x0fff }
        }
        let source = key.etherSource
        let declared = fabric.station(bridge: port.device, vlan: vlan, mac: source)
        var isOwn = declared >= 0 && !shareSegment(declared, index)
        // Hosts send RARP to show switches where a station is. If the station was learned here, the frame is one of those. A
        // station that really moved outside also sends other frames.
        if !isOwn, key.etherType == EtherType.reverseARP {
            depend(on: .mac(source, vlan: vlan, bridge: bridge.tag))
            if let known = state.port(of: source, vlan: vlan, bridge: bridge.tag), let other = fabric.port(known)?.value
            {
                isOwn = !shareSegment(other, index)
            }
        }
        if isOwn { drop(.reflected, at: index) }
        return isOwn
    }

    /// Whether two ports are in the same segment.
    mutating func shareSegment(_ one: Int32, _ other: Int32) -> Bool {
        fabric.tables.segments.members[one]?.contains(other) ?? false
    }
}

extension Fabric {
    /// Ports bound to this host that are active in their segment, each with all working ports of the segment.
    package func carrying(_ state: any FlowStateView) -> [PortPath: Set<PortPath>] {
        var found: [PortPath: Set<PortPath>] = [:]
        var simulator = Simulator(fabric: self, state: state)
        for (index, members) in tables.segments.members where ports[Int(index)].attachment == .local {
            let working = members.filter { simulator.isUsable($0) }
            if working.first == index { found[portPaths[Int(index)]] = Set(working.map { portPaths[Int($0)] }) }
        }
        return found
    }

    /// Whether a port's segment has an active port.
    package func isCarried(segmentOf path: PortPath, _ state: any FlowStateView) -> Bool {
        guard let index = port(path)?.value else { return false }
        var simulator = Simulator(fabric: self, state: state)
        return simulator.carrier(of: index) != nil
    }

    /// Stations of a port's bridge that can be reached from here and aren't behind the port's segment.
    ///
    /// - Parameter learned: stations that were learned on the bridge.
    package func stations(
        beyond path: PortPath, learned: [(vlan: UInt16, mac: MACAddress, port: Tag)], _ state: any FlowStateView
    ) -> [(vlan: UInt16, mac: MACAddress)] {
        guard let index = port(path)?.value else { return [] }
        func isHere(_ place: Int32) -> Bool {
            let port = ports[Int(place)]
            guard port.attachment == .remote else { return port.attachment != .none }
            return port.host >= 0 && state.canReach(hosts[Int(port.host)].tag)
        }
        var found: [(vlan: UInt16, mac: MACAddress)] = []
        for station in tables.stations(seenFrom: ports[Int(index)].device)
        where isHere(station.owner) && ports[Int(station.owner)].macSource != .awaited {
            found.append((station.vlan, ports[Int(station.owner)].mac))
        }
        let segment = tables.segments.members[index] ?? []
        for station in learned {
            guard let place = port(station.port)?.value, !segment.contains(place), isHere(place) else { continue }
            found.append((station.vlan, station.mac))
        }
        return found
    }

    /// The tag with which a port sends a VLAN; 0: untagged; `nil`: the port doesn't carry the VLAN.
    package func tag(of vlan: UInt16, at path: PortPath) -> UInt16? {
        guard let index = port(path)?.value else { return nil }
        let port = ports[Int(index)]
        return carries(port, vlan) ? (port.vlan == vlan ? 0 : vlan) : nil
    }
}
