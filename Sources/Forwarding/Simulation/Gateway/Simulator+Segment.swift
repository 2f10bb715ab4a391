// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Ethernet segments: ports that lead to the same network outside, of which one is active. Each host picks it by what it knows of
/// the other hosts, so they may disagree until they notice a change. A frame can't loop even then: if it came in by a port of a
/// segment, it never leaves by another. Stations that were learned at any port of a segment are reached by the active one.
///
/// Hosts without a tunnel to each other each have an active port. All but one of these *yield*, see ``SegmentClaim``.
extension Simulator {
    /// Whether a port may send and receive: it is in no segment, or it is the active port there.
    mutating func carries(_ index: Int32, _ port: InPlace<PortRecord>) -> Bool {
        !port.isInSegment || carrier(of: index) == index
    }

    /// The active port of a port's segment; `nil`: none works. A port that yields is the last choice.
    mutating func carrier(of index: Int32) -> Int32? {
        var yielding: Int32?
        for member in fabric.tables.segments.members[index] ?? [] where isUsable(member) {
            if !yields(member) { return member }
            yielding = yielding ?? member
        }
        return yielding
    }

    private mutating func yields(_ index: Int32) -> Bool {
        let port = portRecords[Int(index)].tag
        depend(on: .health(of: Tag.yieldMember, pool: port))
        return state.health(of: Tag.yieldMember, pool: port)?.isUp == false
    }

    /// Whether the frame may leave by a port of a segment. While several ports are active, each MAC must appear at only one of
    /// them, or switches would send to the wrong one. A machine's MAC belongs to the side that reaches the machine, a router's to
    /// the port that doesn't yield.
    mutating func maySend(by index: Int32, _ port: InPlace<PortRecord>) -> Bool {
        guard carrier(of: index) == index else { return false }
        var isContested = false
        for member in fabric.tables.segments.members[index] ?? [] where yields(member) { isContested = true }
        guard isContested else { return true }
        let owner = fabric.stationOwner(bridge: port.device, vlan: readStation(at: port), mac: key.etherSource)
        guard owner >= 0 else { return true }
        let station = portRecords[Int(owner)]
        depend(on: station.tag)
        return station.isRouter ? !yields(index) : isReached(station)
    }

    /// Notes that the verdict depends on the frame's sender. Returns the VLAN of the frame as it is on a port's cable.
    private mutating func readStation(at port: InPlace<PortRecord>) -> UInt16 {
        let bridge = bridgeRecords[Int(port.device)]
        // Every port of the bridge has this tag.
        depend(on: bridge.floodTag)
        depend(on: bridge.stationsTag)
        verdict.mask.include(.etherSource)
        guard bridge.isVLANAware else { return port.vlan }
        // A frame at a trunk belongs to the VLAN of its tag, which the bridge reads anyway.
        verdict.mask.include(.vlan)
        return key.hasVLAN && key.vlanTCI & 0x0fff != 0 ? key.vlanTCI & 0x0fff : port.vlan
    }

    /// Drops frames that a port of a segment must not accept. These are all frames at a standby port, and frames of this
    /// network's own stations. The latter come back from outside while hosts disagree on the active port. Returns whether the
    /// frame was dropped.
    mutating func isTurnedAway(_ index: Int32, _ port: InPlace<PortRecord>) -> Bool {
        // Claims are for the node, also at a standby port. So no flow may match them.
        verdict.mask.include(.etherType)
        if key.etherType == SegmentClaim.etherType {
            verdict.mask.include(.etherDestination)
            if key.etherDestination == SegmentClaim.destination {
                verdict.isCacheable = false
                drop(.consumed, at: index)
                return true
            }
        }
        // When a port has moved, its previous host still accepts a machine's frames for a moment. Frames from outside also reach
        // the new host, so drop them. The simulation for an entry's record passes, also at a standby port: it sends nothing.
        guard assumed?.translated != nil || port.attachment == .local && carries(index, port) else {
            drop(.standby, at: index)
            return true
        }
        let bridge = bridgeRecords[Int(port.device)]
        let vlan = readStation(at: port)
        let source = key.etherSource
        let declared = declaredPort(bridge: port.device, vlan: vlan, mac: source)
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
            guard simulator.carrier(of: index) == index else { continue }
            found[portPaths[Int(index)]] = Set(members.filter { simulator.isUsable($0) }.map { portPaths[Int($0)] })
        }
        return found
    }

    /// Ports of segments that are bound to this host, each with all ports of its segment, the preferred one first.
    package var localSegments: [PortPath: [PortPath]] {
        var found: [PortPath: [PortPath]] = [:]
        for (index, members) in tables.segments.members where ports[Int(index)].attachment == .local {
            found[portPaths[Int(index)]] = members.map { portPaths[Int($0)] }
        }
        return found
    }

    /// VLANs that a port sends its claims in, at most.
    private static let claimVLANs = 4

    /// The tags with which a port sends its claims; 0: untagged. Switches may not carry all VLANs of a trunk, so these are VLANs
    /// in use: those of routers, or else those of machines.
    package func claimTags(at path: PortPath) -> [UInt16] {
        guard let index = port(path)?.value else { return [] }
        let stations = tables.stations(seenFrom: ports[Int(index)].device).filter { tag(of: $0.vlan, at: path) != nil }
        let routers = stations.filter { ports[Int($0.owner)].isRouter }
        let tags = Set((routers.isEmpty ? stations : routers).compactMap { tag(of: $0.vlan, at: path) })
        return tags.isEmpty ? [0] : Array(tags.sorted().prefix(Self.claimVLANs))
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
