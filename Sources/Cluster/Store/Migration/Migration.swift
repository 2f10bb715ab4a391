// SPDX-License-Identifier: Apache-2.0
import Consensus
import Topology

/// The migration of a cluster whose data has an older command format than any that this version works in.
///
/// The migration is one log entry, not a rewrite of the files: stopped nodes have applied different parts of the log, and all
/// of them must apply each entry by the same rules. Until that entry, `Replica.refusal` rejects changes that need the format.
package enum Migration {
    /// The format that old clusters are migrated to. Later formats wait for `selvage cluster upgrade`, which keeps a rollback
    /// to the previous release possible.
    package static let format: UInt8 = 16

    /// Why a node of version `own` refuses a version that ``Transaction/format(ofVersion:)`` doesn't know.
    package static func refusal(of version: String, by own: String) -> String {
        "version \(printable(version, limit: 32)) is too old to work with version \(own)"
    }

    /// The alarm of a node that runs version `own`, in a cluster that needs the migration.
    package static func alarm(_ state: ClusterState, on node: NodeID, own: String) -> Alarm {
        let cause = "the cluster's data has format \(state.format)"
        // Without a leader, this node's own record still shows its previous version.
        let behind = state.nodes(without: format).filter { $0.id != node }
        guard let first = behind.first else {
            return Alarm(
                .oldFormat, "\(cause), and isn't migrated to format \(format) yet",
                remedy: "wait until there is a leader and a voter runs version \(own), or run selvage cluster upgrade")
        }
        let versions = behind.map { "\($0.name) runs version \($0.version)" }.joined(separator: ", ")
        let names = behind.map(\.name).joined(separator: ", ")
        return Alarm(
            .oldFormat, "\(cause), and can't be migrated to format \(format), because \(versions)",
            remedy: "install version \(own) on \(names) and start the node there; "
                + "remove a node that is gone for good: selvage cluster remove \(behind.count == 1 ? first.name : "NAME")"
        )
    }

    /// Whether it is up to `node` to propose the migration now.
    package static func isDue(on node: NodeID, leader: NodeID, _ state: ClusterState) -> Bool {
        guard state.needsMigration, state.nodes(without: format).isEmpty, let own = state.nodes[node],
            own.role == .voter
        else { return false }
        // One proposal is enough, but a leader of the previous release makes none.
        return node == leader || state.nodes[leader]?.version != own.version
    }
}

extension ClusterState {
    /// Whether the format is older than ``Migration/format``. That is also true of a new node until it has caught up.
    package var needsMigration: Bool { format < Migration.format }
}
