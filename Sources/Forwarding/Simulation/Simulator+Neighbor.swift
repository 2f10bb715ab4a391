// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

extension Simulator {
    // MARK: - On a bridge: answers from the topology, so that requests needn't be flooded

    /// Answers an ARP request for a declared address. True: the frame goes no further.
    mutating func answerARP(
        _ index: Int32, _ vlan: UInt16, _ device: Int32, _ bridge: InPlace<BridgeRecord>,
        _ packet: borrowing SimulatedPacket
    ) -> Bool {
        // This reads more of the ARP packet than every kernel can match, so it can't become a flow.
        verdict.isCacheable = false
        if vlan == 0 { noteLease(ofARPAt: index, bridge) }
        guard key.ipProtocol == 1, let sender = key.ipSource.v4, let target = key.ipDestination.v4 else { return false }
        // Announcements (RFC 5227) are flooded.
        if sender == target { return false }
        guard let found = declaredNeighbor(bridge: device, vlan: vlan, address: IPAddress(target)) else {
            return vlan == 0 && answerForServer(target, index, device)
        }
        // The owner probes its own address, or the owner is on the sender's side of the bridge.
        if found.mac == key.arpSource || found.port == index || found.isShared { return false }
        guard let mac = found.mac else { return ask(found, index, vlan, device, bridge, packet) }
        if tellsNewMAC(index), !portRecords[Int(found.owner)].isRouter { return false }
        if portRecords[Int(found.owner)].isRouter {
            learnNeighbor(IPAddress(sender), key.arpSource, owner: found.owner)
        }
        if isTracing {
            note(
                "arp", bridge: device,
                "\(target) is \(mac) at \(fabric.portPaths[Int(found.owner)]): proxy reply from the topology")
        }
        let frame = Frame.arp(
            operation: 2, sender: (mac, target), target: (key.arpSource, sender),
            etherDestination: key.etherSource)
        answer(withTag(frame, vlan: vlan, port: index), from: index)
        return true
    }

    /// Whether the sender's MAC is new. Neighbors must then see its request, or they keep sending to the previous MAC.
    private mutating func tellsNewMAC(_ index: Int32) -> Bool {
        let port = portRecords[Int(index)]
        return port.macSource == .awaited || port.macSource == .learned && port.mac != key.etherSource
    }

    /// Forwards a request only to the machine that has the address. Its MAC isn't known yet, and its reply will show it.
    private mutating func ask(
        _ neighbor: Neighbor, _ index: Int32, _ vlan: UInt16, _ device: Int32, _ bridge: InPlace<BridgeRecord>,
        _ packet: borrowing SimulatedPacket
    ) -> Bool {
        if isTracing {
            note(
                "bridge", bridge: device,
                "workload MAC at \(fabric.portPaths[Int(neighbor.owner)]) is unknown: request sent only there")
        }
        deliver(to: neighbor.port, from: index, vlan, bridge, packet)
        return true
    }

    /// Answers an ARP request for the address of a bridge's own service, if no port has that address.
    private mutating func answerForServer(_ target: IPv4Address, _ index: Int32, _ device: Int32) -> Bool {
        guard key.ipSource.high != 0, let mac = fabric.tables.responders[device]?.answered[IPAddress(target)] else {
            return false
        }
        answer(
            Frame.arp(
                operation: 2, sender: (mac, target),
                target: (key.arpSource, key.ipSource.v4 ?? IPv4Address(bits: 0)), etherDestination: key.etherSource),
            from: index)
        return true
    }

