// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Controllers
import Founding
import Linux
import Store

/// Keeps daily snapshots on voters. Each pass rewrites the current day's file, so it ends with that day's last state.
struct SnapshotController: NodeService {
    private let replica: Replica
    private let agent: Agent
    private let archive: SnapshotArchive
    private let period: Duration
    private let thread: SerialThread

    init(replica: Replica, agent: Agent, configuration: NodeConfiguration) throws {
        self.replica = replica
        self.agent = agent
        archive = SnapshotArchive(path: configuration.directory.snapshots, maxCount: configuration.keptSnapshots)
        period = configuration.snapshotPeriod
        thread = try SerialThread("sel-backup")
    }

    var controllers: [Controller] {
        guard archive.maxCount > 0 else { return [] }
        // The delay lets a restarted node catch up first.
        return [Controller("snapshots", every: period, thread: thread, save).with(initialDelay: period / 6)]
    }

    private func save(_ pass: inout Pass) {
        let state = replica.state
        guard let node = state.nodes[replica.id], node.role == .voter else { return replica.alarms.clear(.snapshot) }
        do {
            try archive.store(
                SnapshotFile.backup(of: state, leases: agent.state.savedLeases),
                day: String(rfc3339(replica.timeOfDay.now).prefix(10)))
            replica.alarms.clear(.snapshot)
        } catch {
            replica.alarms.raise(
                Alarm(
                    .snapshot, "\(node.name) can't save its daily snapshot: \(error)",
                    remedy: "free some space, or start the node with --keep-snapshots 0"))
            pass.period = min(period, .seconds(60))
        }
    }
}
