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
    /// SHA-256 of the certificate, in hexadecimal.
    package var fingerprint = ""
    /// See ``Certificate/keyHash``.
    package var keyHash = ""

    package init(serial: String, authority: String, notAfter: Int64) {
        self.serial = serial
        self.authority = authority
        self.notAfter = notAfter
    }

    package init(_ certificate: Certificate, signedBy authority: Certificate?) {
        self.init(
            serial: certificate.serial, authority: authority.map { hexadecimal($0.fingerprint) } ?? "",
            notAfter: certificate.notAfter)
        (fingerprint, keyHash) = (hexadecimal(certificate.fingerprint), certificate.keyHash)
    }

    /// The reason for refusing a certificate that a former voter may have made.
    static let unrecorded =
        "the cluster has no record of this certificate's key, and a former voter can sign with its CA: "
        + "unless the node has only just joined, remove it and let it join again"

    /// The reason for refusing a certificate that is outdated.
    static let outdated =
        "the certificate has expired, and the node was issued a newer one: its directory is an old copy; "
        + "remove the node, wipe its directory and let it join again"

    /// Whether other nodes refuse a node's certificate for its age.
    ///
    /// An expiry alone is no reason: the node may have been switched off, or a clock may be wrong, and it needs the
    /// cluster to get a new certificate. The expiry ends keys that the node has replaced, such as those in old backups.
    /// No renewal by the same authority ends earlier, so the ends tell which of two certificates is the later one.
    ///
    /// - Parameter record: the node's certificate according to the cluster's state, which may be behind.
    package func isOutdated(by record: CertificateRecord?, now: Int64) -> Bool {
        guard let record else { return false }
        return notAfter < now && record.authority == authority && record.notAfter > notAfter
    }
}

extension Certificate {
    /// SHA-256 of the public key in PEM form, in hexadecimal.
    package var keyHash: String { (try? publicKeyPEM()).map(hashOfPublicKey) ?? "" }
}

extension PrivateKey {
    /// The ``Certificate/keyHash`` of its certificates.
    package var keyHash: String { (try? publicKeyPEM()).map(hashOfPublicKey) ?? "" }
}

private func hashOfPublicKey(_ pem: String) -> String { hexadecimal(Cryptography.sha256(Array(pem.utf8))) }

/// The TLS contexts of a node. They are replaced when certificates change.
package struct PeerCredentials: Sendable {
    /// For outgoing connections.
    package var client: TLSContext
    /// For incoming connections.
    package var server: TLSContext
    /// Fingerprints of the trusted authorities, in hexadecimal.
    private let fingerprints: Set<String>

    func trusts(_ fingerprint: String) -> Bool { fingerprints.contains(fingerprint) }

    /// Creates the contexts from the node's own certificate and the trusted authorities.
    package init(certificate: Certificate, key: PrivateKey, authorities: [Certificate]) throws(TLSError) {
        fingerprints = Set(authorities.map { hexadecimal($0.fingerprint) })
        client = try TLSContext(
            identity: (certificate, key), authorities: authorities, verification: .required, expiry: .leftToCaller)
        server = try TLSContext(
            identity: (certificate, key), authorities: authorities, verification: .required, expiry: .leftToCaller)
    }
}
