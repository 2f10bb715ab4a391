// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Consensus
import Endpoints
import FoundationEssentials
import Founding
import Linux
import Log
import Store
import Synchronization
import TLS
import Topology

/// The node's certificate, the trusted authorities and, on voters, the authorities' keys. Certificates renew
/// automatically, see ``CertificateRenewal``. The node starts whatever the dates of its certificate are.
///
/// Voters fetch the authorities' keys from each other and keep them in files. The log never contains them, and learners never get
/// them, so a compromised learner can't issue certificates. A former voter can, so nodes then accept only the recorded ones:
/// see ``ClusterState/isExposed(_:)``.
final class Certificates: Sendable {
    private let directory: NodeDirectory
    private let identity: NodeDirectory.Identity
    /// Lifetime of the certificates that this node signs, seconds.
    let lifetime: Int64
    /// Writes the files.
    private let thread: SerialThread
    private struct Current {
        var certificate: Certificate
        var key: PrivateKey
        var trusted: [Certificate]
        /// Uptime at which this node made authorities that the state doesn't name yet, by fingerprint.
        var proposed: [String: Int64] = [:]
    }
    private let current: Mutex<Current>
    /// Time for which the key of such an authority is kept, seconds.
    private static let proposalSeconds: Int64 = 600

    init(
        _ directory: NodeDirectory, _ identity: NodeDirectory.Identity, lifetime: Int64, thread: SerialThread
    ) throws {
        do { try directory.finishRenewal() } catch {
            Log.certificates.warning("the renewed certificate couldn't be installed: \(error)")
        }
        let (certificate, key) = try directory.credential()
        self.directory = directory
        self.identity = identity
        self.lifetime = lifetime
        self.thread = thread
        current = Mutex(Current(certificate: certificate, key: key, trusted: try directory.authorities()))
    }

    /// The node's certificate, in the form that the cluster records.
    var record: CertificateRecord {
        let certificate = current.withLock { $0.certificate }
        return CertificateRecord(
            serial: certificate.serial, authority: authority(of: certificate) ?? "", notAfter: certificate.notAfter)
    }

    /// The fingerprint of the trusted CA that has signed a certificate.
    func authority(of certificate: Certificate) -> String? {
        current.withLock { $0.trusted }.first { $0.hasSigned(certificate) }.map { hexadecimal($0.fingerprint) }
    }

    var key: PrivateKey { current.withLock { $0.key } }
    var keyHash: String { current.withLock { $0.certificate }.keyHash }

    func peerCredentials() throws -> PeerCredentials {
        let current = current.withLock { $0 }
        return try PeerCredentials(
            certificate: current.certificate, key: current.key, authorities: current.trusted)
    }

    /// TLS settings of the HTTP API. Client certificates are optional, because clients may authenticate by API keys instead.
    func apiContext(_ clock: ClusterClock) throws -> TLSContext {
        let current = current.withLock { $0 }
        return try TLSContext(
            identity: (current.certificate, current.key), authorities: current.trusted, verification: .optional,
            expiry: .checked(by: { clock.now }))
    }

    /// Replaces the trusted authorities by those of the cluster. Returns whether they changed.
    func trust(_ records: [AuthorityRecord]) async throws -> Bool {
        let before = current.withLock { Set($0.trusted.map { hexadecimal($0.fingerprint) }) }
        // The state has no authorities until the first log entry is applied.
        guard !records.isEmpty, before != Set(records.map(\.fingerprint)) else { return false }
        let certificates = try records.sorted { $0.fingerprint < $1.fingerprint }.map {
            try Certificate(pem: $0.certificate)
        }
        try await thread.run { [directory] in try directory.write(authorities: certificates) }
        current.withLock { $0.trusted = certificates }
        return true
    }

    /// The end of an authority's certificate. Its record has an earlier one during a rotation.
    func end(of authority: AuthorityRecord) throws -> Int64 {
        let known = current.withLock { $0.trusted }.first { hexadecimal($0.fingerprint) == authority.fingerprint }
        return try (known ?? Certificate(pem: authority.certificate)).notAfter
    }

    /// The facts that decide on a renewal.
    ///
    /// - Parameter own: the cluster's record of this node.
    func facts(_ own: NodeRecord, dnsNames: [String], active: AuthorityRecord) throws -> CertificateRenewal.Facts {
        let certificate = current.withLock { $0.certificate }
        var facts = CertificateRenewal.Facts(
            certificate: record, authority: active.fingerprint, authorityEnd: try end(of: active))
        facts.notBefore = certificate.notBefore
        // Signers take the addresses from the record, so a renewal helps only once the record has them.
        let addresses = [identity.peerAddress, identity.apiAddress]
        facts.lacksAddress =
            addresses == [own.peerAddress, own.apiAddress]
            && !certificate.covers(Founding.names(identity.peer, own.name, addresses, dnsNames: dnsNames))
        return facts
    }

