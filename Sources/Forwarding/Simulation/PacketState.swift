// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// What a simulation has found out about its packet so far. Each packet starts with the default values.
struct PacketState {
    /// Index of the current header in the verdict; -1: it has changed since the last output.
    var headerIndex: Int32 = 0
    /// Ports entered by this copy of the packet, and by all copies.
    var portsEntered = 0
    var portsEnteredByAll = 0
    /// The port by which the packet entered the last router that forwarded it; -1: none did. Errors further on are sent from
    /// there.
    var lastRouterPort: Int32 = -1
    /// The exterior port where the packet came in; -1: a device made the packet.
    var ingressPort: Int32 = -1
    /// The side of the port where the packet came in. A service that returns the packet doesn't change it.
    var senderSide = PortSide.unknown
    /// The port whose guard left the packet's addresses unchecked because of its VLAN tag; -1: none.
    var uncheckedPort: Int32 = -1
    /// The sender's egress chain, if the packet is a request.
    var egressChain: Int32 = -1
    /// The packet's relation to its connection at the sender's port, if that has an egress chain.
    var requestClass = ConnectionClass.new
    var isInEgressChain = false
    /// Connections that aren't stored, one bit for each of ``Verdict/connections``: see `Simulator+Vouching.swift`.
    var unvouched: UInt64 = 0
    /// Those of them that are stored after all if the packet reaches a port with their destination.
    var vouchable: UInt64 = 0
    /// Connection of the packet that is quoted, if this one is an ICMP error.
    var quoted: ConnectionTuple?
    /// The pool member that was chosen for the packet.
    var chosenMember: BalanceChoice?
    /// The current router, if it has routes of equal cost whose next hops may be stateful.
    var sharingRouter: Tag?
    /// Whether the packet is a later IPv6 fragment. Its flow key lacks the protocol, so a verdict that read the protocol can't
    /// become a flow.
    var hidesProtocol = false
    /// Whether the last route lookup has left out a route, because its host doesn't answer.
    var hasSkippedRoute = false
    /// Identifier of the ICMP query, or of the one that an ICMP error quotes.
    var queryID: UInt16?
    /// Progress of the translation in the current router.
    var translating = TranslationProgress()
    /// Header and ICMP identifier as the last router received them. Errors quote these, and replies use them.
    var arrivalKey = FlowKey()
    var arrivalID: UInt16?
    /// Connections of the packet that this one replies to, if a device made this one.
    var answered: [ConnectionUse] = []
    /// The used lengths of the simulator's buffers.
    var tagCount = 0
    var traversedCount = 0
    var scratchTop = 0
    /// Mirrors that recorded the packet before it went through a service, so that none records it twice.
    var recorded: [Int32] = []
    /// Whether the packet is sent by a bridge itself to a machine.
    var isFromBridge = false
    /// Whether several copies of the packet are being sent. None of them may then cause an ICMP error.
    var isFlooding = false
    /// See `Simulator+Published.swift`.
    var published: PublishedClient?
    var ruleSteps = 0
    var lostCopies = 0
}
