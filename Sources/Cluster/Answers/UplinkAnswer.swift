// SPDX-License-Identifier: Apache-2.0

/// Status of a routing daemon on a node's host.
package struct UplinkAnswer: Codable, Sendable, Equatable {
    /// Value of `port` for the host's EVPN daemon.
    package static let evpn = "evpn"
    /// Value of `port` for the daemon of the host's underlay.
    package static let underlay = "underlay"

    /// A BGP session with an external router.
    package struct Peer: Codable, Sendable, Equatable {
        package var address: String
        /// Autonomous system number.
        package var system: UInt32
        /// `true` if the session carries IPv4 and IPv6 routes. Otherwise it carries those of its address's family.
        package var bothFamilies: Bool?
        /// `established`, or an earlier state of the session.
        package var state: String
        /// Time of the last state change by the node's clock, in milliseconds since the Unix epoch.
        package var sinceMilliseconds: UInt64?
        /// Routes received from the peer.
        package var received: Int
        /// Received routes that passed the filters.
        package var accepted: Int
        /// Routes announced to the peer.
        package var announced: Int
        /// BFD state, `up` or `down`. `nil` without BFD.
        package var liveness: String?
        /// The reason why the session isn't established, or why it ended last.
        package var problem: String?

        package init(
            address: String, system: UInt32, bothFamilies: Bool? = nil, state: String, sinceMilliseconds: UInt64? = nil,
            received: Int,
            accepted: Int, announced: Int, liveness: String? = nil, problem: String? = nil
        ) {
            self.address = address
            self.system = system
            self.bothFamilies = bothFamilies
            self.state = state
            self.sinceMilliseconds = sinceMilliseconds
            self.received = received
            self.accepted = accepted
            self.announced = announced
            self.liveness = liveness
            self.problem = problem
        }
    }

    /// The uplink's port, or ``evpn`` or ``underlay``.
    package var port: String
    package var isRunning: Bool
    /// Number of times that the daemon ended unexpectedly.
    package var failures: Int
    /// Destinations learned from the peers.
    package var routes: Int
    package var announced: [String]
    /// Why networks aren't announced, or only as a last resort.
    package var withheld: String?
    package var problem: String?
    package var peers: [Peer]

    package init(
        port: String, isRunning: Bool, failures: Int, routes: Int, announced: [String], withheld: String? = nil,
        problem: String? = nil, peers: [Peer]
    ) {
        self.port = port
        self.isRunning = isRunning
        self.failures = failures
        self.routes = routes
        self.announced = announced
        self.withheld = withheld
        self.problem = problem
        self.peers = peers
    }
}