    /// Answers a neighbor solicitation for a declared address. True: the frame goes no further.
    mutating func answerSolicitation(
        _ index: Int32, _ vlan: UInt16, _ device: Int32, _ bridge: InPlace<BridgeRecord>,
        _ packet: borrowing SimulatedPacket
    ) -> Bool {
        verdict.mask.include(.ipProtocol)
        guard key.ipProtocol == IPProtocol.icmpv6 else { return false }
        verdict.mask.include(.ipFragment)
        verdict.mask.include(.sourcePort)
        guard key.ipFragment != FragmentKind.later, key.sourcePort == UInt16(ICMPv6.neighborSolicitation) else {
            return false
        }
        verdict.isCacheable = false
        guard key.ipTTL == 255, let source = key.ipSource.v6 else { return false }
        let target = key.ndTarget
        guard let found = declaredNeighbor(bridge: device, vlan: vlan, address: IPAddress(target)) else {
            guard vlan == 0, !source.isUnspecified,
                let mac = fabric.tables.responders[device]?.answered[IPAddress(target)]
            else { return false }
            answer(
                Frame.neighborAdvertisement(
                    target: target, mac: mac, etherDestination: key.etherSource, destination: source, solicited: true,
                    isRouter: false), from: index)
            return true
        }
        if found.mac == key.etherSource || found.port == index || found.isShared { return false }
        guard let mac = found.mac else { return ask(found, index, vlan, device, bridge, packet) }
        if tellsNewMAC(index), !portRecords[Int(found.owner)].isRouter { return false }
        let isRouter = portRecords[Int(found.owner)].isRouter
        // Duplicate address detection sends from "::", and its reply goes to all nodes (RFC 4861 section 7.2.4).
        let destination = source.isUnspecified ? IPv6Address.allNodes : source
        if isRouter, !source.isUnspecified, key.arpSource != .zero {
            learnNeighbor(IPAddress(source), key.arpSource, owner: found.owner)
        }
        if isTracing {
            note(
                "nd", bridge: device,
                "\(target) is \(mac) at \(fabric.portPaths[Int(found.owner)]): proxy reply from the topology")
        }
        let frame = Frame.neighborAdvertisement(
            target: target, mac: mac,
            etherDestination: source.isUnspecified ? .multicast(for: destination) : key.etherSource,
            destination: destination, solicited: !source.isUnspecified, isRouter: isRouter)
        answer(withTag(frame, vlan: vlan, port: index), from: index)
        return true
    }

    /// Adds the tag with which a bridge port sends a VLAN.
    mutating func withTag(_ frame: [UInt8], vlan: UInt16, port: Int32) -> [UInt8] {
        let record = portRecords[Int(port)]
        guard record.vlanKind == .trunk, record.vlan != vlan else { return frame }
        return Frame.tagged(frame, vlan: vlan)
    }

    // MARK: - On a router: its own addresses

    mutating func routerARP(_ index: Int32, _ port: InPlace<PortRecord>) {
        verdict.isCacheable = false
        guard let sender = key.ipSource.v4, let target = key.ipDestination.v4 else {
            return drop(.malformed, at: index)
        }
        let isOwn = answers(for: IPAddress(target), at: port)
        if isNeighbor(IPAddress(sender), of: index, port), isOwn || sender == target {
            learnNeighbor(IPAddress(sender), key.arpSource, owner: index)
        }
        guard key.ipProtocol == 1, isOwn, sender != target else { return drop(.consumed, at: index) }
        if isTracing { note("arp", Int(index), "\(target) is \(port.mac): reply sent") }
        answer(
            Frame.arp(
                operation: 2, sender: (port.mac, target), target: (key.arpSource, sender),
                etherDestination: key.etherSource),
            from: index)
    }

