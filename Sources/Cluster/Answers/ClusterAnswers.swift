// SPDX-License-Identifier: Apache-2.0
import Topology

/// Result of finishing an upgrade.
package struct UpgradeAnswer: Codable, Sendable {
    /// The newest command format that the cluster now logs.
    package var format: Int
    /// Version of the responding node.
    package var version: String
    /// Whether the upgrade had been finished before.
    package var wasFinished: Bool

    package init(format: Int, version: String, wasFinished: Bool) {
        self.format = format
        self.version = version
        self.wasFinished = wasFinished
    }
}

/// Request for a join token.
package struct TokenRequest: Codable, Sendable {
    /// Seconds until the token expires, 60 to 604,800; 3,600 by default.
    package var seconds: Int?
    /// Role of the new node: `voter` or `learner`. By default a voter while there are few voters.
    package var role: String?
    /// How many nodes may join; 1 by default.
    package var uses: UInt16?

    package init(seconds: Int?, role: String?, uses: UInt16? = nil) {
        self.uses = uses
        self.seconds = seconds
        self.role = role
    }
}

/// A join token.
package struct TokenAnswer: Codable, Sendable {
    /// Public name of the token, not secret.
    package var id: String
    /// The text to pass to the new node. Only in the response that creates the token.
    package var token: String?
    /// Expiry, RFC 3339.
    package var expires: String
    /// `voter`, `learner` or `auto`.
    package var role: String
    /// The first node that joined with the token.
    package var usedBy: String?
    /// How many nodes may join in total.
    package var uses: UInt16
    /// All nodes that joined with the token.
    package var nodes: [String]

    package init(id: String, token: String?, expires: String, role: String, uses: UInt16, nodes: [String]) {
        self.id = id
        self.token = token
        self.expires = expires
        self.role = role
        self.uses = uses
        self.nodes = nodes
        usedBy = nodes.first
    }
}

/// Request of a node to join.
package struct JoinRequest: Codable, Sendable {
    package var token: String
    /// The token's secret in hexadecimal.
    package var secret: String
    /// The node's id in hexadecimal.
    package var node: String
    package var name: String
    /// Address for other nodes, as `address:port`.
    package var peerAddress: String
    /// Address of the HTTP API, as `address:port`.
    package var apiAddress: String
    /// The node's tunnel address in the zone `default`, if it has one.
    package var tunnelAddress: String?
    /// Version of the node's program.
    package var version: String
    /// Certificate signing request, PEM.
    package var certificateRequest: String

    package init(
        token: String, secret: String, node: String, name: String, peerAddress: String, apiAddress: String,
        tunnelAddress: String?, version: String, certificateRequest: String
    ) {
        self.token = token
        self.secret = secret
        self.node = node
        self.name = name
        self.peerAddress = peerAddress
        self.apiAddress = apiAddress
        self.tunnelAddress = tunnelAddress
        self.version = version
        self.certificateRequest = certificateRequest
    }
}

/// Response to a node that has joined.
package struct JoinAnswer: Codable, Sendable {
    package var cluster: String
    /// The node's certificate, PEM.
    package var certificate: String
    /// Certificates of the authorities to trust, PEM.
    package var authorities: String
    package var role: String
    /// Peer addresses of the other nodes by id.
    package var peers: [String: String]
    package var encryptedZones: EncryptedZones?
    /// The MTU of the zone `default`, if the zone exists.
    package var underlayMTU: Int?
    /// Only if it is restrictive.
    package var roster: Roster?

    package init(
        cluster: String, certificate: String, authorities: String, role: String, peers: [String: String],
        encryptedZones: EncryptedZones?, underlayMTU: Int?, roster: Roster?
    ) {
        self.roster = roster
        self.underlayMTU = underlayMTU
        self.encryptedZones = encryptedZones
        self.cluster = cluster
        self.certificate = certificate
        self.authorities = authorities
        self.role = role
        self.peers = peers
    }
}

/// A node's side of a test of the port for encrypted tunnels.
package struct ProbeAnswer: Codable, Sendable {
    package var host: String
    /// Its tunnel address in the zone `default`.
    package var address: String
    package var peerPort: Int
    /// Whether a probe from the caller has arrived; `nil` if the node can't listen for probes.
    package var hasHeard: Bool?
    /// Whether it could send a probe.
    package var hasSent: Bool

    package init(host: String, address: String, peerPort: Int, hasHeard: Bool?, hasSent: Bool) {
        (self.host, self.address, self.peerPort) = (host, address, peerPort)
        (self.hasHeard, self.hasSent) = (hasHeard, hasSent)
    }
}

