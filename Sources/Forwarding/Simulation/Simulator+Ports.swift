// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// The order of what happens to a packet at a port. Each stage may end the walk.
///
/// | entering a device | why there |
/// |---|---|
/// | 1. admission: loops, disabled and standby ports | these packets are neither answered nor mirrored |
/// | 2. return from a service | the packet is another port's, and continues at that port's stage 7 or E |
/// | 3. source check of security groups | no later stage sees a forged source |
/// | 4. mirrors | they copy what filters drop, but not VLANs that the port doesn't carry |
/// | 5. the bridge's responders, the DNS proxy, the uplink's daemon | no filter keeps a machine from DHCP, or a peer from BGP |
/// | 6. DSCP mark | it applies on the way to services, too |
/// | 7. services in line | they see all that the machine sends |
/// | 8. security groups, then the port's inbound chain | they also filter what services changed |
/// | 9. the bridge or router | |
///
/// | leaving a device | why there |
/// |---|---|
/// | A. admission: disabled, standby and service ports | it applies to the bridge's own packets, too, which skip B, C and E |
/// | B. the sender's egress chain, unless this is a link; then the port's outbound chain | all translations are done |
/// | C. security groups | |
/// | D. mirrors | they copy only what filters let through |
/// | E. services in line | they are next to the machine in both directions |
/// | F. the port's MTU | |
/// | G. hosts' tunnels, and addresses on another tenant's bridge | all translations are done |
/// | H. the other end: an interface, a tunnel, or stage 1 of a linked port | |
///
/// The stages are `if`s instead of a list of functions, so that one which a port doesn't use costs a comparison and no call.
extension Simulator {
    /// Lets the packet enter a device by one of its ports.
    mutating func enter(_ index: Int32, _ packet: borrowing SimulatedPacket) {
        let port = portRecords[Int(index)]
        depend(on: port.tag)
        // 1. Admission
        current.portsEntered += 1
        current.portsEnteredByAll += 1
        guard current.portsEntered <= SimulationLimits.portsEntered,
            current.portsEnteredByAll <= SimulationLimits.portsEnteredByAll
        else { return drop(.loop, at: index) }
        guard port.isEnabled else { return drop(.portDisabled, at: index) }
        if port.isDaemon { return sendForDaemon(index, port) }
        if port.isInSegment, index == current.ingressPort, isTurnedAway(index, port) { return }
        let device = port.isRouter ? routerRecords[Int(port.device)].tag : bridgeRecords[Int(port.device)].tag
        traversed[current.traversedCount] = device.bits
        current.traversedCount += 1
        if port.isRouter { (current.arrivalKey, current.arrivalID) = (key, current.queryID) }
        // Even a packet that is dropped here depends on the bridge: the bridge's DHCP answers ahead of the port's filters.
        if !port.isRouter { depend(on: device) }
        // 2. Return from a service
        let isBack =
            port.isServicePort && index == current.ingressPort && fabric.tables.serviceChains.returns[index] != nil
        if isBack {
            if !fabric.tables.mirrors.isEmpty { mirrorArrival(index, port, isDetour: true) }
            if returnFromService(index, packet) { return }
        }
        // 3. Source check
        if port.sentChain >= 0 {
            noteGroups(port)
            guard passesGuard(port.record, at: index, packet) else { return }
        }
        // 4. Mirrors
        if !fabric.tables.mirrors.isEmpty || port.hasServiceChain, !isBack {
            guard isInOwnVLAN(index, port) else { return drop(.vlanNotAllowed, at: index) }
            if !fabric.tables.mirrors.isEmpty { mirrorArrival(index, port) }
        }
        // 5. Responders and daemon
        if !fabric.tables.responders.isEmpty, !port.isRouter, index == current.ingressPort,
            respond(index, port, packet)
        {
            return
        }
        if port.hasDNSProxy, index == current.ingressPort, relayQuery(index, port, device, packet) { return }
        if port.companion >= 0, index == current.ingressPort, reachesDaemon(index, port) { return }
        // 6. Mark
        if port.dscp < 64 { mark(port.dscp, index) }
        // 7. Services
        if port.hasServiceChain, redirectToService(index, port, isSent: true, from: index, packet) { return }
        enterBehindServices(index, port, device, packet)
    }

    /// Continues ``enter(_:_:)`` behind the services that the port's traffic is redirected through.
    mutating func enterBehindServices(
        _ index: Int32, _ port: InPlace<PortRecord>, _ device: Tag, _ packet: borrowing SimulatedPacket
    ) {
        // 8. Filters
        let place = FilterContext(inPort: index, outPort: -1, device: device)
        if port.sentChain >= 0 {
            guard passes(port.sentChain, place, at: index, packet) else { return }
        }
        guard passes(port.inbound, place, at: index, packet) else { return }
        if port.egress >= 0 {
            if hasThirdTag { return drop(.hiddenHeader, at: index) }
            let request = requestClass(place)
            if request != nil || isErrorAboutAnother(port) {
                (current.egressChain, current.requestClass) = (port.egress, request ?? .invalid)
            }
        }
        // 9. Device
        if port.isRouter {
            routerInput(index, port, packet)
        } else {
            bridgeInput(index, port, packet)
        }
    }

