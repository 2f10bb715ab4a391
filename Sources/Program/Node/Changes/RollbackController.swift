// SPDX-License-Identifier: Apache-2.0
import Controllers
import Endpoints
import Store

/// Rolls back the changes of `apply --confirm` that nobody confirms. Every node counts from the moment when it learns of a
/// change, so neither a new leader nor a wrong clock moves the deadline.
struct RollbackController: NodeService, Reconciler {
    let alarms: AlarmBoard
    /// By revision, as are the other tables.
    let unconfirmed: @Sendable () -> [UInt64: Trial]
    let rollBack: @Sendable (UInt64, Trial) async throws -> Void
    var deadlines: [UInt64: ContinuousClock.Instant] = [:]
    var failures: [UInt64: Alarm] = [:]

    var controllers: [Controller] {
        [Controller("rollback", on: [.clusterChanged], scope: .leaderWithStandby(clearing: .trial), reconciler: self)]
    }

    mutating func reconcile(_ pass: inout Pass) async throws {
        let trials = unconfirmed()
        deadlines = Dictionary(
            uniqueKeysWithValues: trials.map { ($0, deadlines[$0] ?? pass.now + .seconds($1.seconds)) })
        failures = failures.filter { pass.isLeader && trials[$0.key] != nil }
        guard pass.isLeader else { return }
        // Latest first: it may have changed the same objects.
        for (revision, trial) in trials.sorted(by: { $0.key > $1.key }) {
            let began = pass.now
            guard let deadline = deadlines[revision], deadline <= began else { continue }
            try Task.checkCancellation()
            failures[revision] = nil
            do { try await rollBack(revision, trial) } catch {
                failures[revision] = Alarm(
                    .trial, about: "\(revision)",
                    "revision \(revision) wasn't confirmed, and can't be rolled back: \(APIError(error).detail)",
                    remedy: "undo the later changes, or keep it: selvage confirm \(revision)")
            }
            deadlines[revision] = pass.now + min(.seconds(30), max(.seconds(2), (pass.now - began) * 50))
        }
        alarms.set(.trial, Array(failures.values))
        pass.deadline = deadlines.values.min()
    }
}
