// SPDX-License-Identifier: Apache-2.0
import Consensus
import Fields
import Topology
import Wire

/// Identity of the cluster.
package struct ClusterRecord: Sendable, Equatable {
    /// Permanent identifier: 32 random hexadecimal digits.
    package var id: String
    /// Name for display.
    package var name: String

    package init(id: String, name: String) {
        self.id = id
        self.name = name
    }
}

/// A node of the cluster.
package struct NodeRecord: Sendable, Equatable {
    /// A node's part in Raft.
    package enum Role: UInt8, Sendable, CaseIterable {
        case voter = 1
        case learner = 2

        package var word: String { self == .voter ? "voter" : "learner" }
    }

    /// Also the node's member id in Raft.
    package var id: NodeID
    /// Name of the node's host.
    package var name: String
    /// The intended role. The leader changes the Raft members to match.
    package var role: Role
    /// Address for other nodes, as `address:port`.
    package var peerAddress: String
    /// Address of the HTTP API, as `address:port`.
    package var apiAddress: String
    /// Version of the program that the node runs.
    package var version: String
    /// The newest command format that the node supports.
    package var format: UInt8
    /// Number of times that the node has started. A lower number than the recorded one means a copied or restored disk.
    package var epoch: UInt64
    /// Seconds since the Unix epoch.
    package var joined: Int64
    package var certificate: CertificateRecord

    package init(
        id: NodeID, name: String, role: Role, peerAddress: String, apiAddress: String, version: String,
        format: UInt8 = Transaction.format, epoch: UInt64 = 0, joined: Int64 = 0,
        certificate: CertificateRecord = CertificateRecord()
    ) {
        self.id = id
        self.name = name
        self.role = role
        self.peerAddress = peerAddress
        self.apiAddress = apiAddress
        self.version = version
        self.format = format
        self.epoch = epoch
        self.joined = joined
        self.certificate = certificate
    }
}

/// A node's current certificate.
package struct CertificateRecord: Sendable, Equatable {
    /// Hexadecimal.
    package var serial = ""
    /// Fingerprint of the authority that signed it, in hexadecimal.
    package var authority = ""
    /// Expiry, in seconds since the Unix epoch.
    package var notAfter: Int64 = 0

    package init() {}

    package init(serial: String, authority: String, notAfter: Int64) {
        self.serial = serial
        self.authority = authority
        self.notAfter = notAfter
    }
}

/// A node that was removed. Its id is never used again.
package struct RemovedNode: Sendable, Equatable {
    package var id: NodeID
    package var name: String
    /// Time of removal, in seconds since the Unix epoch.
    package var at: Int64
}

/// Permission for a limited number of nodes to join.
package struct JoinToken: Sendable, Equatable {
    /// Public name of the token, not secret.
    package var id: String
    /// SHA-256 of the secret.
    package var secretHash: [UInt8]
    /// Expiry, in seconds since the Unix epoch.
    package var expires: Int64
    /// Role of the new node. `nil`: voter while there are few voters (``ClusterState/automaticVoters``), otherwise learner.
    package var role: NodeRecord.Role?
    /// How many nodes may join. More than one needs ``Transaction/reusableTokenFormat``.
    package var uses: UInt16
    /// The nodes that have joined, in order.
    package var usedBy: [NodeID] = []
    /// See ``Transaction/Operation/noteIssuers(_:_:)``.
    package internal(set) var issuers: [NodeID] = []

    package static let maxUses: UInt16 = 1000

    package var isReusable: Bool { uses > 1 }
    package var isExhausted: Bool { usedBy.count >= uses }

    /// Creates an unused token.
    package init(id: String, secretHash: [UInt8], expires: Int64, role: NodeRecord.Role?, uses: UInt16 = 1) {
        self.uses = uses
        self.id = id
        self.secretHash = secretHash
        self.expires = expires
        self.role = role
    }
}

