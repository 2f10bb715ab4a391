// SPDX-License-Identifier: Apache-2.0
import API
import Consensus
import Endpoints
import Foundation
import Founding
import Linux
import SQLite
import Store
import Synchronization
import TLS
import Topology
import Wire

/// Periodic tasks of a node: it updates its record in the cluster, renews its certificate, follows the trusted authorities and
/// raises alarms. The leader also completes rotations of the authority, and compares the state of all nodes.
final class Housekeeping: NodeService {
    private let context: NodeContext
    private let flowState: StateService
    private let server: APIServer
    private static let interval = Duration.seconds(2)
    /// The disk and the state digests are checked once in this many rounds.
    private static let seldom = 5
    /// Free disk space below which an alarm is raised, bytes.
    private static let reserve: UInt64 = 64 << 20

    /// Earliest next update of the node's record. Updates pause after a refusal, because each one adds a log entry.
    private let nextIntroduction = Mutex(ContinuousClock.now)
    private static let refusalPause = Duration.seconds(30)

    init(_ context: NodeContext, _ flowState: StateService, _ server: APIServer) {
        (self.context, self.flowState, self.server) = (context, flowState, server)
    }

    func run() async {
        warnOfSQLite()
        var round = 0
        while !Task.isCancelled {
            do {
                try trust()
                try await introduce()
                try await keepKeys()
                flowState.followSoon()
                try await flowState.keepSecrets()
                try await renew()
                if context.replica.agreement.role == .leader {
                    try await advanceRotation()
                    if round % Housekeeping.seldom == 0 { await compareDigests() }
                }
                if round % Housekeeping.seldom == 0 { look() }
            } catch is CancellationError { return } catch {
                // The next round retries. Refusals aren't logged: most mean a missing quorum, which the cluster's status shows.
                if !(error is StoreRefusal) { context.say("warning: housekeeping: \(error)") }
            }
            round += 1
            await Beat.next(round < 5 ? .milliseconds(300) : Housekeeping.interval)
        }
    }

    /// Logs the version: SQLite 3.7.0 to 3.51.2 can lose transactions if two connections write and checkpoint one file
    /// (sqlite.org/wal.html, "the WAL-reset bug"). The node isn't affected, because it has one connection per file.
    private func warnOfSQLite() { context.say("SQLite \(Database.version), one connection a file") }

    /// Adopts the cluster's trusted authorities, for open connections to nodes too.
    private func trust() throws {
        if try context.certificates.trust(Array(context.replica.state.authorities.values)) {
            try useCertificates()
            context.say("the trusted certificate authorities changed")
        }
        context.replica.closeOutdatedConnections()
    }

    /// Updates the cluster's record of this node: version, start count, addresses and certificate.
    private func introduce() async throws {
        let state = context.replica.state
        guard var record = state.nodes[context.replica.id], context.replica.agreement.leader != nil else { return }
        let before = record
        record.version = Founding.version
        record.format = Transaction.format
        record.epoch = context.replica.epoch
        record.peerAddress = context.identity.peerAddress
        record.apiAddress = context.identity.apiAddress
        record.certificate = context.certificates.record
        guard record != before, ContinuousClock.now >= nextIntroduction.withLock({ $0 }) else { return }
        let outcome = await context.replica.write([.putNode(record)])
        if case .refused(.rejected(_, let problems)) = outcome {
            let reasons = problems.map(\.reason).joined(separator: "; ")
            let remedies = problems.map(\.remedy).joined(separator: "; ")
            context.alarms.raise(
                Alarm(
                    .introduction, "the cluster refuses to update the record of \(context.name): \(reasons)",
                    remedy: remedies))
            nextIntroduction.withLock { $0 = .now + Housekeeping.refusalPause }
        } else {
            try outcome.get()
            context.alarms.clear(.introduction)
        }
    }

    // MARK: - Certificates

