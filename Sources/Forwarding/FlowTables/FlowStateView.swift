// SPDX-License-Identifier: Apache-2.0
import Wire

/// Flow state as the simulation reads it. Packet threads call it, so implementations must be quick.
package protocol FlowStateView: AnyObject, Sendable {
    /// The tag of the port where a MAC was last seen on a bridge.
    func port(of mac: MACAddress, vlan: UInt16, bridge: Tag) -> Tag?
    func neighbor(_ address: IPAddress, port: Tag) -> NeighborState
    /// The connection that a packet belongs to in a zone; `nil` if the packet would be the first. TCP flags show whether it begins
    /// another connection on the same ports.
    func connection(_ tuple: ConnectionTuple, zone: Tag, flags: UInt16) -> ConnectionMatch?
    /// Whether two addresses have any connection of a protocol in a zone, in either direction. `pair` has no ports.
    func hasConnections(_ pair: ConnectionTuple, zone: Tag) -> Bool
    /// The translated connection that a packet belongs to in a router.
    func translation(_ tuple: ConnectionTuple, zone: Tag) -> TranslationMatch?
    /// Chooses an external address and port for a new connection. The choice reserves nothing until the connection is learned.
    func source(for request: SourceRequest) -> SourceChoice
    /// Chooses the source port of a new connection whose source address stays; `nil` if none is free.
    func sourcePort(keeping tuple: ConnectionTuple, of original: ConnectionTuple, zone: Tag) -> UInt16?
    func loan(of group: PortLoan.Group) -> PortLoan?
    /// A client's loans that take new connections.
    func openLoans(for request: SourceRequest) -> [PortLoan]
    /// Whether any router has lent a packet's destination port, in a block or a loan.
    func hasLentDestination(_ tuple: ConnectionTuple) -> Bool
    /// The block with a packet's destination port.
    func block(forReply tuple: ConnectionTuple, in router: Tag) -> LentBlock?
    /// Whether a client has a block, even one that takes no new connections.
    func hasBlock(for request: SourceRequest) -> Bool
    /// The block for a client's new connections.
    func openBlock(for request: SourceRequest) -> LentBlock?
    /// Whether the node has to decide each new connection of a block, because that was full lately.
    func isCrowded(_ block: LentBlock) -> Bool
    /// The client's block that an entry's label names.
    func block(withTarget target: UInt32, for request: SourceRequest) -> LentBlock?
    /// Tuple of a packet's first fragment in a router.
    func fragment(_ name: FragmentName, zone: Tag) -> ConnectionTuple?
    /// Number of turns that a pool's rotation has taken on this host, plus a start value that differs by host.
    func turn(of rotation: Tag) -> UInt64
    /// Number of connections that a router redirects to a pool member.
    func connections(to address: IPAddress, port: UInt16, ipProtocol: UInt8, zone: Tag) -> Int
    /// Whether a router has noted connections to a machine's own address.
    func hasDirect(to address: IPAddress, zone: Tag) -> Bool
    /// The member that a client's last connection went to, while the client should return there.
    func member(of client: IPAddress, pool: Tag) -> UInt64?
    /// Health of a pool member; `nil` if it isn't checked.
    func health(of member: UInt64, pool: Tag) -> MemberHealth?
    /// The address that a bridge leased to a machine.
    func address(of client: UInt64, bridge: Tag) -> IPAddress?
    /// The lease of an address.
    func lease(of address: IPAddress, bridge: Tag) -> Lease?
    /// The address that was leased last at a port.
    func leasedAddress(at port: Tag, family: AddressFamily) -> IPAddress?
    /// The port where an address was leased.
    func port(leasing address: IPAddress, bridge: Tag) -> Tag?
    /// Members of a multicast group; for the group of all zeros, its multicast routers.
    func members(of group: IPAddress, vlan: UInt16, bridge: Tag) -> [GroupMember]
    func isMember(_ member: GroupMember) -> Bool
    /// The names for which a port has received an answer. See ``ResolvedName``.
    func names(of answer: ResolvedName.Answer, at port: Tag) -> [String]
    /// Whether a port has resolved any name.
    func hasNames(at port: Tag) -> Bool
    /// Whether packets to a host arrive, as far as is known. Verdicts that depend on it have ``Tag/path(host:)``.
    func canReach(_ host: Tag) -> Bool
    /// Whether the failure of a host that can't be reached is confirmed. Decisions that outlast a brief silence wait for that.
    func hasFailed(_ host: Tag) -> Bool
    /// Whether a host's node is known to be stopped. The host may forward old flows, but takes no new ones. Verdicts that
    /// depend on it have ``Tag/path(host:)``.
    func isStopped(_ host: Tag) -> Bool
    /// Whether it has been stopped for as long as the confirmation of a failure takes.
    func isStoppedForLong(_ host: Tag) -> Bool
    /// The live record of a connection in which a port sends packets with this tuple. See ``Tag/entry(_:sentBy:)``.
    func record(of tuple: ConnectionTuple, sentBy port: Tag) -> (key: EntryKey, value: EntryRecord)?
    /// Whether there are several such records: the connections have collided, and one has yet to get another source port.
    func hasRivalRecords(of tuple: ConnectionTuple, sentBy port: Tag) -> Bool
    /// Whether a SYN that collides at its server has the client tuple of the connection there, and came in by another edge.
    func isReconnect(_ request: ConnectionTuple, to server: Tag, claimant: UInt32) -> Bool
    /// The port that owns the live record of a connection whose packets reach a device with this tuple.
    func owner(of tuple: ConnectionTuple, in device: Tag) -> Tag?
    /// Whether another port owns a live record of the clients with a ``Tag/clients(around:length:of:)``.
    func hasOwners(of clients: Tag, besides owner: Tag) -> Bool
    /// Whether the zone of the port with this tunnel key is closed until it is restored. Verdicts that depend on it have the
    /// port's tag.
    func isRestoring(_ port: UInt32) -> Bool
    /// Whether the node must count each new connection of a tenant, because a quota is near.
    func isCounted(_ tenant: Tag) -> Bool
    /// Whether the datapath's table takes new connections of a tenant.
    func hasRoomForEntries(of tenant: Tag) -> Bool
    /// The limit that keeps this host from storing new state.
    func shortage(for learned: Learned, owner: ConnectionOwner) -> Shortage?
}

