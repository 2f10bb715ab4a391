// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Limits of a simulation.
package enum SimulationLimits {
    /// Ports that one packet may enter before that counts as a loop. A path through three routers and four bridges enters twelve;
    /// no sensible topology needs eight times as many.
    package static let portsEntered = 96
    /// Ports that all copies of one packet may enter together.
    package static let portsEnteredByAll = 8192
    /// Bytes of an IPv4 packet that an ICMP error quotes at most. The error then has up to 576 bytes (RFC 1812 section 4.3.2.3).
    package static let quotedIPv4 = 576 - 28
    /// The same for ICMPv6: the error fits the minimum MTU (RFC 4443 section 2.4).
    package static let quotedIPv6 = 1280 - 48
    /// Largest DNS query, in bytes.
    package static let nameQuestion = 2048
}

/// A packet as the simulation sees it.
package struct SimulatedPacket: ~Escapable {
    package let key: FlowKey
    /// Positions of the layers in ``bytes``.
    package let layout: PacketLayout
    /// The frame. Empty when a flow is decided again from its key alone.
    package let bytes: RawSpan
    /// Layer 3 length in bytes. With segmentation offload, that of the largest segment.
    package let length: Int

    @_lifetime(copy bytes)
    package init(key: FlowKey, layout: PacketLayout, bytes: RawSpan, length: Int) {
        self.key = key
        self.layout = layout
        self.bytes = bytes
        self.length = length
    }
}