    /// Has `sign` issue a certificate for a key, and installs both. They are used only once they are on
    /// the disk: other nodes would refuse the old ones after a restart.
    ///
    /// - Returns: false if the old certificate is kept, because it lasts longer. Older versions sign such certificates.
    func renew(for key: PrivateKey, _ sign: (CertificateRequest) async throws -> Certificate) async throws -> Bool {
        let certificate = try await sign(try CertificateRequest(key: key, commonName: identity.name))
        guard certificate.isFor(key), PeerIdentity(certificate) == identity.peer else {
            throw NodeError("the new certificate is not for this node", "report it: this is a bug in Selvage")
        }
        let old = current.withLock { $0 }
        guard let authority = old.trusted.first(where: { $0.hasSigned(certificate) }) else {
            throw StoreRefusal.refused("this node doesn't know the signing CA yet", "let it catch up")
        }
        if certificate.notAfter < old.certificate.notAfter, authority.hasSigned(old.certificate) { return false }
        try await thread.run { [directory] in try directory.write(certificate, key) }
        current.withLock { current in
            current.certificate = certificate
            current.key = key
        }
        return true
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

    func readiness(for fingerprint: String) -> AuthorityRotation.Answer {
        .init(trusts: trusts(fingerprint), hasKey: hasKey(fingerprint))
    }

    func hasKey(_ fingerprint: String) -> Bool { Files.size(directory.authorityKeyFile(fingerprint)) > 0 }

    func key(_ fingerprint: String) async throws -> [UInt8]? {
        try await thread.run { [directory] in try Files.read(directory.authorityKeyFile(fingerprint)) }
    }

    /// Stores the key of an authority, as received from another voter.
    func keep(_ key: [UInt8], for record: AuthorityRecord) async throws {
        let pem = String(decoding: key, as: UTF8.self)
        guard try Certificate(pem: record.certificate).isFor(try PrivateKey(pem: pem)) else {
            throw NodeError("received a key that doesn't match the CA", "report it: this is a bug in Selvage")
        }
        let file = directory.authorityKeyFile(record.fingerprint)
        try await thread.run { try Files.replace(file, key) }
    }

    /// Stores the key of an authority that this node is about to propose.
    func keep(_ authority: Authority) async throws {
        current.withLock { $0.proposed[hexadecimal(authority.certificate.fingerprint)] = ClusterClock.uptime }
        try await thread.run { [directory] in try Founding.write(authority, directory) }
    }

    /// Deletes the keys of all other authorities, except those that this node has just proposed.
    func forgetKeys(except fingerprints: Set<String>) async throws {
        try await thread.run { [self] in
            let now = ClusterClock.uptime
            let proposed = current.withLock { current in
                current.proposed = current.proposed.filter {
                    !fingerprints.contains($0.key) && now - $0.value < Certificates.proposalSeconds
                }
                return Array(current.proposed.keys)
            }
            let kept = fingerprints.union(proposed).map(directory.authorityKeyFile)
            for name in try FileManager.default.contentsOfDirectory(atPath: directory.path) {
                let file = directory.path + "/" + name
                guard name.hasPrefix("authority-"), name.hasSuffix(".key"), !kept.contains(file) else { continue }
                try FileManager.default.removeItem(atPath: file)
            }
        }
    }

    /// Signs the certificate of a node.
    func sign(_ request: CertificateRequest, for node: NodeRecord, _ state: ClusterState, now: Int64) throws
        -> Certificate
    {
        guard let authority = try signer(state), let cluster = state.cluster else { throw Certificates.noKey }
        let facts = CertificateRenewal.Facts(
            certificate: node.certificate, authority: hexadecimal(authority.certificate.fingerprint),
            authorityEnd: authority.certificate.notAfter)
        return try authority.sign(
            request,
            names: Founding.names(
                PeerIdentity(cluster: cluster.id, node: node.id), node.name, [node.peerAddress, node.apiAddress],
                dnsNames: state.topology.hosts[node.name]?.dnsNames ?? []),
            from: Founding.notBefore, until: CertificateRenewal.end(after: facts, lifetime: lifetime, now: now))
    }

    /// Signs the certificate of an API client.
    func sign(
        _ request: CertificateRequest, client: ClientIdentity, days: Int, _ state: ClusterState, now: Int64
    ) throws -> Certificate {
        // During a rotation the new authority signs, so that the certificate outlasts it.
        guard let record = state.authorities.values.first(where: { $0.state == .trusted }) ?? state.activeAuthority,
            let authority = try directory.authority(try Certificate(pem: record.certificate))
        else { throw Certificates.noKey }
        try Certificates.checkClock(now)
        guard now < authority.certificate.notAfter else {
            throw StoreRefusal.refused(
                "the certificate authority expired at \(rfc3339(authority.certificate.notAfter))",
                "set the clocks if it isn't \(rfc3339(now)); otherwise run selvage cluster certs --rotate")
        }
        var names = CertificateNames(commonName: client.name)
        names.uris = [client.uri]
        return try authority.sign(
            request, names: names, from: Founding.notBefore,
            until: min(now + Int64(days) * 86_400, authority.certificate.notAfter))
    }

    /// Throws if a time is surely wrong. What is dated by it would end as soon as the clock is set.
    static func checkClock(_ now: Int64) throws {
        guard now < ClusterClock.earliest else { return }
        throw StoreRefusal.refused("the clock shows \(rfc3339(now))", "set it, then try again")
    }

    static let noKey = StoreRefusal.refused(
        JoinRefusal.missingCAKey.rawValue, "use a voter; selvage cluster list shows them")
}
