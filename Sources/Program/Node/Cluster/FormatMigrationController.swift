// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Endpoints
import Founding
import Linux
import Log
import Store

/// Carries out the ``Migration`` of a cluster in an old format, and raises the alarm until that is done.
struct FormatMigrationController: NodeService {
    /// The snapshot's name in the directory of the daily ones.
    static let snapshotName = "before-migration.snap"

    let replica: Replica
    let archive: SnapshotArchive
    let fileThread: SerialThread
    /// The node's encoded DHCP leases.
    let leases: @Sendable () -> [UInt8]

    var controllers: [Controller] { [Controller("format-migration", on: [.clusterChanged], reconcile)] }

    func reconcile(_ pass: inout Pass) async throws {
        // A node that is catching up passes through the old formats of the log, and starts without a record.
        let leader = replica.agreement.leader
        if leader != nil, replica.withState({ $0.needsMigration }) { try await replica.barrier() }
        let state = replica.state
        if state.needsMigration { pass.pollCluster() }
        guard state.needsMigration, let own = state.nodes[replica.id] else { return replica.alarms.clear(.oldFormat) }
        guard let leader, Migration.isDue(on: own.id, leader: leader, state) else {
            return replica.alarms.raise(Migration.alarm(state, on: own.id, own: Founding.version))
        }
        do {
            try await fileThread.run {
                try archive.store(SnapshotFile.backup(of: state, leases: leases()), named: Self.snapshotName)
            }
        } catch {
            return replica.alarms.raise(
                Alarm(
                    .oldFormat,
                    "\(own.name) can't save the snapshot that precedes the migration to format \(Migration.format): \(error)",
                    remedy: "free some space; selvage cluster upgrade migrates without a snapshot"))
        }
        try await replica.write([.setFormat(Migration.format)]).get()
        Log.audit.info("the cluster's data was migrated from format \(state.format) to \(Migration.format)")
        replica.alarms.clear(.oldFormat)
    }
}
