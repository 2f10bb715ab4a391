// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Consensus
import Endpoints
import Founding
import Store
import Synchronization
import TLS
import Topology

/// The jobs of ``Housekeeping`` that concern certificates and authorities. They run at the same time.
final class CertificateJobs: Sendable {
    private let context: NodeContext
    private let server: APIServer
    private let renewal: Mutex<CertificateRenewal>
    private let rotation = Mutex(AuthorityRotation())
    /// Held while TLS contexts are made and installed, so that older ones never replace newer ones.
    private let installing = Mutex(())
    /// Time before the end of an authority from which it has an alarm, seconds.
    private static let authorityWarningSeconds: Int64 = 30 * 86_400

    init(_ context: NodeContext, _ server: APIServer) {
        self.context = context
        self.server = server
        renewal = Mutex(CertificateRenewal(lifetime: context.configuration.certificateLifetime))
    }

    private var replica: Replica { context.replica }
    private var certificates: Certificates { context.certificates }

    /// Adopts the cluster's trusted authorities, for open connections to nodes too.
    func trust() async throws {
        replica.closeOutdatedConnections()
        guard try await certificates.trust(replica.withState { Array($0.authorities.values) }) else { return }
        try useCertificates()
        replica.closeOutdatedConnections()
        context.say("the trusted certificate authorities changed")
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
    func keepKeys() async throws {
        let state = replica.state
        guard let role = state.nodes[replica.id]?.role else { return }
        guard role == .voter else { return try await forgetKeys(state) }
        for record in state.authorities.values where record.state != .retiring {
            if certificates.hasKey(record.fingerprint) { continue }
            // Voters first. A demoted voter may be the only one that has it.
            for other in state.nodes.values.sorted(by: { $0.role.rawValue < $1.role.rawValue })
            where other.id != replica.id {
                guard let key = try? await context.ask(other.id, .authorityKey, Array(record.fingerprint.utf8)) else {
                    continue
                }
                try await certificates.keep(key, for: record)
                context.say("received the key of authority \(record.fingerprint.prefix(16)) from \(other.name)")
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
            let answers = await context.askOthers(voters, .hasKey, Array(fingerprint.utf8))
            if !answers.values.contains([1]) { kept.insert(fingerprint) }
        }
        try await certificates.forgetKeys(except: kept)
    }

    // MARK: - Renewal

    func renew() async throws {
        let state = replica.state
        guard context.clocks.isSettled, let record = state.nodes[replica.id], let active = state.activeAuthority,
            certificates.trusts(active.fingerprint)
        else { return }
        let facts = try certificates.facts(
            record, dnsNames: state.topology.hosts[record.name]?.dnsNames ?? [], active: active)
        let now = Moment(time: replica.timeOfDay.now)
        guard case .renew(let reason) = renewal.withLock({ $0.next(facts, now: now) }) else { return }
        let isInstalled = try await certificates.renew { try await sign($0, record, state) }
        renewal.withLock { $0.signed(uptime: ClusterClock.uptime) }
        guard isInstalled else {
            return context.say("warning: kept the node's certificate: the voter's new one would end earlier")
        }
        try useCertificates()
        let end = rfc3339(certificates.record.notAfter)
        context.say("renewed the node's certificate, which expires at \(end): \(reason.rawValue)")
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
        var failure: any Error = StoreRefusal.noQuorum("no voter answers")
        // Any order, so that one voter that signs badly doesn't get every request.
        for node in state.nodes.values.shuffled() where node.role == .voter && node.id != replica.id {
            do {
                let bytes = try await context.ask(node.id, .sign, Array(request.pem.utf8))
                return try Certificate(pem: String(decoding: bytes, as: UTF8.self))
            } catch { failure = error }
        }
        throw failure
    }

    // MARK: - Rotation

    /// Follows a rotation of the authority. The leader advances it by one step.
    func rotate() async throws {
        guard context.clocks.isSettled else { return }
        let state = replica.state
        let now = Moment(time: replica.timeOfDay.now)
        var step = try rotation.withLock { try $0.next(state, answers: nil, now: now) }
        guard replica.agreement.role == .leader else { return }
        if case .ask(let fingerprint) = step {
            let answers = await answers(about: fingerprint, state)
            // The rotation may have been replaced meanwhile, or a node may have joined.
            let current = replica.state
            guard current.authorities == state.authorities else { return }
            step = try rotation.withLock { try $0.next(current, answers: answers, now: now) }
        }
        switch step {
        case .wait, .ask: break
        case .activate(let authority):
            try await replica.write([.putAuthority(authority)]).get()
            context.say("authority \(authority.fingerprint.prefix(16)) signs all new certificates")
        case .delete(let fingerprint):
            try await replica.write([.deleteAuthority(fingerprint)]).get()
            context.say("authority \(fingerprint.prefix(16)) is no longer trusted")
        }
    }

    private func answers(about fingerprint: String, _ state: ClusterState) async -> [NodeID: AuthorityRotation.Answer] {
        async let keys = context.askOthers(Array(state.nodes.keys), .hasKey, Array(fingerprint.utf8))
        let trusting = await context.askOthers(state.nodes.keys, .trusts, Array(fingerprint.utf8))
        let having = await keys
        var answers = [
            replica.id: AuthorityRotation.Answer(
                trusts: certificates.trusts(fingerprint), hasKey: certificates.hasKey(fingerprint))
        ]
        for (node, bytes) in trusting { answers[node] = .init(trusts: bytes == [1], hasKey: having[node] == [1]) }
        return answers
    }

    // MARK: - Alarms

    func warnOfExpiry() throws {
        let state = replica.state
        guard context.clocks.isSettled, let active = state.activeAuthority else { return }
        let now = replica.timeOfDay.now
        let end = try certificates.end(of: active)
        // Without an authority nothing renews, and only its own remedy helps.
        context.alarms.set(.certificates, now < end ? alarmOfNodes(state, before: end, now) : nil)
        context.alarms.set(.authority, try alarmOfAuthority(state, end: end, now))
    }

    private func alarmOfNodes(_ state: ClusterState, before authorityEnd: Int64, _ now: Int64) -> Alarm? {
        let soon = min(now + context.configuration.certificateLifetime / 6, authorityEnd)
        let ending = state.nodes.values.compactMap { node -> String? in
            let end = node.id == replica.id ? certificates.record.notAfter : node.certificate.notAfter
            return end != 0 && end < soon ? "\(node.name) (\(rfc3339(end)))" : nil
        }
        guard !ending.isEmpty else { return nil }
        return Alarm(
            .certificates,
            "certificates end soon and do not renew themselves: \(ending.sorted().joined(separator: ", "))",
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
            .authority, "the client certificates of \(names.joined(separator: ", ")) end at \(rfc3339(end))",
            remedy: "selvage cluster certs --issue NAME")
    }
}
