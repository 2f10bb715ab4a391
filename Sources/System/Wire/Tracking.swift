// SPDX-License-Identifier: Apache-2.0

/// The phase of a connection in a datapath's connection table.
public enum TrackingPhase: UInt8, Sendable {
    case synSent, synReceived, open
    /// A FIN has passed, but not the last ACK.
    case closing
    /// Both FINs have passed. The kernel also takes a retransmitted FIN for the second one, so the other end may still send.
    case closed
    case reset
    /// UDP.
    case unanswered, answered

    public var hasEnded: Bool { self == .closed || self == .reset }

    public var isHalfOpen: Bool { self == .synSent || self == .synReceived }

    /// Whether both ends have sent packets.
    public var isAnswered: Bool { self != .synSent && self != .unanswered }

    /// The default idle timeout, on both the fast and the slow path.
    public var seconds: UInt32 {
        switch self {
        case .synSent, .synReceived: 60
        case .open: 5 * 86_400
        case .closing: 3600
        case .closed: 60
        case .reset: 3
        case .unanswered: 30
        case .answered: 180
        }
    }
}

/// The data that a connection table entry stores besides its tuples.
public struct TrackingLabel: Sendable, Hashable {
    /// Whether the entry's port opened the connection. Only such entries translate, and get records.
    public var isClient: Bool
    /// For a client: the tunnel key of the server's port. For a server: the connection's ``TrackingPass/claimant``.
    public var peer: UInt32
    /// ``hash(ofTarget:port:)`` of the translated destination, or an even number for SNAT. 0 without NAT.
    public var target: UInt32 = 0
    /// The Ethernet addresses of the client's packets.
    public var clientMAC = MACAddress.zero
    public var nextHopMAC = MACAddress.zero
    /// DNS queries never end by themselves, so they expire after ``dnsSeconds`` and get records only on demand.
    public var isDNS = false

    public static let peerMask: UInt32 = 0xf_ffff
    /// The ``peer`` of a reservation. No port has this key.
    public static let reservationPeer = peerMask
    /// The claimant of connections that a client's port owns, unless they are published.
    public static let portClaimant: UInt32 = 1
    public static let dnsSeconds: UInt32 = 5

    /// For a server. A ``peer`` of 0 stands for ``portClaimant``: a commit with it leaves an existing entry's label alone.
    public var claimant: UInt32 { edge.map(Self.claimant(edge:)) ?? max(peer, Self.portClaimant) }

    /// For a server: the tunnel key of the router port where the connection came in. ``target`` holds it.
    public var edge: UInt32? { !isClient && peer == Self.edgePeer ? target : nil }

    private static var edgePeer: UInt32 { 2 }
    /// Marks a ``claimant`` that is the key of an ``edge``.
    public static var edgeFlag: UInt32 { 1 << 28 }
    public static func claimant(edge key: UInt32) -> UInt32 { edgeFlag | key }

    /// A server's label.
    public init(claimant: UInt32) {
        let isEdge = claimant & Self.edgeFlag != 0
        self.init(isClient: false, peer: isEdge ? Self.edgePeer : claimant)
        if isEdge { target = claimant & Self.peerMask }
    }

    /// Whether rows own the connection. The entry then only keeps other connections from taking its tuples.
    public var isReservation: Bool { peer == Self.reservationPeer }

    public init(isClient: Bool, peer: UInt32) { (self.isClient, self.peer) = (isClient, peer) }

    /// Always odd, and the same in all runs.
    public static func hash(ofTarget address: IPAddress, port: UInt16) -> UInt32 {
        let hash = mix(address.high ^ 0xe703_7ed1_a0b4_28db, address.low ^ 0x9e37_79b9_7f4a_7c15)
        return UInt32(truncatingIfNeeded: mix(hash ^ UInt64(port), 0x8ebc_6af0_9c88_c6e3)) | 1
    }

    /// The idle timeout of an entry with this label.
    public func seconds(in phase: TrackingPhase) -> UInt32 { isDNS ? Self.dnsSeconds : phase.seconds }
}

/// The lookup after which a packet is matched against the flows again. It is encoded in the recirculation id.
public struct TrackingPass: Sendable, Equatable {
    /// The packet's relation to the zone's port.
    public enum Kind: UInt32, Sendable {
        /// The port sent the packet.
        case sent = 2
        /// The packet is for the port, and needs an entry. This lookup also reverses NAT.
        case reply = 4
        /// A request for the port, whose tuple a connection of another owner may have.
        case request = 6
        /// The same for a request that came in by a published port.
        case published = 7
        /// The same for a request of a connection that rows own.
        case reserved = 1
        /// The same for a request with an ``EdgeHeader``.
        case edge = 5
        /// The two passes of ``TrackingStep/attempt(zone:)``.
        case commit = 3
        case verify = 11

        @inlinable public var isRequest: Bool {
            self == .request || self == .published || self == .reserved || self == .edge
        }
    }

    public var kind: Kind
    /// The conntrack zone. Each port has its own.
    public var zone: UInt16
    /// For requests: the entry number of the sender's host, 0x2000 to 0x3fff.
    public var entryHost: UInt16
    /// For other packets: whether the node has repaired the table after a first lookup. It does so only once.
    public var isRepeated = false

    @inlinable public init(_ kind: Kind, zone: UInt16, entryHost: UInt16 = 0) {
        (self.kind, self.zone, self.entryHost) = (kind, zone, entryHost)
    }

    @inlinable public init?(id: UInt32) {
        guard var kind = Kind(rawValue: id >> 29) else { return nil }
        let middle = UInt16(id >> 16 & 0x1fff)
        if kind == .commit, middle & 2 != 0 { kind = .verify }
        self.init(kind, zone: UInt16(id & 0xffff), entryHost: kind.isRequest ? 0x2000 | middle : 0)
        isRepeated = !kind.isRequest && middle & 1 != 0
    }

