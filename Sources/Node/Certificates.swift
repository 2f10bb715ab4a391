// SPDX-License-Identifier: Apache-2.0
import API
import Consensus
import Endpoints
import Foundation
import Founding
import Linux
import Store
import Synchronization
import TLS

/// The node's certificate, the trusted authorities and, on voters, the authorities' keys. Certificates renew
/// automatically. A connection stays open until the certificate that it began with ends.
///
/// Voters fetch the authorities' keys from each other and keep them in files. The log never contains them, and learners never get
/// them, so a compromised learner can't issue certificates. A removed voter can, until `selvage cluster certs --rotate` has replaced
/// the authority.
final class Certificates: Sendable {
    private let directory: NodeDirectory
    private let identity: NodeDirectory.Identity
    /// Lifetime of the certificates that this node signs, seconds.
    private let lifetime: Int64
    private struct Current {
        var certificate: Certificate
        var key: PrivateKey
        var trusted: [Certificate]
    }
    private let current: Mutex<Current>

    init(_ directory: NodeDirectory, _ identity: NodeDirectory.Identity, lifetime: Int64) throws {
        try directory.finishRenewal()
        let (certificate, key) = try directory.credential()
        let now = wallSeconds()
        guard certificate.notAfter > now else {
            throw NodeError(
                "the certificate of this node expired at \(rfc3339(certificate.notAfter))",
                "check the clock of this host; if it is right, remove the node (selvage cluster remove \(identity.name)), wipe \(directory.path) and join again"
            )
        }
        self.directory = directory
        self.identity = identity
        self.lifetime = lifetime
        current = Mutex(Current(certificate: certificate, key: key, trusted: try directory.authorities()))
    }

    /// The node's certificate, in the form that the cluster records.
    var record: CertificateRecord {
        let (certificate, trusted) = current.withLock { ($0.certificate, $0.trusted) }
        let authority = trusted.first { $0.hasSigned(certificate) }
        return CertificateRecord(
            serial: certificate.serial, authority: authority.map { hexadecimal($0.fingerprint) } ?? "",
            notAfter: certificate.notAfter)
    }

    func peerCredentials() throws -> PeerCredentials {
        let current = current.withLock { $0 }
        return try PeerCredentials(
            certificate: current.certificate, key: current.key, authorities: current.trusted)
    }

    /// TLS settings of the HTTP API. Client certificates are optional, because clients may authenticate by API keys instead.
    func apiContext() throws -> TLSContext {
        let current = current.withLock { $0 }
        return try TLSContext(
            identity: (current.certificate, current.key), authorities: current.trusted, verification: .optional)
    }

    /// Replaces the trusted authorities by those of the cluster. Returns whether they changed.
    func trust(_ records: [AuthorityRecord]) throws -> Bool {
        let certificates = records.sorted { $0.fingerprint < $1.fingerprint }.compactMap {
            try? Certificate(pem: $0.certificate)
        }
        // The state has no authorities until the first log entry is applied.
        guard !certificates.isEmpty else { return false }
        let before = current.withLock { Set($0.trusted.map(\.fingerprint)) }
        guard before != Set(certificates.map(\.fingerprint)) else { return false }
        try directory.write(authorities: certificates)
        current.withLock { $0.trusted = certificates }
        return true
    }

    /// Whether the certificate is due for renewal: less than a third of its lifetime is left, or another authority signs now.
    ///
    /// - Parameter active: the signing authority. A certificate that expires together with it can't be extended.
    func needsRenewal(active: AuthorityRecord) -> Bool {
        let record = record
        // The signer's clock was ahead, so other nodes don't accept the certificate yet.
        if current.withLock({ $0.certificate.notBefore }) > wallSeconds() { return true }
        if record.authority != active.fingerprint { return true }
        return record.notAfter - wallSeconds() < lifetime / 3
            && record.notAfter < (try? Certificate(pem: active.certificate))?.notAfter ?? 0
    }

    /// Makes a new key, has `sign` issue a certificate for it, and installs both.
    func renew(_ sign: (CertificateRequest) async throws -> Certificate) async throws {
        let key = try PrivateKey()
        let certificate = try await sign(try CertificateRequest(key: key, commonName: identity.name))
        guard certificate.isFor(key), PeerIdentity(certificate) == identity.peer else {
            throw NodeError("the new certificate is not for this node", "report it: this is a fault of Selvage")
        }
        try directory.write(certificate, key)
        current.withLock { current in
            current.certificate = certificate
            current.key = key
        }
    }

    // MARK: - Authorities' keys

    /// The signing authority; `nil` if this node doesn't have its key.
    func signer(_ state: ClusterState) throws -> Authority? {
        guard let active = state.activeAuthority else { return nil }
        return try directory.authority(try Certificate(pem: active.certificate))
    }

    func trusts(_ fingerprint: String) -> Bool {
        current.withLock { $0.trusted.contains { hexadecimal($0.fingerprint) == fingerprint } }
    }

    func hasKey(_ fingerprint: String) -> Bool { Files.size(directory.authorityKeyFile(fingerprint)) > 0 }

    func key(_ fingerprint: String) throws -> [UInt8]? { try Files.read(directory.authorityKeyFile(fingerprint)) }

    /// Stores the key of an authority, as received from another voter.
    func keep(_ key: [UInt8], for record: AuthorityRecord) throws {
        let pem = String(decoding: key, as: UTF8.self)
        guard try Certificate(pem: record.certificate).isFor(try PrivateKey(pem: pem)) else {
            throw NodeError("received a key that isn't the authority's", "report it: this is a fault of Selvage")
        }
        try Files.replace(directory.authorityKeyFile(record.fingerprint), key)
    }

    /// Deletes the keys of all other authorities.
    func forgetKeys(except fingerprints: Set<String>) {
        for file in (try? FileManager.default.contentsOfDirectory(atPath: directory.path)) ?? [] {
            guard file.hasPrefix("authority-"), file.hasSuffix(".key"),
                !fingerprints.contains(where: { file == "authority-\($0.prefix(16)).key" })
            else { continue }
            try? FileManager.default.removeItem(atPath: directory.path + "/" + file)
        }
    }

    /// Signs the certificate of a node. It is valid from ``Founding/clockSkew`` ago, because clocks differ.
    func sign(_ request: CertificateRequest, for node: NodeRecord, _ state: ClusterState) throws -> Certificate {
        guard let authority = try signer(state), let cluster = state.cluster else { throw Certificates.noKey }
        let now = wallSeconds()
        return try authority.sign(
            request,
            names: Founding.names(
                PeerIdentity(cluster: cluster.id, node: node.id), node.name, [node.peerAddress, node.apiAddress]),
            from: now - Founding.clockSkew, until: min(now + lifetime, authority.certificate.notAfter))
    }

    /// Signs the certificate of an API client.
    func sign(
        _ request: CertificateRequest, client: ClientIdentity, days: Int, _ state: ClusterState
    ) throws -> Certificate {
        // During a rotation the new authority signs, so that the certificate outlasts it.
        guard let record = state.authorities.values.first(where: { $0.state == .trusted }) ?? state.activeAuthority,
            let authority = try directory.authority(try Certificate(pem: record.certificate))
        else { throw Certificates.noKey }
        let now = wallSeconds()
        var names = CertificateNames(commonName: client.name)
        names.uris = [client.uri]
        return try authority.sign(
            request, names: names, from: now - Founding.clockSkew,
            until: min(now + Int64(days) * 86_400, authority.certificate.notAfter))
    }

    static let noKey = StoreRefusal.refused(
        "this node does not have the key of the authority", "ask a voter; selvage cluster list shows them")
}
