// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// The result of a simulation, for a packet and for all packets that agree with it in the bits of ``mask``.
package struct Verdict: Sendable {
    /// The header bits that were read. Any packet that agrees in them gets the same verdict.
    ///
    /// This keeps flows sound. The kernel uses the first mask that matches, in an order that changes, so flows that overlap must
    /// agree. They do, because each mask holds all that was read.
    package internal(set) var mask = FlowMask()
    /// Copies of the packet to send, in this order.
    package internal(set) var outputs: [Output] = []
    /// Copies of the packet for mirrors, made even if the packet is dropped.
    package internal(set) var copies: [MirrorCopy] = []
    /// Headers that outputs leave with. The first is always the packet's own, unchanged.
    package var headers: ArraySlice<Header> { headerSlots[..<headerCount] }
    /// ``headers``, and behind them those of earlier packets. They are overwritten in place: a header has 320 bytes, and
    /// every way to append one copies it three times.
    var headerSlots: [Header] = []
    var headerCount = 0
    /// Tags of everything whose change could change the verdict.
    package internal(set) var tags: [Tag] = []
    /// Tags of connections. Hardly two flows share one of these, while flows on one path share their ``tags``.
    package internal(set) var connectionTags: [Tag] = []
    /// State that the packet taught or confirmed.
    package internal(set) var learned: [Learned] = []
    /// Connections that were looked up. New ones begin with this packet. If the packet is dropped, only blocked ones remain.
    package internal(set) var connections: [ConnectionUse] = []
    /// Translated connections that the packet belongs to. New ones begin with this packet, and there are none if it is dropped.
    package internal(set) var translations: [TranslationUse] = []
    /// `nil` unless the packet passes the datapath's connection table.
    package internal(set) var tracking: Tracking?
    /// Why rows decided a packet that was looked up in a zone.
    package internal(set) var obstacle: TrackingObstacle?
    /// Whether the rows of a record have decided the packet.
    package internal(set) var hasBorrowedRows = false
    /// The limit that a new connection has hit.
    package internal(set) var shortage: Shortage?
    /// Whom that connection counts against, if no table has counted the refusal. Meaningless without ``shortage``.
    package internal(set) var refusedOwner: ConnectionOwner?
    /// Whether a hash chose among equal next hops, because no row named one.
    package internal(set) var lacksNextHop = false
    /// State that this host lacks and another host may have. If nothing else lets the packet through, it may wait for that state.
    package internal(set) var missed: [MissedState] = []
    /// Changes to the packet's payload, to be made first. No flow can make them.
    package internal(set) var edit: PayloadEdit?
    /// Rules that request a log entry.
    package internal(set) var logs: [RuleReference] = []
    /// Rules that matched, in order: of chains, security groups and translations.
    package internal(set) var rules: [RuleReference] = []
    /// Other packets to send: ARP and ND requests and replies, ICMP errors, echo replies.
    package internal(set) var packets: [GeneratedPacket] = []
    /// A DNS query to forward to other name servers.
    package internal(set) var question: NameQuestion?
    /// The name of a DNS query that the port's security groups don't allow.
    package internal(set) var blockedName: String?
    /// The ``ResolvedName/tag`` of the destination, if a rule's `domains` have read its names.
    package internal(set) var namesTag: Tag?
    /// Set when the packet belongs to a TCP connection with a bridge's name server.
    package internal(set) var bridgeSegment: BridgeSegment?
    /// The reason for the drop, if the packet goes nowhere.
    package internal(set) var drop: DropReason?
    /// The port at which it was dropped. Meaningless without ``drop``.
    package internal(set) var dropPort: PortIndex?
    /// The neighbor whose MAC is missing. The packet has to wait for it, and is then simulated again.
    package internal(set) var wait: NeighborQuery?
    /// Whether the verdict may be installed as a flow. False if it depends on more than the flow key, or if each such packet
    /// needs its own reply.
    package internal(set) var isCacheable = true
    /// Largest layer 3 packet that all outputs can carry, in bytes; 0: no limit. Larger packets have to be simulated one by one,
    /// because no flow key holds the length.
    package internal(set) var lengthLimit: Int32 = 0
    /// Layer 3 size of the fragments that a router makes of the packet, in bytes; 0: it isn't fragmented.
    package internal(set) var fragmentSize: Int32 = 0
    /// Services that the packet is on its way to. Only written while tracing.
    package internal(set) var detours: [Detour] = []
    /// One line for each step. Only written while tracing.
    package internal(set) var trace: [TraceLine] = []

    /// Whether a connection begins with the packet. The next packet of the connection may get another verdict.
    package var beginsConnection: Bool {
        connections.contains { $0.isNew && !$0.isBlocked } || translations.contains(where: \.isNew)
    }

    /// Whether the verdict depends on rows of connections, or on their absence.
    package var readsRows: Bool { !connections.isEmpty || !translations.isEmpty || !missed.isEmpty }

    package init() {}

    /// A copy of the packet to send.
    package struct Output: Sendable, Equatable {
        package var destination: Destination
        /// Index in ``Verdict/headers``.
        package var header: Int32
    }

    /// A packet on its way through a service.
    package struct Detour: Sendable, Equatable {
        /// The service's port by which it comes back.
        package var back: PortPath
        /// Index in ``Verdict/headers``.
        package var header: Int32
    }

    /// Destination of an output.
    package enum Destination: Sendable, Equatable {
        /// An exterior port that is bound to this host.
        case local(PortIndex)
        /// The tunnel to another host, with the key of a port or the flood key of a bridge.
        case remote(HostIndex, key: UInt32)
    }

    /// The header that a copy of the packet leaves with.
    package struct Header: Sendable {
        package var key: FlowKey
        /// Bits that were written, even if the packet had the same value: the flow also rewrites packets that differ there. VLAN
        /// tags aren't included. Compared with the packet's own tags, those in `key` show what to push and pop.
        package var written: FlowMask
    }

    /// Clears the verdict.
    mutating func reset() {
        clear()
        dropPort = nil
        headerCount = 0
    }

    /// Clears the verdict for a new packet.
    mutating func reset(to key: FlowKey) {
        clear()
        if headerSlots.isEmpty {
            headerSlots.append(Header(key: key, written: FlowMask()))
        } else {
            headerSlots[0].key = key
        }
        headerCount = 1
    }

    /// Clears everything but the headers.
    private mutating func clear() {
        mask = FlowMask()
        outputs.clear()
        copies.clear()
        tags.clear()
        connectionTags.clear()
        learned.clear()
        connections.clear()
        translations.clear()
        if case .some = tracking { tracking = nil }
        obstacle = nil
        shortage = nil
        hasBorrowedRows = false
        lacksNextHop = false
        missed.clear()
        edit = nil
        if case .some = question { question = nil }
        if case .some = bridgeSegment { bridgeSegment = nil }
        if case .some = blockedName { blockedName = nil }
        namesTag = nil
        rules.clear()
        logs.clear()
        packets.clear()
        trace.clear()
        detours.clear()
        drop = nil
        wait = nil
        isCacheable = true
        lengthLimit = 0
        fragmentSize = 0
    }
}