/// The cluster's certificate authorities. Public information.
package struct AuthoritiesAnswer: Codable, Sendable {
    package var cluster: String
    package var authorities: [Authority]

    /// A certificate authority.
    package struct Authority: Codable, Sendable {
        /// SHA-256 of the certificate in hexadecimal.
        package var fingerprint: String
        /// `trusted`, `active` or `retiring`.
        package var state: String
        /// Expiry, RFC 3339.
        package var expires: String
        /// PEM.
        package var certificate: String
        /// Whether nodes refuse what a former voter signs with its key.
        package var requiresRecords: Bool

        package init(
            fingerprint: String, state: String, expires: String, certificate: String, requiresRecords: Bool
        ) {
            self.requiresRecords = requiresRecords
            self.fingerprint = fingerprint
            self.state = state
            self.expires = expires
            self.certificate = certificate
        }
    }

    package init(cluster: String, authorities: [Authority]) {
        self.cluster = cluster
        self.authorities = authorities
    }
}

/// Request for a client certificate.
package struct ClientCertificateRequest: Codable, Sendable {
    package var name: String
    /// `viewer`, `tenant:NAME` or `operator`.
    package var role: String
    /// Days until the certificate expires, 1 to 825; 365 by default.
    package var days: Int?
    /// Certificate signing request, PEM.
    package var certificateRequest: String

    package init(name: String, role: String, days: Int?, certificateRequest: String) {
        self.name = name
        self.role = role
        self.days = days
        self.certificateRequest = certificateRequest
    }
}

/// A new client certificate.
package struct ClientCertificateAnswer: Codable, Sendable {
    /// PEM.
    package var certificate: String
    /// Certificates of the authorities to trust, PEM.
    package var authorities: String
    /// Hexadecimal.
    package var serial: String

    package init(certificate: String, authorities: String, serial: String) {
        self.certificate = certificate
        self.authorities = authorities
        self.serial = serial
    }
}

/// The cluster's record of a client's certificate. Times are by RFC 3339.
package struct ClientAnswer: Codable, Sendable {
    /// Hexadecimal.
    package var serial: String
    /// `nil` if the certificate had no record, and was revoked by its serial.
    package var name: String?
    package var role: String?
    package var expires: String
    package var issued: String?
    package var issuedBy: String?
    package var revoked: String?
    package var revokedBy: String?

    package init(
        serial: String, name: String? = nil, role: String? = nil, expires: String, issued: String? = nil,
        issuedBy: String? = nil, revoked: String? = nil, revokedBy: String? = nil
    ) {
        self.serial = serial
        self.name = name
        self.role = role
        self.expires = expires
        self.issued = issued
        self.issuedBy = issuedBy
        self.revoked = revoked
        self.revokedBy = revokedBy
    }
}

/// Request to revoke a client's certificate. It has one of the two fields.
package struct RevocationRequest: Codable, Sendable {
    /// Hexadecimal.
    package var serial: String?
    /// PEM.
    package var certificate: String?

    package init(serial: String? = nil, certificate: String? = nil) {
        self.serial = serial
        self.certificate = certificate
    }
}

/// A secret that a node knows.
package struct SecretAnswer: Codable, Sendable, Equatable {
    /// Its description.
    package var secret: String
    /// The command or step that replaces it.
    package var remedy: String

    package init(_ secret: String, remedy: String) {
        self.secret = secret
        self.remedy = remedy
    }
}

/// The credentials that were revoked for a removed node.
package struct RevokedCredentials: Codable, Sendable {
    package var keys: [String]
    package var certificates: [String]
    package var tokens: [String]

    package init(keys: [String], certificates: [String], tokens: [String]) {
        (self.keys, self.certificates, self.tokens) = (keys, certificates, tokens)
    }
}

/// Request for an API key.
package struct KeyRequest: Codable, Sendable {
    package var name: String
    /// `viewer`, `tenant:NAME` or `operator`.
    package var role: String
    /// Days until the key expires. `nil`: never.
    package var days: Int?

    package init(name: String, role: String, days: Int?) {
        self.name = name
        self.role = role
        self.days = days
    }
}

/// An API key.
package struct KeyAnswer: Codable, Sendable {
    package var name: String
    package var role: String
    /// RFC 3339.
    package var created: String
    /// The caller that created it. `nil` if it is older than command format 5.
    package var createdBy: String?
    /// RFC 3339, exact to ten minutes.
    package var lastUsed: String?
    /// Expiry, RFC 3339. `nil`: never.
    package var expires: String?
    /// The lifetime that it was created with.
    package var days: Int?
    /// The value for `Authorization: Bearer`. Only in the response that creates the key.
    package var key: String?
    /// Whether a key of this name existed, whose secret is invalid now. Only in that response too.
    package var replaced: Bool?
    /// The token for `selvage remote add`. The command adds it to its output; nodes never send it.
    package var token: String?

    package init(
        name: String, role: String, created: String, createdBy: String? = nil, lastUsed: String? = nil,
        expires: String? = nil, key: String? = nil, replaced: Bool? = nil
    ) {
        self.name = name
        self.role = role
        self.created = created
        self.createdBy = createdBy
        self.lastUsed = lastUsed
        self.expires = expires
        self.key = key
        self.replaced = replaced
    }
}