/// A certificate authority of the cluster. Its private key is never replicated through the log: voters keep it in files.
package struct AuthorityRecord: Sendable, Equatable {
    /// Stages of an authority's rotation, in order.
    package enum State: UInt8, Sendable {
        /// Nodes accept its certificates, but it doesn't sign yet. Every node must trust it first, even one that is down now.
        case trusted = 1
        case active = 2
        /// It has stopped signing. Its certificates are accepted until all nodes have new ones.
        case retiring = 3

        package var word: String {
            switch self {
            case .trusted: "trusted"
            case .active: "active"
            case .retiring: "retiring"
            }
        }
    }

    /// SHA-256 of the certificate, in hexadecimal.
    package var fingerprint: String
    /// In PEM format.
    package var certificate: String
    package var state: State
    /// Expiry, in seconds since the Unix epoch. Earlier than the certificate's own if a rotation is set for that time.
    package var notAfter: Int64
    /// See ``Transaction/Operation/requireRecords(authority:)``.
    package internal(set) var requiresRecords = false

    package init(fingerprint: String, certificate: String, state: State, notAfter: Int64) {
        self.fingerprint = fingerprint
        self.certificate = certificate
        self.state = state
        self.notAfter = notAfter
    }
}

/// A secret key that encrypts flow state between nodes. The log holds only its fingerprint: nodes fetch the secret from
/// each other over TLS connections that only members have.
package struct StateKeyRecord: Sendable, Equatable {
    /// Stages of a key's rotation, in order.
    package enum State: UInt8, Sendable {
        /// Nodes fetch it, but don't encrypt with it yet.
        case installed = 1
        /// Nodes encrypt with it.
        case active = 2
        /// It only decrypts earlier datagrams.
        case retiring = 3

        package var word: String {
            switch self {
            case .installed: "installed"
            case .active: "active"
            case .retiring: "retiring"
            }
        }
    }

    /// Key number in datagrams, 1 to 255.
    package var number: UInt8
    /// SHA-256 of the secret, in hexadecimal.
    package var fingerprint: String
    package var state: State
    /// Time of the last state change, in seconds since the Unix epoch.
    package var since: Int64

    package init(number: UInt8, fingerprint: String, state: State, since: Int64) {
        self.number = number
        self.fingerprint = fingerprint
        self.state = state
        self.since = since
    }
}

/// A program's credential for the HTTP API.
package struct AccessKey: Sendable, Equatable {
    package var name: String
    package var role: AccessRole
    /// SHA-256 of the secret.
    package var secretHash: [UInt8]
    /// Seconds since the Unix epoch.
    package var created: Int64
    /// Expiry, in seconds since the Unix epoch; 0 if it never expires.
    package var expires: Int64
    /// The caller of the command that created it. The cluster sets it, from command format 5 on.
    package internal(set) var createdBy: String?
    /// A recent use, seconds since the Unix epoch. Nodes note one in ten minutes.
    package internal(set) var lastUsed: Int64?
    /// See ``Transaction/Operation/noteIssuers(_:_:)``.
    package internal(set) var issuers: [NodeID] = []

    package init(name: String, role: AccessRole, secretHash: [UInt8], created: Int64, expires: Int64) {
        self.name = name
        self.role = role
        self.secretHash = secretHash
        self.created = created
        self.expires = expires
    }
}

/// Permissions of an API client.
package enum AccessRole: Sendable, Hashable, CustomStringConvertible {
    case viewer
    /// Reads and changes the objects of one tenant.
    case tenant(String)
    case `operator`

    /// Such as `viewer`, `tenant:acme` or `operator`.
    package var description: String {
        switch self {
        case .viewer: "viewer"
        case .tenant(let name): "tenant:\(name)"
        case .operator: "operator"
        }
    }

    /// Parses `viewer`, `tenant:NAME` or `operator`.
    package init?(_ text: String) {
        switch text {
        case "viewer": self = .viewer
        case "operator": self = .operator
        default:
            guard text.hasPrefix("tenant:"), isValidName(text.dropFirst(7)) else { return nil }
            self = .tenant(String(text.dropFirst(7)))
        }
    }
}

/// Blocks of a pool, such as port ranges, that belong to a node until it releases them.
package struct BlockLease: Sendable, Equatable {
    package var owner: NodeID
    /// Block numbers in ascending order.
    package var blocks: [UInt32]
}