extension Array {
    /// Removes all elements and keeps the capacity. `removeAll(keepingCapacity:)` costs as much as removing four elements one by
    /// one, and most lists of a verdict are shorter.
    @inline(__always)
    fileprivate mutating func clear() {
        if isEmpty { return }
        if count > 4 { return removeAll(keepingCapacity: true) }
        while !isEmpty { removeLast() }
    }
}

/// An ARP or ND request for a neighbor of a router port.
package struct NeighborQuery: Sendable, Hashable {
    /// The router port that sends the request.
    package var port: PortIndex
    /// The address whose MAC is requested.
    package var address: IPAddress
}

/// A packet that a device made during a simulation. It has to be simulated from there.
package struct GeneratedPacket: Sendable, Equatable {
    /// The purpose of the packet. Each kind has a limit of its own.
    package enum Kind: Sendable, Equatable {
        /// An ARP or ND reply, an echo reply, a TCP reset or a reply of a bridge's own service.
        case answer
        /// An ICMP or ICMPv6 error.
        case error
        /// An ARP or ND request.
        case request
    }
    package var frame: [UInt8]
    /// The port that it leaves by. A routed packet uses it only if the router has no route to its destination.
    package var port: PortIndex
    package var kind: Kind
    /// Whether the router of `port` sends it by its routes (RFC 1812 section 4.3.2.5). Otherwise it leaves by `port`, unchanged.
    package var isRouted = false
    /// Connections of the packet that this one replies to. This one belongs to them, even if the other packet was dropped.
    package var answers: [ConnectionUse] = []
    /// The translations of that packet, if an entry does them, so that no table has them.
    package var borrowed: [PathRow] = []
    /// Whether a bridge itself sends it to a machine. Filters of the machine's port don't apply.
    package var isFromBridge = false
}

/// One step of a simulation, for users to read.
package struct TraceLine: Sendable, Equatable {
    /// The acting part, such as `in`, `bridge`, `router`, `arp`, `out`, `flood`, `icmp` or `drop`.
    package var stage: String
    /// Name of the device or port.
    package var object: String
    package var text: String
    package var denial: Denial?
    /// The ID of the chain's rule that matched.
    package var rule: String?
    /// The destination that DNAT gave the packet.
    package var server: IPAddress?
    package var serverPort: UInt16?
}
