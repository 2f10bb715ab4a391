// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Consensus
import Controllers
import Endpoints
import Founding
import Log
import Store
import Synchronization
import TLS
import Topology

/// Renews the node's certificate, follows the trusted CAs, distributes their keys, and warns of expiry.
final class CertificateService: NodeService {
    private let replica: Replica
    private let rpc: PeerClient
    private let certificates: Certificates
    private let clocks: ClockService
    private let server: APIServer
    private let renewal: Mutex<CertificateRenewal>
    /// The key of a renewal that hasn't succeeded yet. Otherwise each attempt would add a log entry.
    private let pendingKey = Mutex<PrivateKey?>(nil)
    /// Held while TLS contexts are made and installed, so that older ones never replace newer ones.
    private let installing = Mutex(())
    /// Time before the end of an authority from which it has an alarm, seconds.
    private static let authorityWarningSeconds: Int64 = 30 * 86_400

    init(replica: Replica, rpc: PeerClient, certificates: Certificates, clocks: ClockService, server: APIServer) {
        (self.replica, self.rpc, self.certificates) = (replica, rpc, certificates)
        (self.clocks, self.server) = (clocks, server)
        renewal = Mutex(CertificateRenewal(lifetime: certificates.lifetime))
    }

    var controllers: [Controller] {
        [
            Controller("trust", trust).with(stallTimeout: .seconds(6)),
            Controller("authority-keys", keepKeys),
            Controller("certificate", renew).with(stallTimeout: .seconds(30)),
            Controller("expiry", warnOfExpiry).with(stallTimeout: .seconds(6)),
        ]
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.hasCAKey) { [certificates] fingerprint, _ in certificates.hasKey(fingerprint) }
        router.handle(PeerCalls.trustsCA) { [certificates] fingerprint, _ in certificates.trusts(fingerprint) }
        router.handle(PeerCalls.caKey) { [self] fingerprint, node in
            // Another node's roster isn't proof enough for this.
            if replica.state.nodes[node]?.role != .voter { try PeerCalls.caKey.access.check(.learner) }
            guard let key = try await certificates.key(fingerprint) else { throw Certificates.noKey }
            return key
        }
        router.handle(PeerCalls.signCertificate) { [self] pem, node in
            guard let record = replica.state.nodes[node] else {
                throw StoreRefusal.refused("node \(node) doesn't belong to this cluster", "join it first")
            }
            return try certificates.sign(.init(pem: pem), for: record, replica.state, now: replica.timeOfDay.now).pem()
        }
    }

    /// Adopts the cluster's trusted authorities, for open connections to nodes too.
    private func trust(_ pass: inout Pass) async throws {
        pass.pollCluster()
        replica.closeOutdatedConnections()
        guard try await certificates.trust(replica.withState { Array($0.authorities.values) }) else { return }
        try useCertificates()
        replica.closeOutdatedConnections()
        Log.certificates.info("the trusted certificate authorities changed")
    }

    /// Uses the current certificates for new connections.
    private func useCertificates() throws {
        try installing.withLock { _ in
            replica.use(try certificates.peerCredentials())
            server.use(try certificates.apiContext(replica.timeOfDay))
        }
    }

    // MARK: - Keys of authorities

    /// Fetches missing authority keys on voters, and deletes the keys on other nodes.
    private func keepKeys(_ pass: inout Pass) async throws {
        pass.pollCluster()
        let state = replica.state
        guard let role = state.nodes[replica.id]?.role else { return }
        guard role == .voter else { return try await forgetKeys(state) }
        for record in state.authorities.values where record.state != .retiring {
            if certificates.hasKey(record.fingerprint) { continue }
            // Voters first. A demoted voter may be the only one that has it.
            for other in state.nodes.values.sorted(by: { $0.role.rawValue < $1.role.rawValue })
            where other.id != replica.id {
                guard let key = try? await rpc.call(other.id, PeerCalls.caKey, record.fingerprint) else { continue }
                try await certificates.keep(key, for: record)
                Log.certificates.info(
                    "received the key of CA \(record.fingerprint.prefix(16)) from \(other.name)")
                break
            }
        }
        try await certificates.forgetKeys(except: Set(replica.state.authorities.keys))
    }

    /// A demoted voter keeps each key until a voter confirms that it has it. Otherwise the key might be lost.
    private func forgetKeys(_ state: ClusterState) async throws {
        let voters = state.nodes.values.filter { $0.role == .voter }.map(\.id)
        var kept: Set<String> = []
        for fingerprint in state.authorities.keys where certificates.hasKey(fingerprint) {
            let answers = await rpc.callAll(voters, PeerCalls.hasCAKey, fingerprint)
            if !answers.values.contains(true) { kept.insert(fingerprint) }
        }
        try await certificates.forgetKeys(except: kept)
    }

    // MARK: - Renewal

    private func renew(_ pass: inout Pass) async throws {
        pass.pollCluster()
        let state = replica.state
        guard clocks.isSettled, let record = state.nodes[replica.id], let active = state.activeAuthority,
            certificates.trusts(active.fingerprint)
        else { return }
        let facts = try certificates.facts(
            record, dnsNames: state.topology.hosts[record.name]?.dnsNames ?? [], active: active)
        let now = Moment(time: replica.timeOfDay.now)
        guard case .renew(let reason) = renewal.withLock({ $0.next(facts, now: now) }) else {
            return try await recordKey()
        }
        let isInstalled = try await certificates.renew(for: nextKey()) { try await sign($0, record, state) }
        pendingKey.withLock { $0 = nil }
        renewal.withLock { $0.signed(uptime: ClusterClock.uptime) }
        guard isInstalled else {
            return Log.certificates.warning("kept the node's certificate: the voter's new one would expire earlier")
        }
        try useCertificates()
        let end = rfc3339(certificates.record.notAfter)
        Log.certificates.info("renewed the node's certificate, which expires at \(end): \(reason.rawValue)")
    }

    /// Records the node's key after an upgrade, and withdraws the former one after a renewal.
    private func recordKey() async throws {
        let (id, own) = (replica.id, [certificates.keyHash])
        guard replica.agreement.leader != nil,
            replica.withState({ $0.nodeKeys[id] != own })
        else { return }
        try await replica.write([.recordKeys(id, own)]).get()
    }

    /// The key for a new certificate. Other nodes accept only recorded keys once the CA is exposed, which may happen at any
    /// time. So a new key is recorded before its use, and not for a CA that is exposed: a node that is off would miss the record.
    private func nextKey() async throws -> PrivateKey {
        let new = try pendingKey.withLock { $0 } ?? PrivateKey()
        pendingKey.withLock { $0 = new }
        let hashes = [certificates.keyHash, new.keyHash]
        if !isAuthorityExposed, replica.state.nodeKeys[replica.id] != hashes {
            _ = await replica.write([.recordKeys(replica.id, hashes)])
        }
        return replica.state.nodeKeys[replica.id] == hashes && !isAuthorityExposed ? new : certificates.key
    }

    private var isAuthorityExposed: Bool {
        replica.withState { state in state.activeAuthority.map { state.isExposed($0.fingerprint) } ?? true }
    }

    /// Has a certificate signed, by this node if it has the authority's key, otherwise by a voter.
    private func sign(_ request: CertificateRequest, _ own: NodeRecord, _ state: ClusterState) async throws
        -> Certificate
    {
        if try certificates.signer(state) != nil {
            // The cluster's record may be behind.
            var own = own
            own.certificate = certificates.record
            return try certificates.sign(request, for: own, state, now: replica.timeOfDay.now)
        }
        var failure: any Error = StoreRefusal.noQuorum("no voter responds")
        // Any order, so that one voter that signs badly doesn't get every request.
        for node in state.nodes.values.shuffled() where node.role == .voter && node.id != replica.id {
            do {
                return try Certificate(pem: await rpc.call(node.id, PeerCalls.signCertificate, request.pem))
            } catch { failure = error }
        }
        throw failure
    }

    // MARK: - Alarms

    private func warnOfExpiry(_ pass: inout Pass) throws {
        pass.pollCluster()
        let state = replica.state
        guard clocks.isSettled, let active = state.activeAuthority else { return }
        let now = replica.timeOfDay.now
        let end = try certificates.end(of: active)
        // Without an authority nothing renews, and only its own remedy helps.
        replica.alarms.set(.certificates, now < end ? alarmOfNodes(state, before: end, now) : nil)
        replica.alarms.set(.authority, try alarmOfAuthority(state, end: end, now))
    }

    private func alarmOfNodes(_ state: ClusterState, before authorityEnd: Int64, _ now: Int64) -> Alarm? {
        let soon = min(now + certificates.lifetime / 6, authorityEnd)
        let ending = state.nodes.values.compactMap { node -> String? in
            let end = node.id == replica.id ? certificates.record.notAfter : node.certificate.notAfter
            return end != 0 && end < soon ? "\(node.name) (\(rfc3339(end)))" : nil
        }
        guard !ending.isEmpty else { return nil }
        return Alarm(
            .certificates,
            "certificates expire soon and aren't being renewed: \(ending.sorted().joined(separator: ", "))",
            remedy: "start these nodes and a majority of the voters, and see selvage status there")
    }

    private func alarmOfAuthority(_ state: ClusterState, end: Int64, _ now: Int64) throws -> Alarm? {
        let next = state.authorities.values.first { $0.state == .trusted }
        if end <= now {
            let remedy =
                next == nil
                ? "run selvage cluster certs --rotate on a voter's host"
                : "start or remove the nodes that are down, and run selvage cluster certs --rotate --grace-days 0"
            return Alarm(
                .authority,
                "the cluster's certificate authority expired at \(rfc3339(end)), so API clients are refused",
                remedy: "set the clocks if it isn't \(rfc3339(now)); otherwise \(remedy)")
        }
        let due = state.activeAuthority?.notAfter ?? end
        if let next { return try alarmOfClients(without: next, until: due) }
        guard due - now < Self.authorityWarningSeconds else { return nil }
        return Alarm(
            .authority, "the cluster's certificate authority expires at \(rfc3339(due))",
            remedy: "run selvage cluster certs --rotate")
    }

    /// Names the clients of this node whose certificates a rotation will end.
    private func alarmOfClients(without next: AuthorityRecord, until end: Int64) throws -> Alarm? {
        let authority = try Certificate(pem: next.certificate)
        let names = server.clients.withLock { $0 }.filter { !authority.hasSigned($0.value) }.keys.sorted()
        guard !names.isEmpty else { return nil }
        return Alarm(
            .authority, "the client certificates of \(names.joined(separator: ", ")) expire at \(rfc3339(end))",
            remedy: "selvage cluster certs create NAME")
    }
}
