// SPDX-License-Identifier: Apache-2.0
import Consensus
import TLS

/// The node and the cluster that a certificate names.
package struct PeerIdentity: Sendable, Equatable {
    package var cluster: String
    package var node: NodeID

    package init(cluster: String, node: NodeID) {
        self.cluster = cluster
        self.node = node
    }

    /// The URI in the certificate: `selvage://CLUSTER/node/ID`.
    package var uri: String { "selvage://\(cluster)/node/\(node)" }

    /// Reads the identity from a certificate; `nil` if the certificate isn't a node's.
    package init?(_ certificate: Certificate) {
        for uri in certificate.uris {
            guard uri.hasPrefix("selvage://") else { continue }
            let parts = uri.dropFirst(10).split(separator: "/", omittingEmptySubsequences: false)
            guard parts.count == 3, parts[1] == "node", let id = UInt64(parts[2], radix: 16), id != 0 else { continue }
            self.init(cluster: String(parts[0]), node: NodeID(id))
            return
        }
        return nil
    }
}

/// The facts of a verified certificate that decide how long it counts. A connection keeps them, because the handshake
/// checks a certificate only once.
package struct CertificateValidity: Sendable, Equatable {
    /// Hexadecimal.
    package var serial: String
    /// Fingerprint of the authority that signed it, in hexadecimal.
    package var authority: String
    /// Expiry, in seconds since the Unix epoch.
    package var notAfter: Int64

    package init(serial: String, authority: String, notAfter: Int64) {
        self.serial = serial
        self.authority = authority
        self.notAfter = notAfter
    }

    package init(_ certificate: Certificate, signedBy authority: Certificate?) {
        self.init(
            serial: certificate.serial, authority: authority.map { hexadecimal($0.fingerprint) } ?? "",
            notAfter: certificate.notAfter)
    }
}

/// The TLS contexts of a node. They are replaced when certificates change.
package struct PeerCredentials: Sendable {
    /// For outgoing connections.
    package var client: TLSContext
    /// For incoming connections.
    package var server: TLSContext
    /// Fingerprints of the trusted authorities, in hexadecimal.
    private let fingerprints: Set<String>

    /// Whether a handshake would still accept a certificate.
    func accepts(_ certificate: CertificateValidity, now: Int64) -> Bool {
        certificate.notAfter >= now && fingerprints.contains(certificate.authority)
    }

    /// Creates the contexts from the node's own certificate and the trusted authorities.
    package init(certificate: Certificate, key: PrivateKey, authorities: [Certificate]) throws(TLSError) {
        fingerprints = Set(authorities.map { hexadecimal($0.fingerprint) })
        client = try TLSContext(
            identity: (certificate, key), authorities: authorities, verification: .required)
        server = try TLSContext(
            identity: (certificate, key), authorities: authorities, verification: .required)
    }
}
