// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Bridges. Most stations are known from the topology, the others are learned from their frames. Requests for known addresses are
/// answered on the ingress host. Unknown destinations and broadcasts are flooded, with one copy for each other host.
extension Simulator {
    mutating func bridgeInput(_ index: Int32, _ port: InPlace<PortRecord>, _ packet: borrowing SimulatedPacket) {
        let bridge = bridgeRecords[Int(port.device)]
        guard bridge.isEnabled else { return drop(.bridgeDisabled, at: index) }
        verdict.mask.include(.etherDestination)
        verdict.mask.include(.etherSource)
        // The bridge's ports decide whether it is VLAN-aware.
        depend(on: bridge.stationsTag)
        let source = key.etherSource
        if source.isGroup || source == .zero { return drop(.badSource, at: index) }
        guard let vlan = classify(port, bridge) else { return drop(.vlanNotAllowed, at: index) }
        // A linked bridge whose native VLAN is the frame's tag treats the frame like an untagged one.
        if current.uncheckedPort >= 0, vlan == port.vlan, bridge.isVLANAware, !passesDeferredGuard(packet) { return }
        let place = FilterContext(inPort: index, outPort: -1, device: bridge.tag)
        guard passes(bridge.inbound, place, at: index, packet) else { return }

        learn(source, vlan, index, port, bridge)
        if key.etherType == EtherType.arp, isBare(bridge), answerARP(index, vlan, port.device, bridge, packet) {
            return
        }
        var destination = key.etherDestination
        if !destination.isGroup, let routers = fabric.tables.hairpins[port.device] {
            guard bringAnswer(to: routers, index, vlan, port.device, packet) else { return }
            destination = key.etherDestination
        }
        if destination.isGroup {
            if key.etherType == EtherType.ipv6, isBare(bridge),
                answerSolicitation(index, vlan, port.device, bridge, packet)
            {
                return
            }
            if bridge.snoopsMulticast {
                switch groupReach(bridge, port.device, vlan, at: index, packet) {
                case .all: break
                case .ports(let wanted):
                    return flood(bridge, port.device, vlan, from: index, packet, to: wanted, nobody: .nobodyJoined)
                case .routers(let wanted):
                    return flood(bridge, port.device, vlan, from: index, packet, to: wanted, nobody: .consumed)
                }
            }
            if isTracing { note("bridge", bridge: port.device, "\(destination) is broadcast or multicast: flood") }
            return flood(bridge, port.device, vlan, from: index, packet)
        }

        var out = declaredPort(bridge: port.device, vlan: vlan, mac: destination)
        if out < 0 {
            depend(on: .mac(destination, vlan: vlan, bridge: bridge.tag))
            if let tag = state.port(of: destination, vlan: vlan, bridge: bridge.tag), let known = fabric.port(tag) {
                depend(on: tag)
                out = known.value
                if isTracing {
                    note(
                        "bridge", bridge: port.device,
                        "\(destination) was learned at port \(fabric.portPaths[Int(out)])")
                }
            }
        } else if isTracing {
            note("bridge", bridge: port.device, "\(destination) is at port \(fabric.portPaths[Int(out)])")
        }
        if out < 0, let (mac, client) = assumed?.client, mac == destination,
            case let record = portRecords[Int(client.value)], !record.isRouter, record.device == port.device
        {
            out = client.value
        }
        guard out >= 0 else {
            if isTracing { note("bridge", bridge: port.device, "\(destination) is unknown: flood") }
            return flood(bridge, port.device, vlan, from: index, packet)
        }
        deliver(to: out, from: index, vlan, bridge, packet)
    }

    /// Forwards a frame to one port of the bridge.
    mutating func deliver(
        to port: Int32, from index: Int32, _ vlan: UInt16, _ bridge: InPlace<BridgeRecord>,
        _ packet: borrowing SimulatedPacket
    ) {
        var out = port
        if out == index || shareSegment(out, index) { return drop(.sameSegment, at: index) }
        if portRecords[Int(out)].isInSegment {
            guard let carrier = carrier(of: out) else { return drop(.noCarrier, at: out) }
            if isTracing, carrier != out { note("segment", Int(out), "\(fabric.portPaths[Int(carrier)]) is active") }
            out = carrier
        }
        guard setTag(for: portRecords[Int(out)], vlan) else { return drop(.vlanNotAllowed, at: out) }
        let place = FilterContext(inPort: index, outPort: out, device: bridge.tag)
        guard passes(bridge.outbound, place, at: index, packet) else { return }
        leave(out, from: index, packet)
    }

    /// Whether a frame from outside is in a VLAN that its port carries. Other VLANs of a cable aren't the tenant's, so
    /// they must not reach its mirrors and services either.
    mutating func isInOwnVLAN(_ index: Int32, _ port: InPlace<PortRecord>) -> Bool {
        guard index == current.ingressPort, !port.isRouter else { return true }
        let bridge = bridgeRecords[Int(port.device)]
        depend(on: bridge.stationsTag)
        return classify(port, bridge) != nil
    }