    /// Updates a router's neighbor from a flooded ARP packet or advertisement (RFC 826, RFC 4861 section 7.2.5). That happens
    /// when a shared address moves to another machine. An unknown neighbor is learned only if it announces itself: another
    /// host may have given up on it.
    mutating func overhear(_ index: Int32) {
        let (address, mac): (IPAddress, MACAddress)
        if key.etherType == EtherType.arp {
            guard let sender = key.ipSource.v4, key.ipProtocol == 1 || key.ipProtocol == 2 else { return }
            (address, mac) = (IPAddress(sender), key.arpSource)
        } else if key.etherType == EtherType.ipv6 {
            verdict.mask.include(.ipProtocol)
            guard key.ipProtocol == IPProtocol.icmpv6 else { return }
            verdict.mask.include(.ipFragment)
            verdict.mask.include(.sourcePort)
            guard key.ipFragment == FragmentKind.none, key.sourcePort == UInt16(ICMPv6.neighborAdvertisement) else {
                return
            }
            // Flows can't match the content of an advertisement.
            verdict.isCacheable = false
            guard key.ipTTL == 255 else { return }
            (address, mac) = (IPAddress(key.ndTarget), key.arpTarget)
        } else {
            return
        }
        switch state.neighbor(address, port: portRecords[Int(index)].tag) {
        case .at(mac): return
        case .unknown where key.etherType == EtherType.arp && key.ipSource != key.ipDestination: return
        case .at, .unreachable, .unknown: learnNeighbor(address, mac, owner: index)
        }
    }

    /// Handles neighbor discovery at a router port. True: the packet was such a message.
    mutating func routerND(_ index: Int32, _ port: InPlace<PortRecord>) -> Bool {
        verdict.mask.include(.ipProtocol)
        guard key.ipProtocol == IPProtocol.icmpv6 else { return false }
        verdict.mask.include(.ipFragment)
        verdict.mask.include(.sourcePort)
        guard key.ipFragment == FragmentKind.none else { return false }
        let type = key.sourcePort
        guard type >= UInt16(ICMPv6.routerSolicitation), type <= 137 else { return false }
        verdict.isCacheable = false
        guard key.ipTTL == 255, let source = key.ipSource.v6 else {
            drop(.malformed, at: index)
            return true
        }
        let target = key.ndTarget
        switch UInt8(truncatingIfNeeded: type) {
        case ICMPv6.neighborAdvertisement where key.arpTarget != .zero:
            learnNeighbor(IPAddress(target), key.arpTarget, owner: index)
        case ICMPv6.neighborSolicitation where answers(for: IPAddress(target), at: port):
            if !source.isUnspecified, key.arpSource != .zero {
                learnNeighbor(IPAddress(source), key.arpSource, owner: index)
            }
            let destination = source.isUnspecified ? IPv6Address.allNodes : source
            if isTracing { note("nd", Int(index), "\(target) is \(port.mac): reply sent") }
            answer(
                Frame.neighborAdvertisement(
                    target: target, mac: port.mac,
                    etherDestination: source.isUnspecified ? .multicast(for: destination) : key.etherSource,
                    destination: destination, solicited: !source.isUnspecified, isRouter: true),
                from: index)
        default: break
        }
        drop(.consumed, at: index)
        return true
    }

    /// Whether a router port answers ARP and ND for an address: its own, or a translated one in its networks.
    mutating func answers(for address: IPAddress, at port: InPlace<PortRecord>) -> Bool {
        if fabric.owns(port, address) { return true }
        let translation = routerRecords[Int(port.device)].translation
        guard translation >= 0, fabric.isOnLink(address, port.record),
            let view = fabric.tables.policy.translations[Int(translation)]
        else { return false }
        return view.pointee.answered.holds(address).isMember
    }

    /// Whether an address may be a neighbor of a port: it is in the port's networks, or a route names it. Providers assign single
    /// addresses with a gateway in another network.
    private mutating func isNeighbor(_ address: IPAddress, of index: Int32, _ port: InPlace<PortRecord>) -> Bool {
        if fabric.isOnLink(address, port.record) || address.v6?.isLinkLocal == true { return true }
        if fabric.tables.farGateways[index]?.contains(address) == true { return true }
        let router = routerRecords[Int(port.device)]
        let match = fabric.routing.lookup(address, root: address.family == .ipv6 ? router.root6 : router.root4)
        return fabric.routing.indices(of: match).contains { place in
            let route = fabric.routing.routes[place]
            return route.action == .forward && route.port == index && route.gateway.isUnspecified
        }
    }

