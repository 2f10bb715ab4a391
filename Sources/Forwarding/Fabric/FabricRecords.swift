// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A port in a ``Fabric``. Valid only within one ``Fabric/lineage``.
public struct PortIndex: Hashable, Sendable {
    /// Position in the fabric's list.
    public let value: Int32
    @inlinable
    public init(_ value: Int32) { self.value = value }
}

/// A host in a ``Fabric``. Valid only in that one.
public struct HostIndex: Hashable, Sendable {
    /// Position in the fabric's list.
    public let value: Int32
    @inlinable
    public init(_ value: Int32) { self.value = value }
}

/// A compiled port. Other records are named by their index; -1: none.
package struct PortRecord: Sendable {
    /// The other end: nothing, an interface of this or another host, or a port of another device.
    package enum Attachment: UInt8, Sendable { case none, local, remote, peer }
    /// Source of the MAC of a port's machine.
    package enum MACSource: UInt8, Sendable {
        /// Configured in the topology, or a router's.
        case configured
        /// Not known yet. The machine is probed for it, and may send from any MAC that isn't another port's.
        case awaited
        /// Learned from a frame of the machine.
        case learned
    }
    /// Whether the port carries one VLAN untagged, or several with tags.
    package enum VLAN: UInt8, Sendable { case access, trunk }
    package static let noVLAN: UInt16 = 0xffff

    package var isRouter: Bool
    /// Whether health checks of pool members are sent from it.
    package var isMonitor = false
    /// Whether an uplink's routing daemon is attached to it.
    package var isDaemon = false
    /// Whether it leads from a router to a host's own stack.
    package var isOutside = false
    package var isHostAttachment = false
    var hasMetadata = false
    /// For an uplink, the port of its daemon; for a daemon's port, the uplink; -1: neither.
    package var companion: Int32 = -1
    package var isEnabled: Bool
    /// Whether mirrors copy packets that leave by it.
    var isMirroredOut = false
    /// Whether its machine's traffic is redirected through services.
    package var hasServiceChain = false
    /// Whether a service is attached to it that traffic of other ports is redirected through.
    package var isServicePort = false
    package var attachment: Attachment
    package var vlanKind: VLAN
    /// The VLAN of an access port, or the native VLAN of a trunk.
    package var vlan: UInt16
    /// Index of its first word in ``Fabric/trunkSets``; -1: the trunk allows all VLANs.
    package var trunkSet: Int32
    package var device: Int32
    package var peer: Int32
    package var host: Int32
    package var tunnelKey: UInt32
    package var addressStart: Int32
    package var addressCount: Int32
    /// Tags of its port groups and security groups, in ``FabricTables/portGroups``.
    package var groupStart: Int32
    package var groupCount: Int32
    /// Chains that filter packets which enter the device by this port, and those which leave by it; -1: none.
    package var inbound: Int32
    package var outbound: Int32
    /// See ``Filters/egress``.
    package var egress: Int32 = -1
    /// Chains of its security groups, for packets that its machine sends and receives; -1: it is in no group.
    package var sentChain: Int32
    package var receivedChain: Int32
    /// Addresses that its machine may send from besides its own, in ``FabricTables/allowed``.
    package var allowedStart: Int32
    package var allowedCount: Int32
    package var mac: MACAddress
    package var macSource = MACSource.configured
    /// DSCP that packets of its machine are marked with; 0xff: they keep theirs.
    package var dscp: UInt8 = 0xff
    /// Largest layer 3 packet that fits the VXLAN behind it, in bytes; 0: no VXLAN, only the tunnels between hosts limit packets.
    package var mtu: Int32 = 0
    /// Whether it is in an Ethernet segment: ports that lead to the same network outside.
    package var isInSegment = false
    /// Whether it has servers in ``FabricTables/dhcpServers``.
    package var relaysDHCP = false
    /// Whether it has servers in ``FabricTables/dnsProxies``.
    package var hasDNSProxy = false
    package var side = PortSide.machine
    /// Whether it is a router's port that is linked to a ``SharedBridge`` of others.
    package var isGuest = false
    /// Whether it has networks in ``FabricTables/granted``.
    package var hasGrants = false
    /// Whether it is a router's port that is linked to another tenant's device, and has no default route.
    package var checksSources = false
    package var tag: Tag
    package var tenant: Tag

    /// Whether packets that leave by it need a decision of their own, for filters, mirrors, services or a segment. Such a port
    /// takes no part in floods under the bridge's key. The ingress host decides for it, and sends under the port's own key.
    package var needsOwnCopy: Bool {
        outbound >= 0 || receivedChain >= 0 || isMirroredOut || hasServiceChain || isServicePort || isInSegment
    }

    /// Content of an unused place.
    package static let none = PortRecord(
        isRouter: false, isEnabled: false, attachment: .none, vlanKind: .access, vlan: 0, trunkSet: -1, device: -1,
        peer: -1, host: -1, tunnelKey: 0, addressStart: -1, addressCount: 0, groupStart: 0, groupCount: 0, inbound: -1,
        outbound: -1, sentChain: -1, receivedChain: -1, allowedStart: 0, allowedCount: 0, mac: .zero, tag: Tag(bits: 0),
        tenant: Tag(bits: 0))
}

