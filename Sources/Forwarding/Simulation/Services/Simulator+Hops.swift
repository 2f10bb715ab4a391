// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Service chaining. Packets from a port's machine go to a service before the port's filters, return by the service's port, and
/// continue from there. Packets to the machine take the detour after the filters. So connections, security groups and the path are
/// evaluated in one simulation, on the host that knows them.
///
/// No state is kept for a packet on its detour. The service's port and the VLAN by which it returns show whose traffic it is. If
/// several ports of a network share these, the MACs decide. Hence a service must not change MACs, unless one port has port and VLAN
/// for itself. Packets with another machine's MAC are dropped before they reach a service.
extension Simulator {
    /// Sends the packet to the port's next service that wants it.
    ///
    /// - Parameters:
    ///   - isSent: whether the packet comes from the port's machine; false: it is for the machine.
    ///   - from: the port by which the packet entered the bridge.
    ///   - behind: index of the service that the packet returns from; `nil`: none yet.
    /// - Returns: whether the packet was sent to a service or dropped.
    mutating func redirectToService(
        _ index: Int32, _ port: InPlace<PortRecord>, isSent: Bool, from: Int32, behind: Int? = nil,
        _ packet: borrowing SimulatedPacket
    ) -> Bool {
        guard let hops = fabric.tables.serviceChains.ofPort[index] else { return false }
        var place = isSent ? behind.map { $0 + 1 } ?? 0 : (behind ?? hops.count) - 1
        while hops.indices.contains(place) {
            let hop = hops[place]
            defer { place += isSent ? 1 : -1 }
            guard wants(hop, index, port, isSent: isSent) else { continue }
            if behind == nil, isImpostor(port, from) {
                drop(.spoofedMAC, at: index)
                return true
            }
            if !isSent {
                if hasPassed(hop, from) { continue }
                if !isAlone(hop, isSent: false), !canBeTold(index) {
                    // A returning broadcast couldn't be assigned to one of the ports that share the service: it bypasses the
                    // service.
                    if isForAll {
                        if isTracing { note("service", Int(index), "\(hop.hop.near): bypassed by broadcasts") }
                        continue
                    }
                    drop(.serviceShared, at: index)
                    return true
                }
            }
            if isUp(hop) {
                send(through: hop, index, isSent: isSent, packet)
                return true
            }
            if hop.hop.isOpen {
                if isTracing { note("service", Int(index), "\(hop.hop.near) is down: bypassed") }
                continue
            }
            if isTracing { note("service", Int(index), "\(hop.hop.near) is down") }
            drop(.serviceDown, at: index)
            return true
        }
        return false
    }

    /// Continues a packet that returns from a service.
    ///
    /// - Returns: false if the service's machine itself sent the packet.
    mutating func returnFromService(_ index: Int32, _ packet: borrowing SimulatedPacket) -> Bool {
        guard let all = fabric.tables.serviceChains.returns[index] else { return false }
        verdict.mask.include(.vlan)
        let vlan = key.hasVLAN ? key.vlanTCI & 0x0fff : 0
        guard vlan > 0 || !key.hasVLAN, let entries = all[vlan], let first = entries.first?.value else { return false }
        if vlan > 0 {
            setTag(0)
            // ICMP errors and other answers to the packet have no tag either.
            (original.vlanTCI, original.vlanTPID) = (key.vlanTCI, key.vlanTPID)
            (original.innerVLANTCI, original.innerVLANTPID) = (key.innerVLANTCI, key.innerVLANTPID)
        }
        let isAlone = entries.count == 1
        if isAlone, !first.isSent || !first.isGot {
            continueAfterService(first, isSent: first.isSent, index, packet)
            return true
        }
        // All entries are in one network, where the locations of sender and receiver show whose traffic it is.
        let port = portRecords[Int(first.port)]
        verdict.mask.include(.etherSource)
        verdict.mask.include(.etherDestination)
        let sender = place(of: key.etherSource, bridge: port.device, vlan: port.vlan)
        if let entry = entries[sender], entry.isSent, isAlone || isWanted(entry, isSent: true) {
            continueAfterService(entry, isSent: true, index, packet)
            return true
        }
        if key.etherDestination.isGroup {
            if isAlone {
                continueAfterService(first, isSent: false, index, packet)
                return true
            }
        } else {
            let receiver = place(of: key.etherDestination, bridge: port.device, vlan: port.vlan)
            if let entry = entries[receiver], entry.isGot, isAlone || isWanted(entry, isSent: false) {
                continueAfterService(entry, isSent: false, index, packet)
                return true
            }
        }
        // Only packets with the MAC of the service's machine are its own. Others could loop.
        if vlan == 0, isStation(key.etherSource, at: index) { return false }
        drop(.serviceUnknown, at: index)
        return true
    }