/// Simulates a packet's whole path through the virtual bridges, routers and links, on the host where it came in. Pure: reads only
/// the fabric and the state that it is given, and returns its decision in ``verdict``.
///
/// A simulator belongs to one thread and is reused for each packet. Forwarding a packet allocates nothing.
///
/// Methods are `mutating` even if they change nothing. For others the compiler copies the whole value, which has 1.4 KB.
package struct Simulator: ~Copyable {
    /// The result of the last simulation; overwritten by the next.
    package internal(set) var verdict = Verdict()
    /// Whether ``Verdict/trace`` is written. Tracing runs the same code as forwarding.
    package var isTracing = false

    let fabric: Fabric
    let state: any FlowStateView

    // State of the current packet. `key` is its header with all changes so far.
    var original = FlowKey()
    var key = FlowKey()
    var written = FlowMask()
    var headerIndex: Int32 = 0
    var layout = PacketLayout()
    var length = 0
    /// Ports entered by this copy of the packet, and by all copies.
    var portsEntered = 0
    var portsEnteredByAll = 0
    /// The port by which the packet entered the last router that forwarded it; -1: none did. Errors further on are sent from
    /// there.
    var lastRouterPort: Int32 = -1
    /// The exterior port where the packet came in; -1: a device made the packet.
    var ingressPort: Int32 = -1
    /// Connection of the packet that is quoted, if this one is an ICMP error.
    var quoted: ConnectionTuple?
    /// The current router, if it has routes of equal cost whose next hops may be stateful.
    var sharingRouter: Tag?
    /// Whether the packet is a later IPv6 fragment. Its flow key lacks the protocol, so a verdict that read the protocol can't
    /// become a flow.
    var hidesProtocol = false
    /// Number of routes that were skipped because their host doesn't answer; -1: such routes are used, because no others are
    /// left.
    var skippedRoutes = 0
    /// Identifier of the ICMP query, or of the one that an ICMP error quotes.
    var queryID: UInt16?
    /// Progress of the translation in the current router.
    var translating = TranslationProgress()
    /// Header and ICMP identifier as the last router received them. Errors quote these, and replies use them.
    var arrivalKey = FlowKey()
    var arrivalID: UInt16?
    /// Connections of the packet that this one replies to, if a device made this one.
    var answered: [ConnectionUse] = []
    /// Tags that aren't in ``Verdict/tags`` yet. A packet through three routers has thirty, and appending one to an array costs
    /// ten times as much as a write.
    private let tags: UnsafeMutablePointer<Tag>
    private var tagCount = 0
    private static let tagRoom = 128
    /// Tags of the devices that the packet has passed, for rules that match these.
    let traversed: UnsafeMutablePointer<UInt64>
    var traversedCount = 0
    /// Mirrors that recorded the packet before it went through a service, so that none records it twice.
    var recorded: [Int32] = []
    /// Bitmaps of the chains that are being evaluated, as a stack.
    let scratch: UnsafeMutablePointer<UInt64>
    var scratchTop = 0
    /// Whether the packet is sent by a bridge itself to a machine.
    var isFromBridge = false
    /// Whether several copies of the packet are being sent. None of them may then cause an ICMP error.
    var isFlooding = false

    package init(fabric: Fabric, state: any FlowStateView) {
        self.fabric = fabric
        self.state = state
        tags = .allocate(capacity: Self.tagRoom)
        traversed = .allocate(capacity: SimulationLimits.portsEntered + 1)
        scratch = .allocate(
            capacity: max(1, fabric.tables.policy.words, fabric.tables.mirrors.words, fabric.tables.serviceChains.words)
                * (Chain.depth + 1))
        verdict.outputs.reserveCapacity(64)
        verdict.headers.reserveCapacity(8)
        verdict.tags.reserveCapacity(64)
    }

    deinit {
        tags.deallocate()
        traversed.deallocate()
        scratch.deallocate()
    }

    /// The port where the packet entered the virtual network; `nil`: a device made the packet.
    package var ingress: PortIndex? { ingressPort < 0 ? nil : PortIndex(ingressPort) }

    /// Simulates a packet that came in at an exterior port of this host.
    package mutating func simulate(_ packet: borrowing SimulatedPacket, at port: PortIndex) {
        begin(packet)
        ingressPort = port.value
        verdict.mask.include(.inPort)
        verdict.mask.include(.etherType)
        if isTracing { note("in", Int(port.value), "on host \(fabric.localHost)") }
        enter(port.value, packet)
        finish()
    }

    /// Simulates a packet that a device made and sends out of one of its ports.
    ///
    /// - Parameters:
    ///   - isRouted: see ``GeneratedPacket/isRouted``.
    ///   - answers: see ``GeneratedPacket/answers``.
    ///   - isFromBridge: see ``GeneratedPacket/isFromBridge``.
    package mutating func simulateGenerated(
        _ packet: borrowing SimulatedPacket, leaving port: PortIndex, isRouted: Bool = false,
        answers: [ConnectionUse] = [], isFromBridge: Bool = false
    ) {
        begin(packet)
        answered = answers
        self.isFromBridge = isFromBridge
        defer { self.isFromBridge = false }
        verdict.isCacheable = false
        if !isRouted || !originate(port.value, packet) { leave(port.value, from: -1, packet) }
        finish()
    }

    /// Sets the verdict for a packet from a port that doesn't exist: dropped, and no flow.
    package mutating func simulateNothing() {
        verdict.reset()
        verdict.isCacheable = false
        verdict.drop = .unplugged
    }

    /// Sets the verdict for a packet whose connection or lease can't be stored: dropped, and no flow.
    package mutating func refuse(_ reason: DropReason = .noRoom) {
        verdict.reset()
        verdict.isCacheable = false
        verdict.drop = reason
    }

    mutating func begin(_ packet: borrowing SimulatedPacket) {
        verdict.reset(to: packet.key)
        original = packet.key
        key = packet.key
        written = FlowMask()
        headerIndex = 0
        layout = packet.layout
        length = packet.length
        portsEntered = 0
        portsEnteredByAll = 0
        quoted = nil
        queryID = nil
        translating.view = -1
        if !answered.isEmpty { answered = [] }
        if key.ipProtocol == IPProtocol.icmp || key.ipProtocol == IPProtocol.icmpv6,
            key.ipFragment != FragmentKind.later
        {
            readQuery(packet)
        }
        hidesProtocol = false
        sharingRouter = nil
        if key.ipProtocol == IPProtocol.fragment, key.ipFragment == FragmentKind.later { readFragmentProtocol(packet) }
        tagCount = 0
        traversedCount = 0
        if !recorded.isEmpty { recorded.removeAll() }
        lastRouterPort = -1
        ingressPort = -1
        isFlooding = false
    }

    /// Notes a dependency of the verdict: when what the tag names changes, the flow is decided again.
    @inline(__always)
    mutating func depend(on tag: Tag) {
        if tagCount == Self.tagRoom { moveTags() }
        tags[tagCount] = tag
        tagCount += 1
    }

    /// The tag that was noted last; `nil`: not available.
    var lastTag: Tag? {
        @inline(__always) mutating get { tagCount > 0 ? tags[tagCount - 1] : nil }
    }

    private mutating func moveTags() {
        verdict.tags.append(contentsOf: UnsafeBufferPointer(start: tags, count: tagCount))
        tagCount = 0
    }

    /// A verdict with more tags than this likely has duplicates.
    private static let manyTags = 128

    mutating func finish() {
        moveTags()
        if hidesProtocol, verdict.mask.includes(.ipProtocol) { verdict.isCacheable = false }
        // Remove the duplicates that decisions about many ports have.
        if verdict.tags.count > Simulator.manyTags { verdict.tags = Array(Set(verdict.tags)) }
        if !verdict.outputs.isEmpty {
            verdict.drop = nil
        } else if verdict.drop == nil, verdict.wait == nil {
            verdict.drop = .consumed
        }
        if verdict.connections.isEmpty, verdict.translations.isEmpty { return }
        for index in verdict.packets.indices where verdict.packets[index].kind != .request {
            verdict.packets[index].answers = verdict.connections
        }
        // A dropped packet begins no connection, and keeps none alive.
        let goesOn = verdict.wait == nil && (verdict.drop == nil || verdict.drop == .consumed)
        if goesOn {
            for use in verdict.connections {
                verdict.learned.append(.connection(use.tuple, zone: use.zone, flags: original.tcpFlags))
            }
            for use in verdict.translations {
                verdict.learned.append(.translation(use, flags: original.tcpFlags))
            }
        } else {
            verdict.connections.removeAll { !$0.isBlocked }
            for use in verdict.connections {
                let flags = UInt16(ConnectionFlags.blocked)
                verdict.learned.append(.connection(use.tuple, zone: use.zone, flags: flags))
            }
            verdict.translations.removeAll(keepingCapacity: true)
            verdict.learned.removeAll { if case .fragment = $0 { true } else { false } }
        }
    }

    // MARK: - Ports

    /// Lets the packet enter a device by one of its ports.
    ///
    /// The order decides what sees the packet: the source check of security groups, mirrors, the bridge's own services such as
    /// DHCP, the daemon of an uplink, services in line, security groups, the port's inbound chain, then the device. So mirrors
    /// copy what filters drop, and no filter keeps a machine from its bridge's DHCP.
    mutating func enter(_ index: Int32, _ packet: borrowing SimulatedPacket) {
        let port = fabric.ports[Int(index)]
        depend(on: port.tag)
        portsEntered += 1
        portsEnteredByAll += 1
        guard portsEntered <= SimulationLimits.portsEntered, portsEnteredByAll <= SimulationLimits.portsEnteredByAll
        else { return drop(.loop, at: index) }
        guard port.isEnabled else { return drop(.portDisabled, at: index) }
        if port.isDaemon { return sendForDaemon(index, port) }
        // A standby port of a segment answers nothing, and its packets aren't mirrored.
        if port.isInSegment, index == ingressPort, isTurnedAway(index, port) { return }
        let device = port.isRouter ? fabric.routers[Int(port.device)].tag : fabric.bridges[Int(port.device)].tag
        traversed[traversedCount] = device.bits
        traversedCount += 1
        if port.isRouter { (arrivalKey, arrivalID) = (key, queryID) }
        // Even a packet that is dropped here depends on the bridge: the bridge's DHCP answers ahead of the port's filters.
        if !port.isRouter { depend(on: device) }
        let isBack = port.isServicePort && index == ingressPort && fabric.tables.serviceChains.returns[index] != nil
        if isBack {
            if !fabric.tables.mirrors.isEmpty { mirrorArrival(index, port, isDetour: true) }
            if returnFromService(index, packet) { return }
        }
        if port.sentChain >= 0 {
            noteGroups(port)
            guard passesGuard(port, at: index, packet) else { return }
        }
        if !fabric.tables.mirrors.isEmpty, !isBack { mirrorArrival(index, port) }
        if !fabric.tables.responders.isEmpty, !port.isRouter, index == ingressPort,
            respond(index, port, packet)
        {
            return
        }
        if port.companion >= 0, index == ingressPort, reachesDaemon(index, port) { return }
        if port.dscp < 64 { mark(port.dscp, index) }
        if port.hasServiceChain, redirectToService(index, port, isSent: true, from: index, packet) { return }
        enterBehindServices(index, port, device, packet)
    }

    /// Continues ``enter(_:_:)`` behind the services that the port's traffic is redirected through.
    mutating func enterBehindServices(
        _ index: Int32, _ port: PortRecord, _ device: Tag, _ packet: borrowing SimulatedPacket
    ) {
        let place = FilterContext(inPort: index, outPort: -1, device: device)
        if port.sentChain >= 0 {
            guard passes(port.sentChain, place, at: index, packet) else { return }
        }
        guard passes(port.inbound, place, at: index, packet) else { return }
        if port.isRouter {
            routerInput(index, port, packet)
        } else {
            bridgeInput(index, port, packet)
        }
    }

    /// Sends the packet out of a device by one of its ports. VLAN tags must already be those that the port sends.
    ///
    /// The order is: the port's outbound chain, security groups, mirrors, services in line, the other end of the port.
    ///
    /// - Parameter from: the port by which the packet entered the device; -1: the device made the packet.
    mutating func leave(_ index: Int32, from: Int32, _ packet: borrowing SimulatedPacket) {
        let port = fabric.ports[Int(index)]
        depend(on: port.tag)
        guard port.isEnabled else { return drop(.portDisabled, at: index) }
        // Only the active port of a segment sends, even for packets of the bridge itself.
        guard carries(index, port) else { return drop(.standby, at: index) }
        if port.isServicePort, !isForService(index, port) {
            return drop(.serviceUnknown, at: index)
        }
        if port.outbound >= 0, !isFromBridge {
            let device = port.isRouter ? fabric.routers[Int(port.device)].tag : fabric.bridges[Int(port.device)].tag
            let place = FilterContext(inPort: from, outPort: index, device: device)
            guard passes(port.outbound, place, at: index, packet) else { return }
        }
        if port.receivedChain >= 0, !isFromBridge {
            let place = FilterContext(inPort: from, outPort: index, device: fabric.bridges[Int(port.device)].tag)
            noteGroups(port)
            guard passes(port.receivedChain, place, at: index, packet) else { return noteBlocked() }
        }
        if !fabric.tables.mirrors.isEmpty, port.attachment != .none { mirrorDeparture(index, from: from, port) }
        if port.hasServiceChain, !isFromBridge, redirectToService(index, port, isSent: false, from: from, packet) {
            return
        }
        leaveBehindServices(index, port, packet)
    }

    /// Continues ``leave(_:from:_:)`` behind the services that the port's traffic is redirected through.
    mutating func leaveBehindServices(_ index: Int32, _ port: PortRecord, _ packet: borrowing SimulatedPacket) {
        if port.mtu > 0 {
            let mtu = port.mtu - tagLength
            if length > Int(mtu) {
                if !isFlooding, answersTooBig(packet) { return tooBig(mtu: Int(mtu), at: index, packet) }
                guard mayFragment(packet) else { return drop(.tooBig, at: index) }
                verdict.fragmentSize = mtu
                verdict.isCacheable = false
                if isTracing { note("out", Int(index), "\(length) bytes exceed the MTU of \(mtu): sent in fragments") }
            } else if !isFlooding {
                verdict.lengthLimit = verdict.lengthLimit == 0 ? mtu : min(verdict.lengthLimit, mtu)
            }
        }
        switch port.attachment {
        case .none: drop(.unplugged, at: index)
        case .peer: enter(port.peer, packet)
        case .local:
            if isTracing { note("out", Int(index), "here") }
            emit(.local(PortIndex(index)))
        case .remote: sendRemote(port.host, key: port.tunnelKey, from: index, packet)
        }
    }

    /// Notes that the verdict depends on all security groups of a port.
    mutating func noteGroups(_ port: PortRecord) {
        for offset in 0..<Int(port.groupCount) {
            depend(on: Tag(bits: fabric.tables.portGroups[Int(port.groupStart) + offset]))
        }
    }

    /// Sends the packet through the tunnel to a host. A packet that is too big gets an ICMP error, or is fragmented on the way.
    mutating func sendRemote(
        _ host: Int32, key tunnelKey: UInt32, from port: Int32, _ packet: borrowing SimulatedPacket
    ) {
        guard host >= 0 else { return drop(.noTunnel, at: port) }
        let record = fabric.hosts[Int(host)]
        depend(on: record.tag)
        guard record.isReachable else { return drop(.noTunnel, at: port) }
        let mtu = record.mtu - tagLength
        if !isFlooding {
            if length > Int(mtu), answersTooBig(packet) { return tooBig(mtu: Int(mtu), at: port, packet) }
            verdict.lengthLimit = verdict.lengthLimit == 0 ? mtu : min(verdict.lengthLimit, mtu)
        }
        if length > Int(mtu) {
            verdict.isCacheable = false
            if isTracing { note("out", Int(port), "\(length) bytes exceed the MTU of \(mtu): fragmented on the way") }
        }
        if isTracing {
            let silence = state.canReach(record.tag) ? "" : ", which does not answer through its tunnel"
            let name = fabric.hostNames[Int(host)]
            note("out", Int(port), "on host \(name), by tunnel with key \(hexKey(tunnelKey))\(silence)")
        }
        emit(.remote(HostIndex(host), key: tunnelKey))
    }

    /// Bytes of the VLAN tags that the packet carries through the tunnel.
    private var tagLength: Int32 {
        mutating get {
            verdict.mask.bits.words[8] |= UInt64(0x1000) << 48
            if !key.hasVLAN { return 0 }
            verdict.mask.include(.innerVLANTPID)
            return key.innerVLANTPID == 0 ? 4 : 8
        }
    }

    /// Adds an output with the current header.
    mutating func emit(_ destination: Verdict.Destination) {
        verdict.outputs.append(Verdict.Output(destination: destination, header: headerNow()))
    }

    /// Index of the current header in the verdict, which gets a copy if it has none yet.
    mutating func headerNow() -> Int32 {
        if headerIndex < 0 {
            headerIndex = Int32(verdict.headers.count)
            verdict.headers.append(Verdict.Header(key: key, written: written))
        }
        return headerIndex
    }

    /// Has to be called after each change of `key`, so that the next output gets a header of its own.
    @inline(__always)
    mutating func headerChanged() { headerIndex = -1 }

    mutating func drop(_ reason: DropReason, at port: Int32) {
        if verdict.drop == nil || verdict.drop == .consumed { verdict.drop = reason }
        // Flows can't match the length. They only check that packets stay below the limit.
        if reason == .tooBig { verdict.isCacheable = false }
        if isTracing { note("drop", Int(port), reason.rawValue) }
    }

    // MARK: - Trace

    /// Adds a trace line about a port. Call it only while tracing, because the text costs an allocation.
    mutating func note(_ stage: String, _ port: Int, _ text: String) {
        verdict.trace.append(TraceLine(stage: stage, object: fabric.portPaths[port].description, text: text))
    }

    /// Adds a trace line about a device. Call it only while tracing.
    mutating func noteDevice(_ stage: String, _ path: DevicePath, _ text: String) {
        verdict.trace.append(TraceLine(stage: stage, object: path.description, text: text))
    }
}

/// A tunnel key as tools print it.
package func hexKey(_ key: UInt32) -> String {
    let digits = String(key, radix: 16)
    return "0x" + String(repeating: "0", count: max(0, 6 - digits.count)) + digits
}