/// A compiled bridge.
package struct BridgeRecord: Sendable {
    package var isEnabled: Bool
    /// Whether any port is a trunk or in a VLAN. Otherwise tags are payload.
    package var isVLANAware: Bool
    /// Whether multicast is forwarded only to ports that joined the group.
    package var snoopsMulticast = false
    /// Whether any port is in a security group.
    package var hasGuardedPorts = false
    /// The greatest side among the ports of other hosts that get floods under ``floodKey``.
    package var floodSide = PortSide.machine
    /// The tunnel key under which each other host gets one copy of a flood, however many ports it has there.
    package var floodKey: UInt32
    package var floodPortStart: Int32
    package var floodPortCount: Int32
    package var floodHostStart: Int32
    package var floodHostCount: Int32
    package var inbound: Int32
    package var outbound: Int32
    package var tag: Tag
    package var floodTag: Tag
    package var stationsTag: Tag
}

/// Another host that gets a bridge's floods in one VLAN.
package struct FloodHost: Equatable, Sendable {
    /// Any VLAN but the untagged network, for trunks that allow all.
    package static let anyVLAN: UInt16 = 0xffff
    package var host: Int32
    package var vlan: UInt16
}

/// A compiled router.
package struct RouterRecord: Sendable {
    package var isEnabled: Bool
    package var root4: Int32
    package var root6: Int32
    /// Number of nodes and routes that it occupies in ``FabricTables/routing``.
    var size: Int32
    package var inbound: Int32
    package var outbound: Int32
    /// Index of its compiled translations in ``PolicyTables/translations``; -1: it translates nothing.
    package var translation: Int32
    /// Whether hosts prefer their own uplinks among learned routes of equal cost.
    package var prefersNear = false
    /// Whether an operator has opened link-local addresses beyond its way out.
    package var reachesLinkLocal = false
    /// Whether it has ``FabricTables/exits``.
    package var hasExits = false
    /// The port that leads to the gateways of static routes of equal cost. ``noHops``: there are no such routes.
    /// ``manyHopPorts``: several ports lead to them.
    package var hopPort = RouterRecord.noHops
    package var tag: Tag
    package var routesTag: Tag

    package static let noHops: Int32 = -1
    package static let manyHopPorts: Int32 = -2
}

/// A compiled `HostExit`.
package struct ExitRecord: Sendable {
    package var sources: Prefix
    package var udpPorts: PortRange?
    /// The router's port to that host.
    package var port: Int32
}

/// A host, as this one reaches it.
package struct HostRecord: Sendable {
    package var isReachable: Bool
    /// Largest layer 3 packet that fits all tunnels to it, in bytes.
    package var mtu: Int32
    package var tag: Tag
    package var isDrained: Bool
}

/// The location of an address that the topology declares.
package struct Neighbor: Sendable {
    /// The bridge port that leads to it.
    package var port: Int32
    /// `nil`: its machine hasn't sent a frame yet, or the address is shared.
    package var mac: MACAddress?
    /// The port that has the address, or a router's port that answers for it.
    package var owner: Int32
    /// Whether the port only reserves the address: it is unbound and allows no others, and a machine of its bridge
    /// is allowed exactly this address, as for VRRP.
    package var isShared = false
}