    /// Sends the packet out of a device by one of its ports. VLAN tags must already be those that the port sends.
    ///
    /// - Parameter from: the port by which the packet entered the device; -1: the device made the packet.
    mutating func leave(_ index: Int32, from: Int32, _ packet: borrowing SimulatedPacket) {
        let port = portRecords[Int(index)]
        depend(on: port.tag)
        // A. Admission
        guard port.isEnabled else { return drop(.portDisabled, at: index) }
        if port.isInSegment, !maySend(by: index, port) { return drop(.standby, at: index) }
        if port.isServicePort, !isForService(index, port) {
            return drop(.serviceUnknown, at: index)
        }
        // B. Chains
        if current.egressChain >= 0 || port.egress >= 0, !passesEgress(index, from: from, packet) { return }
        if port.outbound >= 0, !current.isFromBridge {
            let device = port.isRouter ? routerRecords[Int(port.device)].tag : bridgeRecords[Int(port.device)].tag
            let place = FilterContext(inPort: from, outPort: index, device: device)
            guard passes(port.outbound, place, at: index, packet) else { return }
        }
        // C. Security groups
        if port.receivedChain >= 0, !current.isFromBridge {
            let place = FilterContext(inPort: from, outPort: index, device: bridgeRecords[Int(port.device)].tag)
            noteGroups(port)
            guard passes(port.receivedChain, place, at: index, packet) else { return noteBlocked() }
        }
        if current.unvouched != 0 { vouch(by: port) }
        // D. Mirrors
        if !fabric.tables.mirrors.isEmpty, port.attachment != .none { mirrorDeparture(index, from: from, port) }
        // E. Services
        if port.hasServiceChain, !current.isFromBridge,
            redirectToService(index, port, isSent: false, from: from, packet)
        {
            return
        }
        leaveBehindServices(index, port, packet)
    }

    /// Continues ``leave(_:from:_:)`` behind the services that the port's traffic is redirected through.
    mutating func leaveBehindServices(_ index: Int32, _ port: InPlace<PortRecord>, _ packet: borrowing SimulatedPacket)
    {
        // F. MTU
        guard fits(index, port, packet) else { return }
        // G. Hosts and other tenants
        if port.side != .machine, let reason = threatToHosts(at: port.side) { return drop(reason, at: index) }
        if port.isGuest, !sendsAsItself(index, port) { return drop(.foreignSource, at: index) }
        // H. The other end
        switch port.attachment {
        case .none: drop(.unplugged, at: index)
        case .peer: enter(port.peer, packet)
        case .local:
            if isTracing { note("out", Int(index), "delivered on this host") }
            emit(.local(PortIndex(index)))
        case .remote: sendRemote(port.host, key: port.tunnelKey, from: index, packet)
        }
    }

    /// The packet's class if an egress chain applies: the packet is IP, and neither a reply nor an error about a known connection.
    @inline(never)
    private mutating func requestClass(_ place: FilterContext) -> ConnectionClass? {
        guard key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6 else { return nil }
        let kind = connectionClass(place)
        switch kind {
        case .new, .invalid: return kind
        case .established: return key.ipFragment == FragmentKind.later ? nil : kind
        case .establishedReturn, .related, .relatedReturn: return nil
        }
    }

    /// Whether a workload with port security sends an ICMP error about a packet that wasn't addressed to it. It may have
    /// forged that packet in another VLAN, to send errors to any address.
    @inline(never)
    private mutating func isErrorAboutAnother(_ port: InPlace<PortRecord>) -> Bool {
        guard let quoted = current.quoted, port.sentChain >= 0, current.uncheckedPort < 0,
            port.addressCount + port.allowedCount > 0
        else { return false }
        return !mayUse(quoted.destination, port)
    }

    @inline(never)
    private mutating func passesEgress(_ index: Int32, from: Int32, _ packet: borrowing SimulatedPacket) -> Bool {
        let port = portRecords[Int(index)]
        if port.attachment == .peer || current.isFromBridge { return true }
        let device = port.isRouter ? routerRecords[Int(port.device)].tag : bridgeRecords[Int(port.device)].tag
        let place = FilterContext(inPort: from, outPort: index, device: device)
        // The receiver's own egress chain has to recognize its replies.
        if port.egress >= 0 { _ = requestClass(place) }
        current.isInEgressChain = true
        defer { current.isInEgressChain = false }
        return passes(current.egressChain, place, at: current.ingressPort, packet)
    }

    /// Notes that the verdict depends on all security groups of a port.
    mutating func noteGroups(_ port: InPlace<PortRecord>) {
        for offset in 0..<Int(port.groupCount) {
            depend(on: Tag(bits: fabric.tables.portGroups[Int(port.groupStart) + offset]))
        }
    }

    /// Sends the packet through the tunnel to a host.
    mutating func sendRemote(
        _ host: Int32, key tunnelKey: UInt32, from port: Int32, _ packet: borrowing SimulatedPacket
    ) {
        guard host >= 0 else { return drop(.noTunnel, at: port) }
        let record = fabric.hosts[Int(host)]
        depend(on: record.tag)
        guard record.isReachable else { return drop(.noTunnel, at: port) }
        guard fitsTunnel(to: record, from: port, packet) else { return }
        if isTracing {
            let silence = state.canReach(record.tag) ? "" : ", but the host is unreachable through its tunnel"
            let name = fabric.hostNames[Int(host)]
            note("out", Int(port), "on host \(name), via tunnel with key \(hexKey(tunnelKey))\(silence)")
        }
        emit(.remote(HostIndex(host), key: tunnelKey))
    }
}
