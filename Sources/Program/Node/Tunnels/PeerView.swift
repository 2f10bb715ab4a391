// SPDX-License-Identifier: Apache-2.0

/// A node's answer to another node that has lost a tunnel or its leader.
package struct Standing: Codable, Sendable, Equatable {
    package var hasLeader: Bool
    /// Whether a tunnel to a third host is up. The asker knows best about its own tunnel.
    package var hasTunnel: Bool
    /// Uplinks that announce everything to a peer, by name.
    package var uplinks: Set<String>

    package init(hasLeader: Bool, hasTunnel: Bool, uplinks: Set<String>) {
        self.hasLeader = hasLeader
        self.hasTunnel = hasTunnel
        self.uplinks = uplinks
    }
}

/// The other nodes as one node sees them. Dead tunnels alone don't tell who has failed, so the nodes are also asked
/// over TLS (``PeerMonitor``).
package struct PeerView: Sendable, Equatable {
    /// The best state of all tunnels to a host.
    package enum Tunnel: Sendable, Comparable {
        /// The two hosts have no tunnel zone in common.
        case absent
        case down
        /// Not probed for long enough, or the other node has announced that it stops.
        case unknown
        case up
    }

    /// The result of asking a node.
    package enum Contact: Sendable, Equatable {
        /// It wasn't asked, or may still answer.
        case pending
        case answers(Standing)
        /// Its computer refuses connections, so the node doesn't run and has no routing daemons.
        case stopped
        /// It is without power, or beyond a partition. Nothing tells these two apart.
        case silent
    }

    /// Another node and its host.
    package struct Peer: Sendable, Equatable {
        package var isVoter: Bool
        package var tunnel: Tunnel
        package var contact: Contact

        package init(isVoter: Bool, tunnel: Tunnel, contact: Contact) {
            self.isVoter = isVoter
            self.tunnel = tunnel
            self.contact = contact
        }

        package var standing: Standing? { if case .answers(let standing) = contact { standing } else { nil } }
        /// Whether it gives no sign of life.
        package var isUnheard: Bool { contact == .silent && tunnel != .up }
        /// Whether its node can't be counted on for packets from here.
        package var isLost: Bool {
            tunnel == .down || tunnel == .unknown && (contact == .stopped || contact == .silent)
        }
    }

    package var isVoter: Bool
    package var hasLeader: Bool
    /// By name.
    package var peers: [String: Peer]

    package init(isVoter: Bool = true, hasLeader: Bool = false, peers: [String: Peer] = [:]) {
        self.isVoter = isVoter
        self.hasLeader = hasLeader
        self.peers = peers
    }

    /// Whether this host has tunnels, and none is up.
    package var isIsolated: Bool {
        peers.values.contains { $0.tunnel != .absent } && !peers.values.contains { $0.tunnel == .up }
    }

    /// Whether this host is isolated, and still waits for answers.
    package var isUndecided: Bool { isIsolated && peers.values.contains { $0.contact == .pending } }

    /// Whether the unheard nodes could be the cluster: a majority of the voters, and more than the nodes on this side.
    package var isOutnumbered: Bool {
        let unheard = peers.values.filter(\.isUnheard)
        let voters = peers.values.count(where: \.isVoter) + (isVoter ? 1 : 0)
        let here = 1 + peers.values.count { !$0.isUnheard && $0.contact != .stopped }
        return 2 * unheard.count(where: \.isVoter) > voters && unheard.count > here
    }

    /// Hosts that answer on no tunnel.
    package var dead: Set<String> { names { $0.tunnel == .down } }

    /// Hosts that answer on no tunnel, although their nodes may run.
    package var apart: Set<String> {
        names { $0.tunnel == .down && $0.contact != .stopped && $0.contact != .pending }
    }

    package func names(where isIncluded: (Peer) -> Bool) -> Set<String> {
        Set(peers.filter { isIncluded($0.value) }.keys)
    }
}