/// Defaults for a view that knows nothing.
extension FlowStateView {
    package func connection(_ tuple: ConnectionTuple, zone: Tag, flags: UInt16) -> ConnectionMatch? { nil }
    package func hasConnections(_ pair: ConnectionTuple, zone: Tag) -> Bool { false }
    package func translation(_ tuple: ConnectionTuple, zone: Tag) -> TranslationMatch? { nil }
    package func sourcePort(keeping tuple: ConnectionTuple, of original: ConnectionTuple, zone: Tag) -> UInt16? {
        tuple.sourcePort
    }
    package func source(for request: SourceRequest) -> SourceChoice { .exhausted }
    package func loan(of group: PortLoan.Group) -> PortLoan? { nil }
    package func openLoans(for request: SourceRequest) -> [PortLoan] { [] }
    package func hasLentDestination(_ tuple: ConnectionTuple) -> Bool { false }
    package func block(forReply tuple: ConnectionTuple, in router: Tag) -> LentBlock? { nil }
    package func hasBlock(for request: SourceRequest) -> Bool { false }
    package func isCrowded(_ block: LentBlock) -> Bool { false }
    package func openBlock(for request: SourceRequest) -> LentBlock? { nil }
    package func block(withTarget target: UInt32, for request: SourceRequest) -> LentBlock? { nil }
    package func turn(of pool: Tag) -> UInt64 { 0 }
    package func connections(to address: IPAddress, port: UInt16, ipProtocol: UInt8, zone: Tag) -> Int { 0 }
    package func hasDirect(to address: IPAddress, zone: Tag) -> Bool { false }
    package func member(of client: IPAddress, pool: Tag) -> UInt64? { nil }
    package func health(of member: UInt64, pool: Tag) -> MemberHealth? { nil }
    package func address(of client: UInt64, bridge: Tag) -> IPAddress? { nil }
    package func lease(of address: IPAddress, bridge: Tag) -> Lease? { nil }
    package func leasedAddress(at port: Tag, family: AddressFamily) -> IPAddress? { nil }
    package func port(leasing address: IPAddress, bridge: Tag) -> Tag? { nil }
    package func members(of group: IPAddress, vlan: UInt16, bridge: Tag) -> [GroupMember] { [] }
    package func isMember(_ member: GroupMember) -> Bool { false }
    package func names(of answer: ResolvedName.Answer, at port: Tag) -> [String] { [] }
    package func hasNames(at port: Tag) -> Bool { false }
    package func canReach(_ host: Tag) -> Bool { true }
    package func hasFailed(_ host: Tag) -> Bool { false }
    package func isStopped(_ host: Tag) -> Bool { false }
    package func isStoppedForLong(_ host: Tag) -> Bool { false }
    package func record(of tuple: ConnectionTuple, sentBy port: Tag) -> (key: EntryKey, value: EntryRecord)? { nil }
    package func hasRivalRecords(of tuple: ConnectionTuple, sentBy port: Tag) -> Bool { false }
    package func isReconnect(_ request: ConnectionTuple, to server: Tag, claimant: UInt32) -> Bool { false }
    package func owner(of tuple: ConnectionTuple, in device: Tag) -> Tag? { nil }
    package func hasOwners(of clients: Tag, besides owner: Tag) -> Bool { false }
    package func isRestoring(_ port: UInt32) -> Bool { false }
    package func isCounted(_ tenant: Tag) -> Bool { false }
    package func hasRoomForEntries(of tenant: Tag) -> Bool { true }
    package func shortage(for learned: Learned, owner: ConnectionOwner) -> Shortage? { nil }
    package func fragment(_ name: FragmentName, zone: Tag) -> ConnectionTuple? { nil }
}

/// Knowledge about a neighbor of a router's port.
package enum NeighborState: Sendable, Equatable {
    /// Nothing is known: send a request.
    case unknown
    case at(MACAddress)
    /// The neighbor didn't answer a request.
    case unreachable
}