    /// Fetches missing authority keys on voters, and deletes the keys on other nodes.
    private func keepKeys() async throws {
        let state = context.replica.state
        guard state.nodes[context.replica.id]?.role == .voter else {
            // A demoted voter keeps each key until a voter confirms that it has it. Otherwise the key might be lost.
            if state.nodes[context.replica.id] != nil { await forgetKeys(state) }
            return
        }
        context.certificates.forgetKeys(except: Set(state.authorities.keys))
        for record in state.authorities.values where record.state != .retiring {
            if context.certificates.hasKey(record.fingerprint) { continue }
            for other in state.nodes.values where other.id != context.replica.id {
                guard let key = try? await context.ask(other.id, .authorityKey, Array(record.fingerprint.utf8)) else {
                    continue
                }
                try context.certificates.keep(key, for: record)
                context.say("received the key of authority \(record.fingerprint.prefix(16)) from \(other.name)")
                break
            }
        }
    }

    private func forgetKeys(_ state: ClusterState) async {
        var kept: Set<String> = []
        for fingerprint in state.authorities.keys where context.certificates.hasKey(fingerprint) {
            kept.insert(fingerprint)
            for voter in state.nodes.values where voter.role == .voter {
                if (try? await context.ask(voter.id, .hasKey, Array(fingerprint.utf8))) == [1] {
                    kept.remove(fingerprint)
                }
            }
        }
        context.certificates.forgetKeys(except: kept)
    }

    private func renew() async throws {
        let state = context.replica.state
        warnOfExpiry(state)
        guard let active = state.activeAuthority, state.nodes[context.replica.id] != nil,
            context.certificates.needsRenewal(active: active)
        else { return }
        try await context.certificates.renew(requestCertificate)
        try useCertificates()
        context.say("renewed the node's certificate, which expires at \(rfc3339(context.certificates.record.notAfter))")
        try await introduce()
    }

    /// Has a certificate signed, by this node if it has the authority's key, otherwise by a voter.
    private func requestCertificate(_ request: CertificateRequest) async throws -> Certificate {
        let (replica, certificates) = (context.replica, context.certificates)
        let state = replica.state
        if let record = state.nodes[replica.id], try certificates.signer(state) != nil {
            return try certificates.sign(request, for: record, state)
        }
        var failure: any Error = StoreRefusal.noQuorum("no voter answers")
        for node in state.nodes.values.sorted(by: { $0.id < $1.id }) where node.role == .voter && node.id != replica.id
        {
            do {
                let bytes = try await context.ask(node.id, .sign, Array(request.pem.utf8))
                return try Certificate(pem: String(decoding: bytes, as: UTF8.self))
            } catch { failure = error }
        }
        throw failure
    }

    /// Uses the current certificates for new connections.
    private func useCertificates() throws {
        context.replica.use(try context.certificates.peerCredentials())
        server.use(try context.certificates.apiContext())
    }

    private func warnOfExpiry(_ state: ClusterState) {
        let now = wallSeconds()
        let lifetime = context.configuration.certificateLifetime
        let ending = state.nodes.values.filter {
            $0.certificate.notAfter != 0 && $0.certificate.notAfter - now < lifetime / 6
        }
        .map { "\($0.name) (\(rfc3339($0.certificate.notAfter)))" }.sorted()
        context.alarms.set(
            .certificates,
            ending.isEmpty
                ? nil
                : Alarm(
                    .certificates,
                    "certificates end soon and do not renew themselves: \(ending.joined(separator: ", "))",
                    remedy: "start these nodes, and see their logs"))
        if let next = state.authorities.values.first(where: { $0.state == .trusted }),
            let end = state.activeAuthority?.notAfter
        {
            return warnOfClients(without: next, until: end)
        }
        let authorities = state.authorities.values.filter { $0.state == .active && $0.notAfter - now < 30 * 86_400 }
        context.alarms.set(
            .authority,
            authorities.first.map {
                Alarm(
                    .authority, "the cluster's certificate authority expires at \(rfc3339($0.notAfter))",
                    remedy: "run selvage cluster certs --rotate")
            })
    }

