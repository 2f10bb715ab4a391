// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// What a host's datapath tracks. A verdict that depends on a port's zone carries that port's tag, and one that depends on other
/// parts of the scope carries ``tag``.
package struct TrackingScope: Sendable, Equatable {
    /// A host that may publish ports.
    package struct EntryHost: Sendable, Equatable {
        package var name: String
        /// The number of the host's entry address, the router address to which it forwards connections for its published ports.
        package var number: UInt16

        package init(name: String, number: UInt16) { (self.name, self.number) = (name, number) }
    }

    /// Whether the cluster has ``TunnelKeys/trackingFormat``.
    package var isAllowed = false
    /// Whether the cluster has ``TunnelKeys/recordsFormat``. Until it does, rows own all connections that begin on this host.
    package var hasRecords = false
    var hasOlderNodes: Bool { isAllowed && !hasRecords }
    /// Whether the cluster has ``equalRoutesFormat``.
    package var tracksEqualRoutes = false
    /// Whether the topology has mirrors or captures, which may want copies of replies after NAT.
    package var hasMirrors = false
    /// The kernel modules or options whose absence leaves ports of this host without a zone.
    package var missingKernelFeatures: [String] = []
    /// The conntrack zone of each of this host's ports, by the port's tag.
    package var zones: [Tag: UInt16] = [:]
    /// The port's tag for each conntrack zone: the reverse of ``zones``.
    package var ports: [UInt16: Tag] = [:]
    package var ownEntryNumber: UInt16 = 0
    /// The hosts that may publish ports, by the source address of their tunnel packets.
    package var entryHosts: [IPAddress: EntryHost] = [:]
    /// The other hosts' names by their ``RowStamp/origin``.
    package var hostsByOrigin: [UInt16: String] = [:]

    package static let tag = Tag(bits: 0x7ac4_0000_0000_003b)
    /// The first command format in which all nodes create entries for a connection whose only state is its choice of a static
    /// route.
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
        /// The server's zone has returned this host's request because of a collision. Give its connection another source port.
        case changeSourcePort(server: PortIndex, TunnelKeys.Tracked)
        /// Remove the server's entry, which an earlier connection has left behind.
        case removeServerEntry
        /// Reserve a first fragment's tuple in the server's zone, or return the fragment to its sender's host after a collision.
        /// The node does this because fragments bypass conntrack.
        case reserveTuple(server: PortIndex, TrackingPass)
    }

    /// The conntrack step in the sender's zone, which runs before the flow rewrites the packet.
    package var atSender: TrackingStep?
    /// The conntrack step in the zone of a local receiver. If it is a lookup, the flow doesn't output the packet: the next pass
    /// does.
    package var atReceiver: TrackingStep?
    /// The role that the simulation assumed for the packet. `nil` for a lookup, on arrival at the receiver, and if rows own the
    /// connection.
    package var role: Role?
    /// Whether the connection needs its record at once, because a pool or a quota counts it.
    package var needsRecord = false
    /// Whether the flow is wide, because its sender is busy. See ``Simulator/isSenderBusy``.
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
    /// The NAT target in the label of an existing entry; `nil` for a new connection.
    var target: UInt32?
    /// The entry's tuple after NAT, if the simulation is for its record.
    var translated: ConnectionTuple?
    /// For simulated replies to a new connection: the client's MAC and port, which are used if they haven't been learned yet.
    var client: (mac: MACAddress, port: PortIndex)?
    /// For replies: the number of the host whose published port the connection came in by. See ``TrackingLabel/peer``.
    var entryHost: UInt16 = 0
    /// For replies: the tunnel key of the edge where the connection came in. See ``TrackingLabel/edge``.
    var edge: UInt32?
    /// For replies: the rows by which routers translate the reply. If `nil`, it stays untranslated, for the client's entry to
    /// translate.
    var translations: [TranslationUse]?
    /// Whether the packet is a reply without an entry at its ingress, or the request that checks one. See
    /// `Simulator+UnconfirmedReplies.swift`.
    var isUnconfirmed = false
    /// The loan that translates the packet. If the caller sets it, the simulation treats that loan as already granted.
    var loan: PortLoan?

    /// The verdict's mask when the simulation first read connection state; `nil` if it read none. The assumption has no effect
    /// before that point.
    var maskAtFirstRead: FlowMask?
    var obstacle: TrackingObstacle?
    /// Whether a router would have looked the packet up among its translations before routing it.
    var readsTranslations = false
    /// Whether a few bits of the port numbers have chosen among ECMP routes.
    var isSpread = false
    /// Whether the ECMP routes to choose from were static routes.
    var isSpreadOverStaticRoutes = false
    /// Whether the choice among static routes counts as connection state, so that the connection needs entries as for a stateful
    /// rule.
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
    /// For replies: the port by which they entered the first router that might translate them.
    var portBeforeNAT: Int32?

    /// Whether the simulation only finds a path and sends no packet, so that it needn't know the MAC of an edge's next hop.
    var needsOnlyPath: Bool { translated != nil || isUnconfirmed && role == .request }

    /// The obstacle for a connection that gets no entries. Static ECMP routes then count as one, because only rows can send the
    /// replies of inbound connections back by the route they came.
    var statelessObstacle: TrackingObstacle? { obstacle ?? (isSpreadOverStaticRoutes ? .equalRoutes : nil) }
}
