// SPDX-License-Identifier: Apache-2.0

/// All that was measured in one direction between two hosts.
package struct PathFacts: Codable, Sendable {
    /// The program at the other end that reports which probes arrive.
    package enum Partner: String, Codable, Sendable {
        /// A node or a waiting doctor answered.
        case answers
        /// The node didn't answer this host's node.
        case silent
        /// Nobody could be asked, because this host has no running node and no doctor waits there.
        case absent
        /// A doctor waits there, but for other hosts.
        case unwilling
    }

    /// Name of the other host, or its address.
    package var to: String
    package var address: String
    package var partner = Partner.absent
    /// The reason why the partner is silent.
    package var silence: String?
    package var peerPort: PortTrial?
    package var apiPort: PortTrial?
    /// Whether the node there belongs to another cluster than the expected one.
    package var isOtherCluster = false
    /// Seconds by which the other host's clock is ahead of this one's.
    package var clockAheadSeconds: Double?
    /// UDP to the peer port.
    package var datagrams: Passage?
    package var tunnels: [TunnelFacts] = []

    package init(to: String, address: String) {
        self.to = to
        self.address = address
    }
}

/// An attempt to connect by TCP.
package struct PortTrial: Codable, Sendable, Equatable {
    /// The end of an attempt.
    package enum Outcome: String, Codable, Sendable {
        case open
        /// Nothing listens, or a firewall rejects the connection.
        case refused
        case silent
        /// There is no route, or a router or firewall reported an error.
        case unreachable
    }

    package var port: Int
    package var outcome: Outcome

    package init(port: Int, _ outcome: Outcome) {
        self.port = port
        self.outcome = outcome
    }
}

/// The result of sending probes of one kind.
package struct Passage: Codable, Sendable, Equatable {
    /// The largest probe that arrived unfragmented, bytes of layer 3; 0 if none did.
    package var bytes = 0
    /// The reason why the search wasn't finished. Larger probes than ``bytes`` may pass then.
    package var interruption: String?
    /// The error with which the sender's own kernel refused a probe.
    package var refusal: String?
    /// Whether the sender's own interface is too small for the next larger probe.
    package var isLimitedHere = false
    /// The source with which probes arrived, for IPv4.
    package var source: String?

    package init(bytes: Int = 0) { self.bytes = bytes }

    /// ``bytes``, if the search was finished.
    var measured: Int? { interruption == nil ? bytes : nil }
}

/// One tunnel, in one direction.
package struct TunnelFacts: Codable, Sendable {
    package var isGRE: Bool
    /// The other host's UDP port, if the tunnel is encrypted or about to be.
    package var encryptedPort: UInt16?
    /// `nil`: the usual port of VXLAN.
    package var vxlanPort: UInt16?
    package var zone: String
    /// `nil` if the routes choose it.
    package var local: String?
    package var remote: String
    /// The configured MTU of the underlay, bytes.
    package var mtu: Int
    /// Probes with the tunnel's own headers.
    package var probes: Passage?
    /// ICMP echoes. They need no partner, whose TCP connection a small MTU may stall.
    package var pings: Passage?
    /// Whether the node's BFD session through the tunnel is down.
    package var isDown = false

    package init(isGRE: Bool, zone: String = "default", local: String? = nil, remote: String, mtu: Int) {
        self.isGRE = isGRE
        self.zone = zone
        self.local = local
        self.remote = remote
        self.mtu = mtu
    }
}

/// A node that measured nothing.
package struct Absence: Sendable {
    /// The reason why a node measured nothing.
    package enum Cause: Sendable {
        /// It doesn't answer the node that the command asks.
        case silent(reason: String)
        /// It doesn't answer at its own socket.
        case stopped(reason: String, start: String)
    }

    package var host: String
    package var cause: Cause

    package init(_ host: String, _ cause: Cause) {
        self.host = host
        self.cause = cause
    }
}

/// A problem that a node reports in its status.
package struct NodeProblem: Sendable {
    package var host: String
    package var text: String
    /// `nil` if the node names none.
    package var remedy: String?

    package init(_ host: String, _ text: String, remedy: String? = nil) {
        self.host = host
        self.text = text
        self.remedy = remedy
    }
}

/// All that one run of `selvage doctor` measured.
package struct Examination: Sendable {
    package var hosts: [HostFacts]
    package var absences: [Absence] = []
    /// `nil` if no node was asked for its status.
    package var problems: [NodeProblem]?
    /// Addresses whose doctor this host has waited for in vain.
    package var missedVisitors: [String] = []

    package init(hosts: [HostFacts] = []) { self.hosts = hosts }
}