    /// Names the clients of this node whose certificates a rotation will end.
    private func warnOfClients(without next: AuthorityRecord, until end: Int64) {
        guard let authority = try? Certificate(pem: next.certificate) else { return }
        let names = server.clients.withLock { $0 }.filter { !authority.hasSigned($0.value) }.keys.sorted()
        context.alarms.set(
            .authority,
            names.isEmpty
                ? nil
                : Alarm(
                    .authority, "the client certificates of \(names.joined(separator: ", ")) end at \(rfc3339(end))",
                    remedy: "selvage cluster certs --issue NAME"))
    }

    /// Advances a rotation of the authority by one step. First all nodes trust the new authority, then it signs. The old one is
    /// deleted when no node has a certificate from it. A node that is down delays this until it returns or is removed.
    private func advanceRotation() async throws {
        let state = context.replica.state
        if var next = state.authorities.values.first(where: { $0.state == .trusted }) {
            // Clients get until the old authority's end to trust the new one. Rotations that version 0.2 began have set no end.
            if let old = state.activeAuthority, old.notAfter > wallSeconds(),
                try old.notAfter < Certificate(pem: old.certificate).notAfter
            {
                return
            }
            // Every node must trust it first. Otherwise a node could no longer connect to those that use it, and never learn of it.
            // Voters also need its key, because they sign.
            let fingerprint = Array(next.fingerprint.utf8)
            guard context.certificates.hasKey(next.fingerprint), context.certificates.trusts(next.fingerprint) else {
                return
            }
            for other in state.nodes.values where other.id != context.replica.id {
                guard (try? await context.ask(other.id, .trusts, fingerprint)) == [1] else { return }
                if other.role == .voter {
                    guard (try? await context.ask(other.id, .hasKey, fingerprint)) == [1] else { return }
                }
            }
            next.state = .active
            try await context.replica.write([.putAuthority(next)]).get()
            context.say("authority \(next.fingerprint.prefix(16)) signs all new certificates")
        } else if let active = state.activeAuthority,
            let old = state.authorities.values.first(where: { $0.state == .retiring }),
            state.nodes.values.allSatisfy({ $0.certificate.authority == active.fingerprint })
        {
            try await context.replica.write([.deleteAuthority(old.fingerprint)]).get()
            context.say("authority \(old.fingerprint.prefix(16)) is no longer trusted")
        }
    }

    // MARK: - Alarms

    private func look() {
        var status = statvfs()
        guard statvfs(context.configuration.directory.path, &status) == 0 else { return }
        let free = UInt64(status.f_bavail) * UInt64(status.f_frsize)
        context.alarms.set(
            .disk,
            free < Housekeeping.reserve
                ? Alarm(
                    .disk,
                    "the disk of \(context.name) is almost full: \(free >> 20) MB are left in \(context.configuration.directory.path)",
                    remedy: "free some space") : nil)
    }

    /// Compares the state digests of all nodes: the same log entries must lead to the same state.
    private func compareDigests() async {
        guard let own = try? await context.replica.status().digests, !own.isEmpty else { return }
        let known = Dictionary(own.map { ($0.index, $0.digest.description) }, uniquingKeysWith: { a, _ in a })
        var differing: [String] = []
        for other in context.replica.state.nodes.values where other.id != context.replica.id {
            guard let bytes = try? await context.ask(other.id, .digests, seconds: 2) else { continue }
            var reader = ByteReader(bytes)
            guard (try? reader.number(UInt8.self)) == StateDigest.version,
                let theirs = try? reader.list({ reader throws(MalformedBytes) in
                    (try reader.number(UInt64.self), try reader.text())
                })
            else { continue }
            if let (index, _) = theirs.first(where: { index, digest in known[index].map { $0 != digest } ?? false }) {
                differing.append("\(other.name) (entry \(index))")
            }
        }
        context.alarms.set(
            .digest,
            differing.isEmpty
                ? nil
                : Alarm(
                    .digest,
                    "CORRUPT: the state of \(differing.joined(separator: ", ")) differs from that of \(context.name)",
                    remedy: "remove the node that is wrong, wipe its directory, and let it join again"))
    }
}
