// SPDX-License-Identifier: Apache-2.0

/// Keeps a wrong clock from doing lasting harm through the time of a command. All versions must apply commands alike,
/// so the node that proposes a command takes these precautions.
extension ClusterState {
    /// Revocations that are kept although their certificates seem to have expired.
    static let keptRevocations = 256

    /// The time and the operations of a command that is proposed now.
    package func dated(_ operations: [Transaction.Operation], now: Int64) -> Transaction {
        var command = Transaction(time: now, operations: operations)
        for operation in operations {
            switch operation {
            // A secret is replaced if a node was removed since it was made. That order must hold whatever the clocks showed.
            case .removeNode: command.time = stateKeys.values.reduce(now) { max($0, $1.since) }
            case .addClient, .revokeClient: command.operations = renewedRevocations(now: now) + operations
            default: break
            }
        }
        return command
    }

    /// Operations on clients drop the records of expired certificates. If the clock is ahead and then corrected, a
    /// revoked certificate would be valid again. So the latest revocations are stored anew, as having just expired.
    private func renewedRevocations(now: Int64) -> [Transaction.Operation] {
        clients.values.filter { $0.revoked != nil && $0.notAfter < now - ClusterState.clientRecordMargin }
            .sorted { ($0.revoked?.time ?? 0, $0.serial) > ($1.revoked?.time ?? 0, $1.serial) }
            .prefix(ClusterState.keptRevocations)
            .map { record in
                var record = record
                record.notAfter = now - 1
                return .revokeClient(record)
            }
    }
}
