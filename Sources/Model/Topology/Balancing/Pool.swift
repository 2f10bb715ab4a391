// SPDX-License-Identifier: Apache-2.0
import Wire

/// Servers that share the connections to routers' virtual addresses; see ``VirtualAddress``.
package struct Pool: Sendable, Equatable {
    /// Selects the member for a new connection.
    package enum Algorithm: String, Sendable, CaseIterable {
        /// Weighted round robin, independent on each host.
        case roundRobin = "round-robin"
        /// Fewest connections per weight. Pools of more than four members compare a sample of four.
        case leastConnections = "least-connections"
        /// Hashes the client's address. Removing a member moves only its own clients.
        case sourceHash = "source-hash"
        /// Consistent hash of the connection (Maglev, Eisenbud et al., NSDI 2016). Removing a member moves few
        /// connections, and a host without the connection's state selects the same member.
        case maglev
    }

    /// Whether connections go to members on the host where they enter the virtual network.
    package enum Locality: String, Sendable, CaseIterable {
        case any
        /// Other members get connections only while no local one does.
        case prefer
        case require
    }

    /// Unique among the tenant's pools.
    package var path: DevicePath
    package var ownership = Ownership()
    package var algorithm = Algorithm.roundRobin
    package var locality = Locality.any
    /// The availability zone of each host, for ``PoolMember/forZones``. Unrelated to tunnel zones.
    package var hostZones: [String: String] = [:]
    /// Seconds that a client sticks to its member after its last new connection; `nil` balances each connection.
    package var persistence: UInt32?
    package var members: [PoolMember] = []
    /// `nil`: no checks; members in state `up` count as healthy.
    package var monitor: HealthMonitor?
    /// The states that the last `apply` configured, by ``PoolMember/name``. See ``RunningState``.
    package var appliedStates: [String: PoolMember.State] = [:]

    package static let membersPerPool = 1024
    /// The first command format with members that hosts or availability zones prefer.
    package static let preferencesFormat: UInt8 = 16
    /// The longest ``persistence``, in seconds: a day.
    package static let longestPersistence: UInt32 = 86_400

    package init(path: DevicePath) { self.path = path }
}

/// A server of a pool.
package struct PoolMember: Sendable, Hashable {
    /// The administrative state of a member.
    package enum State: String, Sendable, CaseIterable {
        case up
        /// Keeps its connections, and accepts new ones only from sticky clients (``Pool/persistence``).
        case drain
        /// Keeps its connections and accepts no new ones.
        case down
    }

    /// Unspecified in a member that selects workloads.
    package var address: IPAddress
    /// Selectors in place of an address: a `bridge/port`, a DNS name of ports, or a security group. See ``Topology/resolved(on:leases:)``.
    package var workload: String?
    package var alias: String?
    package var group: String?
    /// Not stored: the port that a selector found, and whether the member is on the host that forwards.
    package var selected: PortPath?
    package var isLocal = false
    /// The member's host for ``Pool/locality``, in place of that of its port.
    package var host: String?
    /// The ingress hosts that prefer this member, by name and by ``Pool/hostZones``. A host tries the members that name it,
    /// then those that name its zone, and then all.
    package var forHosts: Set<String> = []
    package var forZones: Set<String> = []
    package var isLeaving = false
    /// `nil` keeps the packet's destination port.
    package var port: UInt16?
    /// Relative share, 0 to ``largestWeight``. 0: no new connections.
    package var weight: UInt16 = 1
    package var state = State.up

    package static let largestWeight = 256

    package init(_ address: IPAddress, port: UInt16? = nil, weight: UInt16 = 1, state: State = .up) {
        self.address = address
        self.port = port
        self.weight = weight
        self.state = state
    }

    /// - Parameter name: the host that the topology was resolved for.
    package func isLocal(on name: String) -> Bool { host.map { $0 == name } ?? isLocal }
}

/// A VIP: a router's address and ports that a pool serves. The destination is translated to the member's. The source is
/// kept unless replies would bypass the router.
package struct VirtualAddress: Sendable, Hashable {
    /// Names it in its router.
    package var id: String
    /// The router answers for this address in its networks, and replies to echo requests.
    package var address: IPAddress
    /// TCP, UDP or SCTP.
    package var ipProtocol: UInt8
    package var ports: Set<PortRange>
    /// The pool of the router's tenant that serves them.
    package var pool: String

    /// Limit per router.
    package static let perRouter = 1024
    /// Maximum port ranges per VIP.
    package static let rangesPerAddress = 64

    package init(
        id: String, _ address: IPAddress, ipProtocol: UInt8 = IPProtocol.tcp, ports: Set<PortRange>, pool: String
    ) {
        self.id = id
        self.address = address
        self.ipProtocol = ipProtocol
        self.ports = ports
        self.pool = pool
    }
}