    /// The VLAN of a frame inside the bridge; `nil`: the port doesn't accept the frame.
    private mutating func classify(_ port: InPlace<PortRecord>, _ bridge: InPlace<BridgeRecord>) -> UInt16? {
        guard bridge.isVLANAware else {
            verdict.mask.include(.hasVLAN)
            return 0
        }
        verdict.mask.include(.vlan)
        let id = key.vlanTCI & 0x0fff
        // A tag with VLAN 0 holds only a priority (802.1Q section 6.9).
        let isTagged = key.hasVLAN && id != 0
        if key.hasVLAN, id == 0 {
            // Without this tag, one behind it would choose the VLAN: the sender could get into any.
            verdict.mask.include(.innerVLANTCI)
            verdict.mask.include(.innerVLANTPID)
            if key.innerVLANTPID != 0 { return nil }
        }
        switch port.vlanKind {
        case .access: return isTagged ? nil : port.vlan
        case .trunk:
            if !isTagged { return port.vlan == PortRecord.noVLAN ? nil : port.vlan }
            return fabric.carries(port.record, id) ? id : nil
        }
    }

    /// Whether the frame has no tag besides the one that gives its VLAN. Frames with more tags aren't meant for stations of this
    /// network.
    mutating func isBare(_ bridge: InPlace<BridgeRecord>) -> Bool {
        guard bridge.isVLANAware else { return !key.hasVLAN }
        verdict.mask.include(.innerVLANTPID)
        return key.innerVLANTPID == 0
    }

    /// Gives the frame the tag with which a port sends a VLAN. False: the port isn't in the VLAN.
    @inline(__always)
    mutating func setTag(for port: InPlace<PortRecord>, _ vlan: UInt16) -> Bool {
        if !bridgeRecords[Int(port.device)].isVLANAware { return true }
        return retag(for: port, vlan)
    }

    private mutating func retag(for port: InPlace<PortRecord>, _ vlan: UInt16) -> Bool {
        switch port.vlanKind {
        case .access:
            guard port.vlan == vlan else { return false }
            setTag(0)
        case .trunk:
            guard fabric.carries(port.record, vlan) else { return false }
            let isNative = port.vlan == vlan
            if isNative, key.hasVLAN {
                // Without its outer tag, the frame would get into the VLAN of the inner one.
                verdict.mask.include(.innerVLANTPID)
                if key.innerVLANTPID != 0 { return false }
            }
            setTag(isNative ? 0 : vlan)
        }
        return true
    }

    /// Sets the VLAN of the outer tag; 0 removes the tag.
    mutating func setTag(_ vlan: UInt16) {
        if vlan == 0 {
            guard key.hasVLAN else { return }
            key.vlanTCI = key.innerVLANTCI
            key.vlanTPID = key.innerVLANTPID
            key.innerVLANTCI = 0
            key.innerVLANTPID = 0
            // The inner tag becomes the outer one, so its bits decide what is sent.
            verdict.mask.include(.innerVLANTCI)
            verdict.mask.include(.innerVLANTPID)
        } else if key.hasVLAN {
            guard key.vlanTCI & 0x0fff != vlan else { return }
            verdict.mask.include(.vlanTCI)
            key.vlanTCI = key.vlanTCI & 0xe000 | 0x1000 | vlan
        } else {
            // The packet may have come with a tag. The new tag equals it only if the priority does, so match that, too.
            verdict.mask.include(.vlanTCI)
            key.vlanTCI = 0x1000 | vlan
            key.vlanTPID = EtherType.vlan
        }
        headerChanged()
    }

    /// Learns the sender's port before its packet leaves for a service. When the packet returns, this port shows whose it is.
    mutating func learnAhead(_ index: Int32, _ port: InPlace<PortRecord>) {
        let source = key.etherSource
        verdict.mask.include(.etherSource)
        if source.isGroup || source == .zero { return }
        learn(source, port.vlan, index, port, bridgeRecords[Int(port.device)])
    }

    /// Learns the sender's port, unless the topology declares the sender.
    private mutating func learn(
        _ source: MACAddress, _ vlan: UInt16, _ index: Int32, _ port: InPlace<PortRecord>,
        _ bridge: InPlace<BridgeRecord>
    ) {
        if declaredPort(bridge: port.device, vlan: vlan, mac: source) >= 0 { return }
        let tag = Tag.mac(source, vlan: vlan, bridge: bridge.tag)
        depend(on: tag)
        if let known = state.port(of: source, vlan: vlan, bridge: bridge.tag) {
            if known == port.tag { return }
            // All ports of a segment lead to the station, so another one of them changes nothing.
            if port.isInSegment, let other = fabric.port(known)?.value, shareSegment(other, index) { return }
        }
        verdict.learned.append(.mac(source, vlan: vlan, bridge: bridge.tag, port: port.tag))
        if isTracing { note("bridge", bridge: port.device, "learned \(source) at \(fabric.portPaths[Int(index)])") }
    }

