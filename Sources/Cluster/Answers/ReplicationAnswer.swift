// SPDX-License-Identifier: Apache-2.0

/// Replication status of a node's flow state.
package struct ReplicationAnswer: Codable, Sendable {
    /// Replication to and from another node. All counts cover the node's run time.
    package struct Peer: Codable, Sendable {
        package var name: String
        /// Seconds since the last datagram from the peer. `nil`: none yet.
        package var heardSeconds: Double?
        /// Changes that aren't sent to the peer yet.
        package var backlog: UInt64
        /// Datagrams that the peer hasn't acknowledged yet.
        package var unacknowledged: UInt64
        /// Datagrams from the peer that are missing now.
        package var missing: UInt64
        /// Datagrams with changes sent to the peer.
        package var sent: UInt64
        /// Datagrams with changes received from the peer.
        package var received: UInt64
        /// Datagrams retransmitted at the peer's request.
        package var resent: UInt64
        /// Requests to the peer to retransmit.
        package var asked: UInt64
        /// Table comparisons with the peer, needed after it was unreachable or datagrams were lost for good.
        package var compared: UInt64

        package init(
            name: String, heardSeconds: Double? = nil, backlog: UInt64, unacknowledged: UInt64, missing: UInt64,
            sent: UInt64, received: UInt64, resent: UInt64, asked: UInt64, compared: UInt64
        ) {
            self.name = name
            self.heardSeconds = heardSeconds
            self.backlog = backlog
            self.unacknowledged = unacknowledged
            self.missing = missing
            self.sent = sent
            self.received = received
            self.resent = resent
            self.asked = asked
            self.compared = compared
        }
    }
    /// Rows of one kind, which all nodes should have.
    package struct Kind: Codable, Sendable {
        /// Such as `connection`.
        package var kind: String
        /// Number of rows by the node that created them.
        package var origins: [String: Int]
        /// Checksums of the rows by hash bucket, in hexadecimal. Equal on nodes that have the same rows.
        package var sums: [String]

        package init(kind: String, origins: [String: Int], sums: [String]) {
            self.kind = kind
            self.origins = origins
            self.sums = sums
        }
    }
    /// A key that encrypts flow state between nodes.
    package struct Secret: Codable, Sendable {
        package var number: UInt8
        /// `installed`, `active` or `retiring`.
        package var state: String
        /// SHA-256 of the key.
        package var fingerprint: String
        /// Whether the node has fetched the key.
        package var isHere: Bool

        package init(number: UInt8, state: String, fingerprint: String, isHere: Bool) {
            self.number = number
            self.state = state
            self.fingerprint = fingerprint
            self.isHere = isHere
        }
    }

    package var peers: [Peer]
    package var kinds: [Kind]
    package var secrets: [Secret]
    /// Names and values, in display order.
    package var counters: [[String]]
    /// The reason why the journal isn't written. `nil` if it is.
    package var journalProblem: String?

    package init(peers: [Peer], kinds: [Kind], secrets: [Secret], counters: [[String]], journalProblem: String? = nil) {
        self.peers = peers
        self.kinds = kinds
        self.secrets = secrets
        self.counters = counters
        self.journalProblem = journalProblem
    }
}
