// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Endpoints
import Founding
import Linux
import Log
import SQLite
import Store
import Topology

/// Keeps the cluster's record of this node current, and watches its directory.
struct MemberService: NodeService {
    let replica: Replica
    let identity: NodeDirectory.Identity
    let certificates: Certificates
    let directory: NodeDirectory
    /// Asks for the free space. That must not wait behind a write that hangs.
    let diskThread: SerialThread
    let restart: @Sendable () -> Void
    /// Free disk space below which an alarm is raised, bytes.
    private static let reserve: UInt64 = 64 << 20

    var controllers: [Controller] {
        [
            Controller("record", updateRecord),
            Controller("disk", every: .seconds(2), thread: diskThread, watchDisk).with(stallTimeout: .seconds(6)),
        ]
    }

    /// Logs the version: SQLite 3.7.0 to 3.51.2 can lose transactions if two connections write and checkpoint one file
    /// (sqlite.org/wal.html, "the WAL-reset bug"). The node isn't affected, because it has one connection per file.
    func start() { Log.node.debug("opened the databases", metadata: ["sqlite": "\(Database.version)"]) }

    /// Updates the cluster's record of this node: version, start count and certificate.
    private func updateRecord(_ pass: inout Pass) async throws {
        pass.pollCluster()
        let state = replica.state
        guard var record = state.nodes[replica.id], replica.agreement.leader != nil else { return }
        // New addresses come first, see ``RenumberingController``.
        guard record.peerAddress == identity.peerAddress, record.apiAddress == identity.apiAddress
        else { return }
        let before = record
        record.version = Founding.version
        record.format = Transaction.format
        record.epoch = replica.epoch
        record.certificate = certificates.record
        guard record != before else { return }
        let outcome = await replica.write([.putNode(record)])
        if case .refused(.rejected(_, let problems)) = outcome {
            let reasons = problems.map(\.reason).joined(separator: "; ")
            let remedies = problems.map(\.remedy).joined(separator: "; ")
            replica.alarms.raise(
                Alarm(
                    .introduction, "the cluster refuses to update the record of \(identity.name): \(reasons)",
                    remedy: remedies))
            // Each rejected update adds a log entry.
            pass.cooldown = .fixed(.seconds(30))
        } else {
            try outcome.get()
            replica.alarms.clear(.introduction)
        }
    }

    private func watchDisk(_: inout Pass) throws {
        if directory.successor.isInUse {
            Log.node.info("restarting with the identity from selvage cluster join --rejoin")
            return restart()
        }
        let path = directory.path
        let free = try Files.freeBytes(at: path)
        let alarm = Alarm(
            .disk,
            "the disk of \(identity.name) is \(free == 0 ? "full" : "almost full"): \(free >> 20) MB are left in \(path)",
            remedy: "free some space")
        replica.alarms.set(.disk, free < MemberService.reserve ? alarm : nil)
    }

}
