// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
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
    /// Whether the table takes no new entries. Existing ones stay in use.
    package var isFull = false
    /// The kernel modules or options whose absence leaves ports of this host without a zone.
    package var missingKernelFeatures: [String] = []
    /// The zones of this host's ports by their tags, and the reverse.
    package var zones: [Tag: UInt16] = [:]
    package var ports: [UInt16: Tag] = [:]
    /// Ports near a quota, whose new connections the node counts one by one.
    package var crowded: Set<Tag> = []
    /// Tenants with lifetimes or low limits that only rows can enforce.
    package var strictTenants: Set<Tag> = []
    package var ownEntryNumber: UInt16 = 0
    /// By the source address of their tunnel packets.
    package var entryHosts: [IPAddress: EntryHost] = [:]

    package static let tag = Tag(bits: 0x7ac4_0000_0000_003b)

    package init() {}

    /// The ports whose new connections the datapath may track.
    package var openingPorts: Set<Tag> { isFull ? [] : Set(zones.keys).subtracting(crowded) }
}

/// The part of a verdict that concerns the datapath's connection table.
package struct Tracking: Sendable {
    /// A packet's place in its connection.
    package enum Role: Sendable { case opening, request, reply }

    /// The step in the sender's zone, before the packet changes.
    package var atSender: TrackingStep?
    /// The step in the zone of a local receiver. A lookup replaces the output.
    package var atReceiver: TrackingStep?
    /// `nil` for lookups and arrivals.
    package var role: Role?
    /// The rows that the connection gets if it lasts.
    package var rows: [PathRow] = []
    /// Whether the connection needs its rows at once, because a pool counts them.
    package var needsRows = false
    /// Whether the sender's port has the source address.
    package var isSourceOwned = false
    /// See ``Simulator/isSenderBusy``.
    package var isWide = false
    /// Whether the flow serves all connections of a port, and so doesn't expire.
    package var isPermanent = false
    /// The server's port, if this request came in by a published port of this host and needs another source port.
    package var collision: PortIndex?
}

/// The reason why the node tracks a connection instead of the datapath.
package enum TrackingObstacle: String, Sendable {
    case oldFormat = "the cluster isn't upgraded yet"
    case otherPacket = "it isn't TCP or UDP without a VLAN tag"
    case port = "a port has a service chain, is in a stateful port group, or has no conntrack zone"
    case kernel = "the kernel of the server's host lacks a conntrack feature; selvage status names it"
    case tenant = "a tenant has custom timeouts or low connection limits"
    case full = "a quota or a host's connection table is half full"
    case sourceNAT = "a router applies SNAT to it"
    case equalRoutes = "it takes an ECMP route"
    case logged = "a rule logs it"
    case mirrored = "its replies are mirrored or captured on the client's side of NAT"
    case mayBeReply = "it could be the reply to a translated connection"
    case floatingOwner = "it goes from outside to the private address of a floating IP"
    case otherTarget = "its server has changed"
    case severalTranslations = "more than one router applies NAT to it"
    case noRoute = "the client's port has no route to the server's own address"
    case asymmetric = "its replies take another path, or meet other stateful rules"
    case unknownNeighbor = "a MAC address on its path isn't known yet"
    case undelivered = "it isn't delivered to exactly one port"
    case hasRow = "the node tracks it already"
}

/// The connection state that a simulation assumes instead of looking it up, and what it found on the way.
struct Assumption {
    var role: Tracking.Role
    /// The target of an existing entry; `nil` for a new connection.
    var target: UInt32?
    /// The entry's source port after NAT, if the simulation makes rows.
    var sourcePort: UInt16?
    /// For replies: see ``TrackingLabel/peer``.
    var entryHost: UInt16 = 0
    /// For replies: translate by these rows, as the node would. Otherwise the client's host does that.
    var translations: [TranslationUse]?

    /// The mask when state was first read. Up to there, the assumption has no effect.
    var maskAtFirstRead: FlowMask?
    var obstacle: TrackingObstacle?
    /// Whether the node chooses the pool member for each connection.
    var isBalancedByNode = false
    var needsRows = false
    /// For replies: the number of mirror copies before the first router that might translate them.
    var copiesBeforeNAT: Int?
    /// The translating routers that the packet passed, and those beside its bridge with their MACs.
    var routers: [(zone: Tag, hairpinMAC: MACAddress?)] = []
}
