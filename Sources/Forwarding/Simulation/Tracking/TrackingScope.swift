// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// What a host's datapath tracks. Verdicts that read a port's entries have the port's tag, and ``tag`` for the rest.
package struct TrackingScope: Sendable, Equatable {
    /// A host that may publish ports.
    package struct EntryHost: Sendable, Equatable {
        package var name: String
        /// The number of its entry address.
        package var number: UInt16

        package init(name: String, number: UInt16) { (self.name, self.number) = (name, number) }
    }

    /// Whether the cluster has ``TunnelKeys/trackingFormat``.
    package var isAllowed = false
    /// Whether it has ``TunnelKeys/recordsFormat``. Until then, rows own all connections that begin on this host.
    package var hasRecords = false
    var hasOlderNodes: Bool { isAllowed && !hasRecords }
    /// Whether it has ``equalRoutesFormat``.
    package var tracksEqualRoutes = false
    /// Whether the topology has mirrors or captures, which may want copies of replies after NAT.
    package var hasMirrors = false
    /// The kernel modules or options whose absence leaves ports of this host without a zone.
    package var missingKernelFeatures: [String] = []
    /// The zones of this host's ports by their tags, and the reverse.
    package var zones: [Tag: UInt16] = [:]
    package var ports: [UInt16: Tag] = [:]
    package var ownEntryNumber: UInt16 = 0
    /// By the source address of their tunnel packets.
    package var entryHosts: [IPAddress: EntryHost] = [:]
    /// The other hosts' names by their ``RowStamp/origin``.
    package var hostsByOrigin: [UInt16: String] = [:]

    package static let tag = Tag(bits: 0x7ac4_0000_0000_003b)
    /// The first command format whose nodes all give entries to connections that have no other state than their static route.
    package static let equalRoutesFormat: UInt8 = 16

    package init() {}
}

/// The part of a verdict that concerns the datapath's connection table.
package struct Tracking: Sendable {
    /// A packet's place in its connection.
    package enum Role: Sendable { case opening, request, reply }

    /// What the node has to do about a packet, besides forwarding it.
    package enum Task: Sendable, Equatable {
        /// Hold the packet until this port's zone is restored.
        case awaitRestore(PortIndex)
        /// The packet is a request of this host that came back from a server. Its connection needs another source port.
        case changeSourcePort(server: PortIndex, TunnelKeys.Tracked)
        /// Remove the server's entry, which an earlier connection has left behind.
        case removeServerEntry
        /// The packet is a first fragment, which no lookup can carry. Reserve its tuple in the server's zone, or return it.
        case reserveTuple(server: PortIndex, TrackingPass)
    }

    /// The step in the sender's zone, before the packet changes.
    package var atSender: TrackingStep?
    /// The step in the zone of a local receiver. A lookup replaces the output.
    package var atReceiver: TrackingStep?
    /// `nil` for lookups, arrivals and connections that rows own.
    package var role: Role?
    /// Whether the connection needs its record at once, because a pool or a quota counts it.
    package var needsRecord = false
    /// See ``Simulator/isSenderBusy``.
    package var isWide = false
    /// Whether the flow serves all connections of a port, and so doesn't expire.
    package var isPermanent = false
    package var task: Task?
}

/// The reason why the node tracks a connection instead of the datapath.
package enum TrackingObstacle: String, Sendable {
    case oldFormat = "the cluster isn't upgraded yet"
    case otherPacket = "it isn't TCP or UDP without a VLAN tag"
    case port =
        "a port has a service chain, is in a stateful port group with ports of other devices, or has no conntrack zone"
    case kernel = "the kernel of the server's host lacks a conntrack feature; selvage status names it"
    case sourceNAT = "a router applies SNAT to it, and only busy workloads borrow TCP ports for the fast path"
    case equalRoutes = "it takes an ECMP route that the node has to choose for each connection"
    case mayBeReply = "it could be the reply to a translated connection"
    case floatingOwner = "it goes from outside to the private address of a floating IP"
    case earlierPacket = "an earlier packet needed that, such as a fragment"
    case otherTarget = "its server has changed"
    case otherOwner = "a connection with the same ports came in by another port"
    case lostEdge = "the host where it came in has failed"
    case severalTranslations = "more than one router applies NAT to it"
    case asymmetric = "its replies take another path, or meet other stateful rules"
    case undelivered = "it isn't delivered to exactly one port"
}

/// The connection state that a simulation assumes instead of looking it up, and what it found on the way.
struct Assumption {
    var role: Tracking.Role
    /// The target of an existing entry; `nil` for a new connection.
    var target: UInt32?
    /// The entry's tuple after NAT, if the simulation is for its record.
    var translated: ConnectionTuple?
    /// For the replies to a new connection: where they go if a MAC or a neighbor isn't known yet.
    var client: (mac: MACAddress, port: PortIndex)?
    /// For replies: see ``TrackingLabel/peer``.
    var entryHost: UInt16 = 0
    /// For replies: see ``TrackingLabel/edge``.
    var edge: UInt32?
    /// For replies: translate by these rows, as the node would. Otherwise the client's host does that.
    var translations: [TranslationUse]?
    /// Whether the packet is a reply without an entry at its ingress, or the request that checks one. See
    /// `Simulator+UnconfirmedReplies.swift`.
    var isUnconfirmed = false
    /// The loan that translates the packet. One that is given in advance counts as if it had begun.
    var loan: PortLoan?

    /// The mask when state was first read. Up to there, the assumption has no effect.
    var maskAtFirstRead: FlowMask?
    var obstacle: TrackingObstacle?
    /// Whether a router would have looked the packet up among its translations before routing it.
    var readsTranslations = false
    /// Whether port bits have chosen among equal routes, and whether these were static.
    var isSpread = false
    var isSpreadOverStaticRoutes = false
    /// Whether the choice among static routes counts as state, which needs entries like that of a stateful rule.
    var tracksRoute = false
    /// The port by which the packet left its last router.
    var lastHop: Int32?
    /// Whether the node chooses the pool member for each connection.
    var isBalancedByNode = false
    var needsRecord = false
    /// Whether the entry's server has left its pool.
    var isServerRemoved = false
    /// For replies: the number of mirror copies before the first router that might translate them.
    var copiesBeforeNAT: Int?
    /// The port by which they entered that router.
    var portBeforeNAT: Int32?

    /// Whether no packet is sent by the verdict, so that the MAC of an edge's next hop may be unknown.
    var needsOnlyPath: Bool { translated != nil || isUnconfirmed && role == .request }

    /// Without entries, only rows can send the replies of inbound connections back by their static route.
    var statelessObstacle: TrackingObstacle? { obstacle ?? (isSpreadOverStaticRoutes ? .equalRoutes : nil) }
}