    /// Continues a packet behind a service.
    private mutating func continueAfterService(
        _ entry: HopTable.Return, isSent: Bool, _ index: Int32, _ packet: borrowing SimulatedPacket
    ) {
        let port = portRecords[Int(entry.port)]
        let bridge = bridgeRecords[Int(port.device)]
        depend(on: port.tag)
        depend(on: bridge.tag)
        current.portsEntered += 1
        current.portsEnteredByAll += 1
        if isTracing {
            note(
                "service", Int(index),
                "returned by the service, \(isSent ? "sent by" : "destined for") \(fabric.portPaths[Int(entry.port)])")
        }
        guard port.isEnabled else { return drop(.portDisabled, at: entry.port) }
        if isSent {
            current.ingressPort = entry.port
            noteRecorded(entry.port, port)
            traversed[0] = bridge.tag.bits
            current.traversedCount = 1
            if redirectToService(entry.port, port, isSent: true, from: entry.port, behind: entry.place, packet) {
                return
            }
            noteGroups(port)
            if port.dscp < 64 { mark(port.dscp, entry.port) }
            return enterBehindServices(entry.port, port, bridge.tag, packet)
        }
        // The port's filters have passed the packet already. Use the sender's own port as ingress, so that ICMP errors go back to
        // the sender.
        let from = place(of: key.etherSource, bridge: port.device, vlan: port.vlan)
        current.ingressPort = from
        if redirectToService(entry.port, port, isSent: false, from: from, behind: entry.place, packet) { return }
        leaveBehindServices(entry.port, port, packet)
    }

    /// Whether a packet that isn't redirected traffic may leave by a service's port. It must be for the service's machine itself,
    /// and can't be mistaken for redirected traffic when it returns.
    mutating func isForService(_ index: Int32, _ port: InPlace<PortRecord>) -> Bool {
        if fabric.tables.serviceChains.servicePorts[index] == true { return false }
        verdict.mask.include(.hasVLAN)
        verdict.mask.include(.etherDestination)
        return !key.hasVLAN && (key.etherDestination == port.mac || asksForMAC(of: port))
    }

    /// Whether the packet is a request for an address of a machine whose MAC isn't known yet.
    private mutating func asksForMAC(of port: InPlace<PortRecord>) -> Bool {
        guard port.macSource == .awaited else { return false }
        let address: IPAddress
        verdict.mask.include(.etherType)
        if key.etherType == EtherType.arp {
            address = key.ipDestination
        } else {
            guard key.etherType == EtherType.ipv6 else { return false }
            verdict.mask.include(.ipProtocol)
            guard key.ipProtocol == IPProtocol.icmpv6 else { return false }
            verdict.mask.include(.sourcePort)
            guard key.sourcePort == UInt16(ICMPv6.neighborSolicitation) else { return false }
            address = IPAddress(key.ndTarget)
        }
        verdict.isCacheable = false
        return (0..<Int(port.addressCount)).contains {
            fabric.addresses[Int(port.addressStart) + $0].address == address
        }
    }

    /// Whether the topology declares the packet's source MAC at another port. Behind a service, the packet would be taken for that
    /// port's traffic.
    private mutating func isImpostor(_ port: InPlace<PortRecord>, _ from: Int32) -> Bool {
        guard from >= 0 else { return false }
        verdict.mask.include(.etherSource)
        depend(on: bridgeRecords[Int(port.device)].stationsTag)
        let declared = declaredPort(bridge: port.device, vlan: port.vlan, mac: key.etherSource)
        return declared >= 0 && declared != from
    }

    /// Whether the destination MAC shows that the packet is for this port's machine.
    private mutating func canBeTold(_ index: Int32) -> Bool {
        verdict.mask.include(.etherDestination)
        return !key.etherDestination.isGroup && isStation(key.etherDestination, at: index)
    }

    /// Whether a packet is a broadcast or multicast, by its IP address as well if it has one.
    private var isForAll: Bool {
        mutating get {
            verdict.mask.include(.hasVLAN)
            guard key.etherDestination.isGroup, !key.hasVLAN else { return false }
            guard key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6 else { return true }
            verdict.mask.includeDestination(prefix: key.ipDestination.family.width)
            return key.ipDestination.isMulticast || key.ipDestination == IPAddress(IPv4Address(bits: .max))
        }
    }

    /// Whether a service wants such packets of a port. Later fragments match all conditions, because they have no ports.
    private mutating func wants(_ hop: HopTable.Hop, _ index: Int32, _ port: InPlace<PortRecord>, isSent: Bool) -> Bool
    {
        guard isSent ? hop.hop.takesSent : hop.hop.takesGot else { return false }
        guard let program = hop.program else { return true }
        if key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6 {
            verdict.mask.include(.ipFragment)
            if key.ipFragment == FragmentKind.later { return true }
        }
        let device = bridgeRecords[Int(port.device)].tag
        return anyHolds(
            program.view, FilterContext(inPort: isSent ? index : -1, outPort: isSent ? -1 : index, device: device))
    }