    /// Learns a neighbor's MAC, unless the topology declares it. Reports a known one again, so that it doesn't expire and waiting
    /// hosts receive it.
    mutating func learnNeighbor(_ address: IPAddress, _ mac: MACAddress, owner: Int32) {
        guard !mac.isGroup, mac != .zero, !address.isMulticast, (address.high | address.low) != 0 else { return }
        let port = portRecords[Int(owner)]
        guard isNeighbor(address, of: owner, port) else { return }
        if port.attachment == .peer {
            let peer = portRecords[Int(port.peer)]
            if peer.isRouter { return }
            if declaredNeighbor(bridge: peer.device, vlan: peer.vlan, address: address)?.mac != nil { return }
        }
        verdict.learned.append(.neighbor(address, mac: mac, port: port.tag))
        if isTracing { note("arp", Int(owner), "learned that \(address) is \(mac)") }
    }

    // MARK: - Next hops

    /// The MAC of a next hop behind a router port; `nil`: the packet has to wait, or the next hop is unreachable.
    mutating func resolve(_ address: IPAddress, behind index: Int32) -> MACAddress? {
        let port = portRecords[Int(index)]
        if port.attachment == .peer {
            let peer = portRecords[Int(port.peer)]
            if peer.isRouter {
                depend(on: peer.tag)
                if answers(for: address, at: peer) { return peer.mac }
                return nil
            }
            let bridge = bridgeRecords[Int(peer.device)]
            depend(on: bridge.stationsTag)
            if let mac = declaredNeighbor(bridge: peer.device, vlan: peer.vlan, address: address)?.mac {
                if isTracing { note("arp", Int(index), "\(address) is \(mac) (topology)") }
                return mac
            }
        }
        if port.isOutside { return Transit.hostMAC }
        depend(on: .neighbor(address, port: port.tag))
        switch state.neighbor(address, port: port.tag) {
        case .at(let mac):
            if isTracing { note("arp", Int(index), "\(address) is \(mac) (learned)") }
            return mac
        case _ where assumed?.client != nil: return assumed?.client?.mac
        case _ where assumed?.needsOnlyPath == true && port.attachment != .peer: return port.mac
        case .unreachable:
            if isTracing { note("arp", Int(index), "\(address) doesn't reply to ARP or neighbor discovery") }
            return nil
        case .unknown: break
        }
        guard port.attachment != .none else { return nil }
        if isTracing { note("arp", Int(index), "the MAC of \(address) is unknown: waiting for address resolution") }
        verdict.wait = NeighborQuery(port: PortIndex(index), address: address)
        verdict.isCacheable = false
        if let request = fabric.request(for: address, from: PortIndex(index)) {
            verdict.packets.append(GeneratedPacket(frame: request, port: PortIndex(index), kind: .request))
        }
        return nil
    }

    /// Sends a reply: by the port where the request came in, or by the router's routes.
    mutating func answer(_ frame: [UInt8], from port: Int32, isRouted: Bool = false, isFromBridge: Bool = false) {
        verdict.packets.append(
            GeneratedPacket(
                frame: frame, port: PortIndex(port), kind: .answer, isRouted: isRouted, isFromBridge: isFromBridge))
        verdict.isCacheable = false
        if verdict.drop == nil { verdict.drop = .consumed }
    }
}

extension Fabric {
    /// The ARP or ND request that a router port sends for a neighbor.
    package func request(for address: IPAddress, from index: PortIndex) -> [UInt8]? {
        let port = ports[Int(index.value)]
        let source = self.address(of: port, toward: address)
        if let target = address.v4 {
            guard let sender = source?.v4 else { return nil }
            return Frame.arp(
                operation: 1, sender: (port.mac, sender), target: (.zero, target), etherDestination: .broadcast)
        }
        guard let target = address.v6 else { return nil }
        let sender = source?.v6 ?? IPv6Address.linkLocal(for: port.mac)
        return Frame.neighborSolicitation(from: port.mac, source: sender, target: target)
    }
}