    @inlinable public var id: UInt32 {
        // The ID has only three bits for the kind, so `verify` borrows one that only requests use.
        let middle = kind == .verify ? 2 : isRepeated ? 1 : UInt32(entryHost & 0x1fff)
        return kind.rawValue << 29 | middle << 16 | UInt32(zone)
    }

    /// Tells the owners of requests apart in a server's zone. Connections with the same claimant have the same allocator.
    public func claimant(of request: FlowKey) -> UInt32 {
        switch kind {
        case .published: UInt32(entryHost)
        case .reserved: TrackingLabel.reservationPeer
        case .edge: TrackingLabel.claimant(edge: EdgeHeader(request.etherSource).edge)
        case .request, .sent, .reply, .commit, .verify: TrackingLabel.portClaimant
        }
    }
}

/// Adds a connection to a zone, or updates the existing entry, and applies the entry's NAT to the packet.
public struct TrackingCommit: Sendable, Equatable {
    /// The NAT of a new entry.
    public enum NAT: Sendable, Equatable {
        case none
        /// Changes the source port if another connection's replies would look the same.
        case uniquePort
        /// DNAT, and the same.
        case destination(IPAddress, port: UInt16)
        /// SNAT to a free one of these ports, whose number is a power of two. Without one, the packet is dropped.
        case source(IPAddress, ports: ClosedRange<UInt16>)
    }

    public var zone: UInt16
    public var label: TrackingLabel
    public var nat = NAT.none
    public var family: AddressFamily
    public var isTCP: Bool

    /// - Parameter key: any packet of the flow.
    public init(zone: UInt16, _ label: TrackingLabel, for key: FlowKey) {
        (self.zone, self.label) = (zone, label)
        (family, isTCP) = (key.ipSource.family, key.ipProtocol == IPProtocol.tcp)
    }
}

/// A datapath's handling of a packet in its connection table.
public enum TrackingStep: Sendable, Equatable {
    /// Updates the entry if there is one, and matches the packet again with ``FlowKey/trackingMatch``.
    case lookUp(TrackingPass)
    case commit(TrackingCommit)
    /// Matches the packet again in the pass `commit`, whose flow commits and forwards it. If it has no entry afterward, looks the
    /// unchanged packet up in the pass `verify`. The kernel always does that, because it can't report a failed commit.
    case attempt(zone: UInt16)
}

/// The entry that a lookup found. Its label lacks the fields that no flow matches.
public struct TrackingMatch: Sendable, Equatable {
    public var label: TrackingLabel
    public var isReply: Bool

    public init(_ label: TrackingLabel, isReply: Bool) { (self.label, self.isReply) = (label, isReply) }
}

/// The result of a lookup shares the words of the ND target, which TCP and UDP don't have.
extension FlowField {
    @inlinable public static var trackedPeer: FlowField { .init(16, 0, 20) }
    /// Whether an entry was found, whether it is a client's, and the packet's direction.
    @inlinable public static var trackedState: FlowField { .init(16, 20, 3) }
    @inlinable public static var trackedTarget: FlowField { .init(16, 32, 32) }
    @inlinable public static var trackedNextHop: FlowField { .init(17, 0, 48) }
}

extension FlowKey {
    /// `nil` before any lookup.
    @inlinable public var trackingPass: TrackingPass? { TrackingPass(id: recirculationID) }

    /// `nil` without a lookup, or if the table has no entry that accepts the packet.
    public var trackingMatch: TrackingMatch? {
        get {
            guard recirculationID != 0, words[16] >> 20 & 1 == 1 else { return nil }
            var label = TrackingLabel(isClient: words[16] >> 21 & 1 == 1, peer: get(16, 0) & TrackingLabel.peerMask)
            (label.target, label.nextHopMAC) = (get(16, 32), MACAddress(bits: words[17]))
            return TrackingMatch(label, isReply: words[16] >> 22 & 1 == 1)
        }
        set {
            (words[16], words[17]) = (0, 0)
            guard let match = newValue else { return }
            let state: UInt64 = 1 | (match.label.isClient ? 2 : 0) | (match.isReply ? 4 : 0)
            words[16] = UInt64(match.label.target) << 32 | state << 20 | UInt64(match.label.peer)
            words[17] = match.label.nextHopMAC.bits
        }
    }

    /// Whether the packet is TCP or UDP, untagged and not a fragment.
    @inlinable public var isTrackable: Bool {
        (ipProtocol == IPProtocol.tcp || ipProtocol == IPProtocol.udp) && ipFragment == FragmentKind.none && !hasVLAN
            && (etherType == EtherType.ipv4 || etherType == EtherType.ipv6)
    }

    /// Whether the packet is a TCP SYN without ACK or RST.
    @inlinable public var isSYN: Bool { ipProtocol == IPProtocol.tcp && tcpFlags & 0x16 == 0x02 }

    /// A typical packet of an established connection.
    public init(_ tuple: ConnectionTuple, from sender: MACAddress, to receiver: MACAddress) {
        self.init()
        (etherSource, etherDestination) = (sender, receiver)
        etherType = tuple.family == .ipv4 ? EtherType.ipv4 : EtherType.ipv6
        (ipSource, ipDestination, ipProtocol, ipTTL) = (tuple.source, tuple.destination, tuple.ipProtocol, 64)
        (sourcePort, destinationPort) = (tuple.sourcePort, tuple.destinationPort)
        if ipProtocol == IPProtocol.tcp { tcpFlags = TCPFlags.ack }
    }

    /// A typical reply to this packet.
    public var reply: FlowKey { FlowKey(tuple.reversed, from: etherDestination, to: etherSource) }
}
