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
    /// Steps of rule evaluation for one packet and all its copies: one for each rule that is examined, and one for each 64
    /// rules of a chain that is entered. That is a few milliseconds at most.
    package static let ruleSteps = 262_144
    /// Bytes of an IPv4 packet that an ICMP error quotes at most. The error then has up to 576 bytes (RFC 1812 section 4.3.2.3).
    package static let quotedIPv4 = 576 - 28
    /// The same for ICMPv6: the error fits the minimum MTU (RFC 4443 section 2.4).
    package static let quotedIPv6 = 1280 - 48
    /// Largest DNS query, in bytes.
    package static let nameQuestion = 2048
    /// Largest message of DHCP or DHCPv6, in bytes.
    package static let dhcpMessage = 2048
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

    /// A packet of which only the key is known.
    @_lifetime(immortal)
    package init(_ key: FlowKey) {
        var layout = PacketLayout()
        layout.networkLength = 20
        (self.key, self.layout, length) = (key, layout, 0)
        bytes = RawSpan()
    }
}

/// Simulates a packet's whole path through the virtual bridges, routers and links, on the host where it came in. Pure: reads only
/// the fabric and the state that it is given, and returns its decision in ``verdict``.
///
/// A simulator belongs to one thread and is reused for each packet. Forwarding a packet allocates nothing.
///
/// Methods are `mutating` even if they change nothing. For others the compiler copies the whole value, which has over 1 KB.
package struct Simulator: ~Copyable {
    /// The result of the last simulation; overwritten by the next.
    package internal(set) var verdict = Verdict()
    /// Whether ``Verdict/trace`` is written. Tracing runs the same code as forwarding.
    package var isTracing = false
    /// `nil` for real packets.
    package var choices: Choices?
    /// Whether the sender opens so many connections that flows must serve all of them. Source port bits then choose pool members.
    package var isSenderBusy = false
    /// The target of an entry that an earlier packet committed while this one waited for the node.
    package var committedTarget: UInt32?
    /// The server that has returned a first fragment for another source port. The later fragments are there already.
    package var serverOfFragments: IPAddress?
    /// The rows to borrow for an ICMP error, if its sender's entry has decided between two records.
    package var rowsOfError: [PathRow]?
    /// Source ports that a zone has refused for the connection that is being decided.
    package var takenPorts: [UInt16] = []
    /// Set by a packet whose connection a lent block may translate, whether its client has one or not. The caller clears it.
    package var blockRequest: SourceRequest?
    /// Whether the client's block has no free port for the connection that is being decided.
    package var isBlockFull = false
    /// Lower while the sender's tenant has used up its share.
    package var maxRuleSteps = SimulationLimits.ruleSteps
    /// The steps that the last simulation took.
    package var lastRuleSteps: Int { mutating get { current.ruleSteps } }
    /// Copies that mirrors didn't get in the last simulation, because the packet had too many.
    package var lastLostCopies: Int { mutating get { current.lostCopies } }

    let fabric: Fabric
    let portRecords: PagedRecordTable<PortRecord>
    let bridgeRecords: RecordTable<BridgeRecord>
    let routerRecords: RecordTable<RouterRecord>
    let state: any FlowStateView
    let scope: TrackingScope
    /// The MTUs that the topology doesn't tell, by the tags of ports and of hosts.
    let egressMTUs: [Tag: EgressMTU]

    // The current packet. `key` is its header with all changes so far.
    var original = FlowKey()
    var key = FlowKey()
    var written = FlowMask()
    var layout = PacketLayout()
    var length = 0
    var current = PacketState()
    /// Tags that aren't in ``Verdict/tags`` yet. A packet through three routers has thirty, and appending one to an array costs
    /// ten times as much as a write.
    private let tags: UnsafeMutablePointer<Tag>
    private static let tagRoom = 128
    /// Tags of the devices that the packet has passed, for rules that match these.
    let traversed: UnsafeMutablePointer<UInt64>
    /// Bitmaps of the chains that are being evaluated, as a stack.
    let scratch: UnsafeMutablePointer<UInt64>
    /// See `Simulator+Tracking.swift`.
    var assumed: Assumption?
    /// The header at ``Assumption/portBeforeNAT``.
    var replyBeforeNAT = FlowKey()
    /// Whether a trace has to choose among equal routes as the fast path does.
    var tracesSpreadRoute = false
    var avoidedHosts = AvoidedHosts.unreachable
    /// See `Simulator+BorrowedRows.swift`.
    var borrowed: [PathRow] = []

    package init(
        fabric: Fabric, state: any FlowStateView, scope: TrackingScope = TrackingScope(),
        egressMTUs: [Tag: EgressMTU] = [:]
    ) {
        (self.scope, self.egressMTUs) = (scope, egressMTUs)
        self.fabric = fabric
        (portRecords, bridgeRecords, routerRecords) = (fabric.portRecords, fabric.bridgeRecords, fabric.routerRecords)
        self.state = state
        tags = .allocate(capacity: Self.tagRoom)
        traversed = .allocate(capacity: SimulationLimits.portsEntered + 1)
        scratch = .allocate(
            capacity: max(1, fabric.tables.policy.words, fabric.tables.mirrors.words, fabric.tables.serviceChains.words)
                * (Chain.depth + 1))
        verdict.outputs.reserveCapacity(64)
        verdict.headerSlots.reserveCapacity(8)
        verdict.tags.reserveCapacity(64)
    }

    deinit {
        tags.deallocate()
        traversed.deallocate()
        scratch.deallocate()
    }

    /// The port where the packet entered the virtual network; `nil`: a device made the packet.
    package var ingress: PortIndex? { current.ingressPort < 0 ? nil : PortIndex(current.ingressPort) }

    /// Simulates a packet that came in at an exterior port of this host.
    package mutating func simulate(_ packet: borrowing SimulatedPacket, at port: PortIndex) {
        if let pass = packet.key.trackingPass, pass.kind != .sent { return simulateLookedUp(packet, pass) }
        simulateWithZones(packet, at: port)
    }

    @inline(__always)
    mutating func walk(_ packet: borrowing SimulatedPacket, at port: PortIndex) {
        begin(packet)
        current.ingressPort = port.value
        current.senderSide = portRecords[Int(port.value)].side
        verdict.mask.include(.inPort)
        verdict.mask.include(.etherType)
        if isTracing {
            note("in", Int(port.value), "on host \(fabric.localHost)")
            noteSenderNames()
        }
        enter(port.value, packet)
        finish()
    }

    /// Simulates a packet that a device made and sends out of one of its ports.
    ///
    /// - Parameters:
    ///   - isRouted: see ``GeneratedPacket/isRouted``.
    ///   - answers: see ``GeneratedPacket/answers``.
    ///   - rows: see ``GeneratedPacket/borrowed``.
    ///   - isFromBridge: see ``GeneratedPacket/isFromBridge``.
    package mutating func simulateGenerated(
        _ packet: borrowing SimulatedPacket, leaving port: PortIndex, isRouted: Bool = false,
        answers: [ConnectionUse] = [], borrowing rows: [PathRow] = [], isFromBridge: Bool = false
    ) {
        borrowed = rows
        defer { returnBorrowedRows() }
        begin(packet)
        current.answered = answers
        current.isFromBridge = isFromBridge
        verdict.isCacheable = false
        if isRouted {
            originate(port.value, packet)
        } else if isFromBridge, key.etherType == EtherType.arp, key.etherDestination == .broadcast {
            floodProbe(from: port.value, packet)
        } else {
            leave(port.value, from: -1, packet)
        }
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

    /// The same for a limit that is known.
    package mutating func refuse(for shortage: Shortage, of owner: ConnectionOwner?) {
        refuse()
        (verdict.shortage, verdict.refusedOwner) = (shortage, owner)
    }

    package mutating func noteMissing(_ state: MissedState) { verdict.missed.insert(state, at: 0) }

    mutating func begin(_ packet: borrowing SimulatedPacket) {
        verdict.reset(to: packet.key)
        original = packet.key
        key = packet.key
        written = FlowMask()
        layout = packet.layout
        length = packet.length
        current = PacketState()
        if key.ipProtocol == IPProtocol.icmp || key.ipProtocol == IPProtocol.icmpv6,
            key.ipFragment != FragmentKind.later
        {
            readQuery(packet)
        }
        if key.ipProtocol == IPProtocol.fragment, key.ipFragment == FragmentKind.later { readFragmentProtocol(packet) }
    }

    /// Notes a dependency of the verdict: when what the tag names changes, the flow is decided again.
    @inline(__always)
    mutating func depend(on tag: Tag) {
        if current.tagCount == Self.tagRoom { moveTags() }
        tags[current.tagCount] = tag
        current.tagCount += 1
    }

    /// The tag that was noted last; `nil`: not available.
    var lastTag: Tag? {
        @inline(__always) mutating get { current.tagCount > 0 ? tags[current.tagCount - 1] : nil }
    }

    private mutating func moveTags() {
        verdict.tags.append(contentsOf: UnsafeBufferPointer(start: tags, count: current.tagCount))
        current.tagCount = 0
    }

    /// A verdict with more tags than this likely has duplicates.
    private static let manyTags = 128
    private static let traceLinesOverBudget = 40

    mutating func finish() {
        // No flow, and no list of rules: both would be as large as the work was.
        if current.ruleSteps > maxRuleSteps { return giveUp() }
        moveTags()
        if current.hidesProtocol, verdict.mask.includes(.ipProtocol) { verdict.isCacheable = false }
        // Remove the duplicates that decisions about many ports have.
        if verdict.tags.count > Simulator.manyTags { verdict.tags = Array(Set(verdict.tags)) }
        if !verdict.outputs.isEmpty {
            verdict.drop = nil
        } else {
            if verdict.drop == nil, verdict.wait == nil { verdict.drop = .consumed }
            // A request that the datapath tracks changes no row, so a flow would go on to drop the fragments of its reply.
            if key.ipFragment != FragmentKind.none, !verdict.missed.isEmpty { verdict.isCacheable = false }
        }
        if var refused = current.chosenMember, verdict.drop == .filtered || verdict.drop == .filterRejected {
            // Otherwise a member that rules keep the client from would have the turn for ever.
            refused.seconds = 0
            verdict.learned.append(.balance(refused))
        }
        if verdict.connections.isEmpty, verdict.translations.isEmpty { return }
        for index in verdict.packets.indices where verdict.packets[index].kind != .request {
            verdict.packets[index].answers = verdict.connections
            if assumed != nil { verdict.packets[index].borrowed = verdict.translations.map(PathRow.translation) }
        }
        // A dropped packet begins no connection, and keeps none alive.
        let goesOn = verdict.wait == nil && (verdict.drop == nil || verdict.drop == .consumed)
        if goesOn {
            if current.ingressPort >= 0, fabric.hasChainsWithDomains(portRecords[Int(current.ingressPort)].tenant) {
                forgetMisdirectedConnections()
            }
            if current.unvouched != 0 { forgetUnvouched() }
            for use in verdict.connections {
                verdict.learned.append(.connection(use.tuple, zone: use.zone, flags: original.tcpFlags))
            }
            for use in verdict.translations {
                verdict.learned.append(.translation(use, flags: original.tcpFlags))
            }
        } else {
            // A blocked connection with a forged source would let the forger's own packets in.
            current.unvouched &= ~current.vouchable
            if current.unvouched != 0 { forgetUnvouched() }
            verdict.connections.removeAll { !$0.isBlocked }
            for use in verdict.connections {
                let flags = UInt16(ConnectionFlags.blocked)
                verdict.learned.append(.connection(use.tuple, zone: use.zone, flags: flags))
            }
            verdict.translations.removeAll(keepingCapacity: true)
            verdict.learned.removeAll { if case .fragment = $0 { true } else { false } }
        }
    }

    @inline(never)
    private mutating func giveUp() {
        let trace = Array(verdict.trace.prefix(Self.traceLinesOverBudget))
        verdict.reset(to: original)
        (verdict.isCacheable, verdict.trace) = (false, trace)
        verdict.drop = .tooManyRules
        verdict.dropPort = ingress
        if isTracing {
            let text = "\(DropReason.tooManyRules.rawValue): over \(maxRuleSteps) steps, trace truncated"
            verdict.trace.append(TraceLine(stage: "drop", object: trace.first?.object ?? "", text: text))
        }
    }

    // MARK: - Results

    /// Adds an output with the current header.
    mutating func emit(_ destination: Verdict.Destination) {
        verdict.outputs.append(Verdict.Output(destination: destination, header: headerNow()))
    }

    /// Index of the current header in the verdict, which gets a copy if it has none yet.
    mutating func headerNow() -> Int32 {
        if current.headerIndex < 0 {
            let index = verdict.headerCount
            if index == verdict.headerSlots.count {
                verdict.headerSlots.append(Verdict.Header(key: key, written: written))
            } else {
                verdict.headerSlots[index].key = key
                verdict.headerSlots[index].written = written
            }
            verdict.headerCount += 1
            current.headerIndex = Int32(index)
        }
        return current.headerIndex
    }

    /// Has to be called after each change of `key`, so that the next output gets a header of its own.
    @inline(__always)
    mutating func headerChanged() { current.headerIndex = -1 }

    mutating func drop(_ reason: DropReason, at port: Int32) {
        if verdict.drop == nil || verdict.drop == .consumed {
            verdict.drop = reason
            verdict.dropPort = port < 0 ? nil : PortIndex(port)
        }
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

    mutating func note(_ stage: String, bridge: Int32, _ text: String) {
        noteDevice(stage, fabric.bridgePaths[Int(bridge)], text)
    }

    mutating func note(_ stage: String, router: Int32, _ text: String) {
        noteDevice(stage, fabric.routerPaths[Int(router)], text)
    }
}

/// A tunnel key as tools print it.
package func hexKey(_ key: UInt32) -> String {
    let digits = String(key, radix: 16)
    return "0x" + String(repeating: "0", count: max(0, 6 - digits.count)) + digits
}