    private mutating func isWanted(_ entry: HopTable.Return, isSent: Bool) -> Bool {
        guard let hop = fabric.tables.serviceChains.ofPort[entry.port]?[entry.place] else { return false }
        depend(on: portRecords[Int(entry.port)].tag)
        return wants(hop, entry.port, portRecords[Int(entry.port)], isSent: isSent)
    }

    /// Whether only this port's traffic can return by the service's port and VLAN.
    private mutating func isAlone(_ hop: HopTable.Hop, isSent: Bool) -> Bool {
        let back = isSent ? hop.far : hop.near
        if back >= 0 { depend(on: portRecords[Int(back)].tag) }
        return fabric.tables.serviceChains.returns[back]?[hop.hop.vlan]?.count == 1
    }

    /// Whether the packet has passed the same service on behalf of the sender's port. Once is enough, and a second return couldn't
    /// be told from the first.
    private mutating func hasPassed(_ hop: HopTable.Hop, _ from: Int32) -> Bool {
        guard from >= 0, let hops = fabric.tables.serviceChains.ofPort[from] else { return false }
        depend(on: portRecords[Int(from)].tag)
        for other in hops where other.hop.isSameService(as: hop.hop) {
            if wants(other, from, portRecords[Int(from)], isSent: true), isUp(hop) { return true }
        }
        return false
    }

    private mutating func isUp(_ hop: HopTable.Hop) -> Bool {
        isUsable(hop.near) && (hop.far == hop.near || isUsable(hop.far))
    }

    /// Whether a port of a service or segment exists, and what is behind it works.
    mutating func isUsable(_ index: Int32) -> Bool {
        guard index >= 0 else { return false }
        let port = portRecords[Int(index)]
        depend(on: port.tag)
        guard port.isEnabled else { return false }
        depend(on: .service(at: port.tag))
        if state.health(of: Tag.serviceMember, pool: port.tag)?.isUp == false { return false }
        return isReached(port)
    }

    private mutating func send(
        through hop: HopTable.Hop, _ index: Int32, isSent: Bool, _ packet: borrowing SimulatedPacket
    ) {
        let (savedKey, savedWritten, savedHeader) = (key, written, current.headerIndex)
        defer { (key, written, current.headerIndex) = (savedKey, savedWritten, savedHeader) }
        let entry = hop.entry(isSent: isSent)
        // The service couldn't tell a packet's own tag from its own.
        verdict.mask.include(.hasVLAN)
        guard !key.hasVLAN else { return drop(.serviceTag, at: index) }
        if isSent { learnAhead(index, portRecords[Int(index)]) }
        if hop.hop.vlan != 0 { setTag(hop.hop.vlan) }
        if isTracing {
            let tag = hop.hop.vlan == 0 ? "" : " with VLAN \(hop.hop.vlan)"
            note("service", Int(index), "redirected through \(fabric.portPaths[Int(entry)])\(tag)")
            let back = fabric.portPaths[Int(hop.entry(isSent: !isSent))]
            verdict.detours.append(Verdict.Detour(back: back, header: headerNow()))
        }
        let port = portRecords[Int(entry)]
        if port.side != .machine, let reason = threatToHosts(at: port.side) { return drop(reason, at: entry) }
        if !fabric.tables.mirrors.isEmpty { mirrorDeparture(entry, from: index, port, isDetour: true) }
        if port.attachment == .local {
            if isTracing { note("out", Int(entry), "delivered on this host") }
            return emit(.local(PortIndex(entry)))
        }
        sendRemote(port.host, key: port.tunnelKey, from: entry, packet)
    }

    /// Whether a station is at a port, declared or learned.
    private mutating func isStation(_ mac: MACAddress, at index: Int32) -> Bool {
        let port = portRecords[Int(index)]
        depend(on: port.tag)
        return place(of: mac, bridge: port.device, vlan: port.vlan) == index
    }

    /// The port of a station, declared or learned; -1: unknown.
    private mutating func place(of mac: MACAddress, bridge device: Int32, vlan: UInt16) -> Int32 {
        let bridge = bridgeRecords[Int(device)]
        depend(on: bridge.stationsTag)
        let declared = declaredPort(bridge: device, vlan: vlan, mac: mac)
        if declared >= 0 { return declared }
        depend(on: .mac(mac, vlan: vlan, bridge: bridge.tag))
        guard let tag = state.port(of: mac, vlan: vlan, bridge: bridge.tag) else { return -1 }
        depend(on: tag)
        return fabric.port(tag)?.value ?? -1
    }
}
