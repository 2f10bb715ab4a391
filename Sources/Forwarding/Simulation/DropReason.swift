// SPDX-License-Identifier: Apache-2.0

/// The reason why a packet is dropped.
package enum DropReason: String, Sendable, CaseIterable {
    case portDisabled = "port disabled"
    case bridgeDisabled = "bridge disabled"
    case routerDisabled = "router disabled"
    /// A port on the path has neither interface nor peer.
    case unplugged = "port not attached"
    /// This host and the port's host share no tunnel zone.
    case noTunnel = "no tunnel to the port's host"
    /// The Ethernet source is a group address or zero.
    case badSource = "source MAC not of one station"
    /// The port doesn't carry the frame's VLAN.
    case vlanNotAllowed = "VLAN not allowed on port"
    /// The destination is behind the port that the frame came from.
    case sameSegment = "destination on the port it came from"
    /// Another port of the Ethernet segment is active.
    case standby = "another port of its segment carries"
    /// A frame of this network came back from the network outside.
    case reflected = "a frame of our own that came back from outside"
    /// No port of the destination's Ethernet segment works.
    case noCarrier = "no port of its segment works"
    /// A flood found no other port.
    case nobodyElse = "no other port in the network"
    case nobodyJoined = "nobody joined the group"
    case notForRouter = "not the router's MAC"
    /// Routers accept only IPv4, IPv6 and ARP.
    case notIP = "not IP"
    /// The IP header is malformed or truncated.
    case malformed = "malformed IP header"
    /// A source address that packets must not have (RFC 1812 section 5.3.7, RFC 4291 section 2.5).
    case martian = "impossible source address"
    /// A destination address that packets must not have (RFC 1812 section 5.3.7, RFC 4291 section 2.5).
    case martianDestination = "impossible destination address"
    /// Routers don't forward multicast and broadcast.
    case multicast = "multicast not routed"
    /// Routers don't forward link-local addresses (RFC 3927, 4007).
    case linkLocal = "link-local not routed"
    /// The destination is the broadcast address of a network (RFC 2644).
    case directedBroadcast = "directed broadcast"
    case noRoute = "no route"
    case blackhole = "blackhole route"
    case rejected = "reject route"
    case ttlExceeded = "TTL exceeded"
    /// The neighbor doesn't answer ARP or ND requests.
    case neighborUnreachable = "neighbor unreachable"
    /// The packet exceeds the path MTU and must not be fragmented.
    case tooBig = "larger than the path MTU"
    /// No port and no bridge has the tunnel key.
    case unknownKey = "unknown tunnel key"
    /// The port that the tunnel key names is bound to another host.
    case notHere = "port not on this host"
    case filtered = "dropped by a rule"
    /// Dropped by a rule that also notifies the sender.
    case filterRejected = "rejected by a rule"
    case clientNotAllowed = "source is not among the VIP's clients"
    /// A machine in a security group sent from a MAC that isn't its port's.
    case spoofedMAC = "source MAC not the port's"
    /// A machine in a security group sent from an address that isn't its port's.
    case spoofedAddress = "source address not the port's"
    /// A machine in a security group acts as a DHCP server or router.
    case rogueServer = "machine plays DHCP server or router"
    /// Tags or extension headers hide what the source checks have to read.
    case hiddenHeader = "headers that hide the packet's source or protocol"
    /// A packet would leave the virtual network with a host's tunnel address as its source.
    case hostSource = "source address is a host's tunnel address"
    /// A packet would leave the virtual network as a tunnel packet for a host.
    case hostTunnel = "addressed to a host's tunnel port"
    /// A packet crosses a link between tenants with a source that belongs to somebody else on the other side.
    case foreignSource = "source address is another's beyond the link"
    /// No member of the virtual address's pool accepts connections.
    case noMember = "no member of the pool takes connections"
    /// The server of a TCP connection was removed from its pool or rule.
    case serverRemoved = "the connection's server was removed"
    /// Somebody ended the connection by command.
    case connectionEnded = "connection was ended by command"
    /// The bridge has no free address for the machine, or leases none.
    case noLease = "no address to give"
    /// A router's port refused to relay a message of DHCP. The trace has the details.
    case notRelayed = "DHCP message not relayed"
    /// No source port is left for the translation, or this host has no block of ports yet.
    case portsExhausted = "no port left to translate to"
    /// This host has just started. Other hosts may know the packet's connection or lease.
    case notCaughtUp = "connection unknown to a host that has just started"
    /// Translation works only for protocols with ports and for ICMP queries. Connections of others can't be distinguished.
    case notTranslatable = "protocol has no ports to translate"
    /// A packet that can't begin a connection, such as a reset or a reply, belongs to no translated connection.
    case noTranslation = "part of no translated connection"
    /// The packet's first fragment hasn't been seen.
    case fragmentUnknown = "fragment before its first"
    /// The table of connections or leases is full.
    case noRoom = "no room for another connection"
    /// A service that the packet has to pass is down.
    case serviceDown = "service down"
    /// The packet has a VLAN tag already, so it can't carry a service's tag.
    case serviceTag = "has a VLAN tag on its way to a service"
    /// Several ports share the service, and the packet could belong to any of them when it returns.
    case serviceShared = "can't be told apart behind a service that ports share"
    /// The packet returned from a service, but belongs to no redirected traffic.
    case serviceUnknown = "of no traffic that goes through the service"
    /// The packet entered more ports than ``SimulationLimits`` allow, which means a loop.
    case loop = "too many devices: a loop"
    /// See ``SimulationLimits/ruleSteps``.
    case tooManyRules = "too many rules to evaluate"
    /// The router or bridge processed the packet itself.
    case consumed = "consumed"
}
