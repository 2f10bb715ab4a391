// SPDX-License-Identifier: Apache-2.0
import Agent
import Gateway
import Topology
import Wire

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
}

extension UplinkAnswer {
    @available(*, noasync)
    package static func all(_ agent: Agent, daemons: [String: DaemonStatus]) -> [UplinkAnswer] {
        var daemons = daemons
        let topology = agent.topology
        for binding in agent.bindings() where topology.ports[binding.port]?.uplink != nil {
            guard let problem = binding.problem else { continue }
            daemons["\(binding.port)", default: DaemonStatus(failure: problem)].problem = problem
        }
        return daemons.sorted { $0.key < $1.key }.map { port, daemon in
            let peers = daemon.peers.map { peer in
                Peer(
                    address: peer.address, system: peer.system, state: peer.state,
                    sinceMilliseconds: peer.since.map { UInt64(max(0, $0)) * 1000 }, received: peer.received,
                    accepted: peer.accepted, announced: peer.announced, liveness: peer.liveness, problem: peer.problem)
            }
            return UplinkAnswer(
                port: port, isRunning: daemon.isRunning, failures: daemon.failures,
                routes: daemon.routes ?? peers.map(\.accepted).reduce(0, +),
                announced: daemon.announced.map(\.description), withheld: daemon.withheld,
                problem: daemon.problem, peers: peers)
        }
    }
}
