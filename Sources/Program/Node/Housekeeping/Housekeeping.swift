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
import Topology
import Wire

/// The periodic jobs of a node that concern the cluster: its record, clocks, certificates, secrets, its disk, and the
/// comparison of all nodes' states.
final class Housekeeping: NodeService {
    private let context: NodeContext
    private let flowState: StateService
    private let certificates: CertificateJobs
    /// Asks for the free space. That must not wait behind a write that hangs.
    private let diskThread: SerialThread
    private static let period = Duration.seconds(2)
    /// Free disk space below which an alarm is raised, bytes.
    private static let reserve: UInt64 = 64 << 20

    /// Earliest next update of the node's record. Updates pause after a refusal, because each one adds a log entry.
    private let nextIntroduction = Mutex(ContinuousClock.now)
    private static let refusalPause = Duration.seconds(30)

    init(_ context: NodeContext, _ flowState: StateService, _ server: APIServer) throws {
        self.context = context
        self.flowState = flowState
        certificates = CertificateJobs(context, server)
        diskThread = try SerialThread("sel-disk")
    }

    private var jobs: [Job] {
        let period = Self.period
        // Some jobs need this host alone. The others wait for other nodes, which may time out one after the other.
        let brief = Duration.seconds(6)
        let long = Duration.seconds(120)
        return [
            Job("disk", every: period, patience: brief) { [self] in try await watchDisk() },
            Job("clocks", every: period, patience: long) { [self] in await context.clocks.survey(context) },
            Job("record", every: period, patience: long) { [self] in try await introduce() },
            Job("trust", every: period, patience: brief) { [self] in try await certificates.trust() },
            Job("authority-keys", every: period, patience: long) { [self] in try await certificates.keepKeys() },
            Job("certificate", every: period, patience: .seconds(30)) { [self] in try await certificates.renew() },
            Job("rotation", every: period, patience: long) { [self] in try await certificates.rotate() },
            Job("expiry", every: period, patience: brief) { [self] in try certificates.warnOfExpiry() },
            Job("peers", every: period, patience: brief) { [self] in flowState.followSoon() },
            Job("secrets", every: period, patience: long) { [self] in try await flowState.keepSecrets() },
            Job("secrets-file", every: period, patience: brief) { [self] in try await flowState.saveSecrets() },
            Job("digests", every: period * 5, patience: long) { [self] in await compareDigests() },
        ]
    }

    func run() async {
        warnOfSQLite()
        await JobList(jobs, alarms: context.alarms, checkPeriod: Self.period, say: context.say).run()
    }

    /// Logs the version: SQLite 3.7.0 to 3.51.2 can lose transactions if two connections write and checkpoint one file
    /// (sqlite.org/wal.html, "the WAL-reset bug"). The node isn't affected, because it has one connection per file.
    private func warnOfSQLite() { context.say("SQLite \(Database.version), one connection a file") }

    /// Updates the cluster's record of this node: version, start count and certificate.
    private func introduce() async throws {
        let state = context.replica.state
        guard var record = state.nodes[context.replica.id], context.replica.agreement.leader != nil else { return }
        // New addresses come first, see ``AddressService``.
        guard record.peerAddress == context.identity.peerAddress, record.apiAddress == context.identity.apiAddress
        else { return }
        let before = record
        record.version = Founding.version
        record.format = Transaction.format
        record.epoch = context.replica.epoch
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

    private func watchDisk() async throws {
        let path = context.configuration.directory.path
        let free = try await diskThread.run { () throws -> UInt64 in
            var status = statvfs()
            guard statvfs(path, &status) == 0 else { throw SystemError(errno, "find the free space of \(path)") }
            return UInt64(status.f_bavail) * UInt64(status.f_frsize)
        }
        let alarm = Alarm(
            .disk,
            "the disk of \(context.name) is \(free == 0 ? "full" : "almost full"): \(free >> 20) MB are left in \(path)",
            remedy: "free some space")
        context.alarms.set(.disk, free < Housekeeping.reserve ? alarm : nil)
    }

    /// Compares the state digests of all nodes: the same log entries must lead to the same state.
    private func compareDigests() async {
        guard context.replica.agreement.role == .leader else { return context.alarms.clear(.digest) }
        guard let own = try? await context.replica.status().digests, !own.isEmpty else { return }
        let known = Dictionary(own.map { ($0.index, $0.digest.description) }, uniquingKeysWith: { a, _ in a })
        var differing: [String] = []
        let nodes = context.replica.state.nodes
        let answers = await context.askOthers(nodes.keys, .digests)
        for other in nodes.values.sorted(by: { $0.name < $1.name }) {
            guard let bytes = answers[other.id] else { continue }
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
