// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// The ports whose connections a host's datapath tracks. In the default scope no port has a zone, so rows own all connections. A
/// flow that depends on a port's zone is tagged with that port. A flow that depends on any other field here is tagged with ``tag``.
package struct TrackingScope: Sendable, Equatable {
    /// A host that may publish ports.
    package struct EntryHost: Sendable, Equatable {
        package var name: String
        /// Identifies the host's entry address: the router address to which the host forwards connections for its published
        /// ports. A server's label stores this number, so that replies return through the same host.
        package var number: UInt16

        package init(name: String, number: UInt16) { (self.name, self.number) = (name, number) }
    }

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
    /// The other hosts' names, by the number with which each host stamps the rows that it writes (``RowStamp/origin``).
    package var hostsByOrigin: [UInt16: String] = [:]

    package static let tag = Tag(bits: 0x7ac4_0000_0000_003b)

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
    /// The conntrack step in the zone of a local receiver. If it is a lookup, this flow doesn't output the packet: the flow that
    /// matches the lookup's result does.
    package var atReceiver: TrackingStep?
    /// The role that the simulation assumed for the packet. `nil` for a lookup, on arrival at the receiver, and if rows own the
    /// connection.
    package var role: Role?
    /// Whether the connection needs its record at once, because a pool or a quota counts it.
    package var needsRecord = false
    /// Whether the flow is wide: its sender is busy, so the flow serves many connections instead of matching exact addresses.
    package var isWide = false
    /// Whether the flow serves all connections of a port, and so doesn't expire.
    package var isPermanent = false
    package var task: Task?
    /// The lent block from which conntrack chooses the new entry's SNAT port. The commit fails silently if the block is full,
    /// so the flow looks the packet up again afterward, and a miss reaches the node.
    package var block: LentBlock?
}

/// The reason why the node tracks a connection instead of the datapath.
package enum TrackingObstacle: String, Sendable {
    case otherPacket = "it isn't TCP or UDP without a VLAN tag"
    case port =
        "a port has a service chain, is in a stateful port group with ports of other devices, or has no conntrack zone"
    case kernel = "the kernel of the server's host lacks a conntrack feature; selvage status names it"
    case sourceNAT = "a router applies SNAT to it, and the workload has no block of ports that serves it"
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
    /// The tuple after NAT of an existing entry, when the collector simulates the entry's path to write its record. The
    /// simulation then uses the server and source port that conntrack has actually chosen.
    var translated: ConnectionTuple?
    /// For simulated replies to a new connection: the client's MAC and port, which are used if they haven't been learned yet.
    var client: (mac: MACAddress, port: PortIndex)?
    /// For replies: the number of the host whose published port the connection came in by, from the label of the server's entry.
    var entryHost: UInt16 = 0
    /// For replies: the tunnel key of the edge where the connection came in, from the label of the server's entry.
    var edge: UInt32?
    /// For replies: the rows by which routers translate the reply. If `nil`, it stays untranslated, for the client's entry to
    /// translate.
    var translations: [TranslationUse]?
    /// For the reply role: whether the packet is an unconfirmed reply. For the request role: whether the request is only
    /// simulated to find a reply's path, and never sent (see ``needsOnlyPath``).
    var isUnconfirmed = false
    /// The block that translates the packet. If the caller sets it, the simulation treats that block as lent.
    var block: LentBlock?

    /// The verdict's mask when a device first needed connection state; `nil` if none did. These header bits alone decide that a
    /// packet needs a conntrack lookup, so the flow that does the lookup needn't match those that are read later.
    var maskAtFirstRead: FlowMask?
    var obstacle: TrackingObstacle?
    /// The identifier of the lent block or loan that provides the connection's SNAT port. It becomes the target in the entry's
    /// label.
    var lentTarget: UInt32?
    var loan: PortLoan?
    var blockMark: Simulator.BlockMark?
    /// Whether a router needed its translation rows before routing the packet, as for DNAT. The connection's replies then can't
    /// come in by just any edge, as unconfirmed replies.
    var readsTranslations = false
    /// Whether an ECMP route was chosen by the fast path's hash. It reads only a few bits of the TCP or UDP ports, so that one
    /// flow serves many connections.
    var isSpread = false
    /// Whether the ECMP routes to choose from were static routes.
    var isSpreadOverStaticRoutes = false
    /// Whether the connection gets entries just to remember its choice among static ECMP routes, even without a firewall or
    /// NAT. The server's entry names the edge where requests came in, so that replies leave by it.
    var tracksRoute = false
    /// The port by which the packet left its last router. An ``EdgeHeader`` replaces a request's source MAC in the tunnel, and
    /// names this port so that the server's host can restore the MAC.
    var lastHop: Int32?
    /// Whether the node must choose the pool member for each connection, as for session affinity. Openings then get no flow,
    /// because a flow would send later connections to the same member.
    var isBalancedByNode = false
    var needsRecord = false
    /// Whether the entry's server has left its pool.
    var isServerRemoved = false
    /// For replies: the number of mirror copies made before the first router that might translate the reply. Later copies have
    /// to show the translated reply, so the client's host makes them after its entry has done the NAT.
    var copiesBeforeNAT: Int?
    /// For replies: the port by which they entered the first router that might translate them. That router sends any ICMP error
    /// or reset, because later routers see the reply untranslated and have no route to its source.
    var portBeforeNAT: Int32?

    /// Whether the simulation only finds a path and sends no packet, so that it needn't know the MAC of an edge's next hop.
    var needsOnlyPath: Bool { translated != nil || isUnconfirmed && role == .request }

    /// The reason to use rows for a connection that gets no entries; `nil` if it needs no state at all. Static ECMP routes are
    /// such a reason: without entries, only rows can send replies back by the route that their requests came in by.
    var statelessObstacle: TrackingObstacle? { obstacle ?? (isSpreadOverStaticRoutes ? .equalRoutes : nil) }
}