    /// Sends the frame to every other port in the VLAN: ports on this host, linked bridges, and each other host with ports of
    /// this bridge. Such a host gets one copy, under the bridge's flood key.
    ///
    /// - Parameters:
    ///   - wanted: the exterior ports that get the frame, in order. Linked bridges always get it. `nil`: all ports.
    ///   - nobody: the reason for the drop if no port gets the frame.
    mutating func flood(
        _ bridge: InPlace<BridgeRecord>, _ device: Int32, _ vlan: UInt16, from ingress: Int32,
        _ packet: borrowing SimulatedPacket, to wanted: [Int32]? = nil, nobody: DropReason = .nobodyElse
    ) {
        depend(on: bridge.floodTag)
        let wasFlooding = current.isFlooding
        current.isFlooding = true
        let savedKey = key
        let savedWritten = written
        let savedHeader = current.headerIndex
        let before = verdict.outputs.count
        var isRelayed = false
        // Each copy has its own path and its own count of entered ports. `portsEnteredByAll` limits the work for all.
        let entered = current.portsEntered
        let through = current.traversedCount
        // Other hosts deliver a flood without looking at it. If some of their ports must not get this frame, each of
        // the others gets a copy of its own.
        let isSplit =
            current.egressChain >= 0 || bridge.floodSide != .machine && threatToHosts(at: bridge.floodSide) != nil
        let split = isSplit ? fabric.tables.portsOfBridge[Int(device)] : []
        for offset in 0..<(isSplit ? split.count : Int(bridge.floodPortCount)) {
            let out = isSplit ? split[offset] : fabric.floodPorts[Int(bridge.floodPortStart) + offset]
            if out == ingress { continue }
            let port = portRecords[Int(out)]
            if isSplit, !port.isEnabled || port.attachment == .none { continue }
            // Floods don't reach routers: requests for their addresses were answered before. Routers only learn that a neighbor
            // has moved, and relay DHCP.
            if port.attachment == .peer, portRecords[Int(port.peer)].isRouter {
                // Frames with more tags aren't meant for routers, and weren't checked for spoofed addresses.
                guard wanted == nil, isBare(bridge), !bridge.isVLANAware || port.vlan == vlan else { continue }
                overhear(port.peer)
                if portRecords[Int(port.peer)].relaysDHCP, relayBroadcast(at: port.peer, packet) { isRelayed = true }
                continue
            }
            if let wanted, port.attachment != .peer,
                !wanted.contains(where: { $0 == out || port.isInSegment && shareSegment($0, out) })
            {
                continue
            }
            if port.isInSegment, shareSegment(out, ingress) || !carries(out, port) { continue }
            guard setTag(for: port, vlan) else { continue }
            let place = FilterContext(inPort: ingress, outPort: out, device: bridge.tag)
            if passes(bridge.outbound, place, at: out, packet) { leave(out, from: ingress, packet) }
            (key, written, current.headerIndex) = (savedKey, savedWritten, savedHeader)
            current.portsEntered = entered
            current.traversedCount = through
        }
        if bridge.floodHostCount > 0, !isSplit {
            // Between hosts the frame is tagged with its VLAN, whatever tag it came with.
            if bridge.isVLANAware { setTag(vlan) }
            let fabric = fabric
            let hosts = wanted.map { wanted in
                // Ports with outbound filters or the like get a copy of their own.
                Set(
                    wanted.map { portRecords[Int($0)] }
                        .filter { $0.attachment == .remote && !$0.needsOwnCopy && bridge.outbound < 0 }.map(\.host))
            }
            var last: Int32 = -1
            for offset in 0..<Int(bridge.floodHostCount) {
                let entry = fabric.floodHosts[Int(bridge.floodHostStart) + offset]
                if entry.host == last || hosts?.contains(entry.host) == false { continue }
                guard entry.vlan == vlan || (entry.vlan == FloodHost.anyVLAN && vlan != 0) else { continue }
                last = entry.host
                sendFlood(entry.host, bridge, device, packet)
            }
            (key, written, current.headerIndex) = (savedKey, savedWritten, savedHeader)
        }
        if verdict.outputs.count == before, !isRelayed { drop(nobody, at: ingress) }
        current.isFlooding = wasFlooding
    }

    private mutating func sendFlood(
        _ host: Int32, _ bridge: InPlace<BridgeRecord>, _ device: Int32, _ packet: borrowing SimulatedPacket
    ) {
        let record = fabric.hosts[Int(host)]
        depend(on: record.tag)
        guard record.isReachable else { return }
        if isTracing {
            note(
                "flood", bridge: device,
                "to host \(fabric.hostNames[Int(host)]), via tunnel with key \(hexKey(bridge.floodKey))")
        }
        emit(.remote(HostIndex(host), key: bridge.floodKey))
    }
}
